//! Agents on machines with particular addresses, name servers, disks and links.
//!
//! Each machine is a set of namespaces, so these tests need `unshare`, `ip`, `nft`, `strace` and Python, and root or user
//! namespaces. `cargo xtask ci` runs them.

#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod doctor;
mod files;
mod links;
mod slow_link;
mod sockets;
mod srv;
mod systemd;
mod time_zones;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Waits until no other test holds leases during a fault. Leases expire in real time, and a second
/// cluster of unoptimised agents can take the CPU time that their renewals need.
fn turn_for_leases() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a shell script in a new network namespace, which has only the loopback interface. The
/// program is in the path. Returns the output.
fn in_own_network(script: &str) -> String {
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_mingle"));
    let path =
        format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let script = format!("set -e\nip link set lo up\n{script}");
    let output = std::process::Command::new("unshare")
        .args([
            "--map-root-user",
            "--net",
            "--mount",
            "--uts",
            "--kill-child",
            "--fork",
            "--pid",
            "--mount-proc",
        ])
        .args(["sh", "-c", &script])
        .env("PATH", path)
        .output()
        .expect("unshare and ip are installed");
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let (out, err) = (text(output.stdout), text(output.stderr));
    assert!(output.status.success(), "{script}\n{out}\n{err}");
    out
}

/// Shell commands that give the namespace the address 10.77.0.1.
const LINK: &str = "ip link add d0 type veth peer name d1; ip link set d1 up; ip link set d0 up
         ip addr add 10.77.0.1/24 dev d0";

/// Defines the shell function `until_it COMMAND PATTERN`, which waits until the command prints a
/// matching line.
const UNTIL: &str = r#"until_it() { tries=0; until eval "$1" 2>&1 | grep -qE "$2"; do
    tries=$((tries + 1)); [ $tries -lt 300 ] || { eval "$1"; exit 1; }; sleep 0.1; done; }"#;

#[test]
fn the_only_address_of_a_machine_is_advertised() {
    let table = [
        ("70.70.0.5/16", "0.0.0.0", "ip route add default dev d0"),
        ("10.77.0.3/24", "0.0.0.0", ""),
        ("10.77.0.3/24", "[::]", ""),
        ("2600:1f13::3/64", "[::]", "ip -6 route add default dev d0"),
    ];
    for (address, bind, route) in table {
        let out = in_own_network(&format!(
            "{UNTIL}
             ip link add d0 type bridge; ip link set d0 up
             case {address} in *:*) ip addr add {address} dev d0 nodad;; *) ip addr add {address} dev d0;; esac
             {route}
             mingle agent --name a --bind '{bind}' 2>/dev/null >/dev/null &
             until_it 'mingle info --ready' ready; mingle info; mingle leave"
        ));
        let (ip, _) = address.split_once('/').unwrap();
        assert!(out.lines().any(|line| line.starts_with("address") && line.contains(ip)), "{out}");
    }
    let out = in_own_network(
        "ip link add d0 type bridge; ip link set d0 up
         ip addr add 70.70.0.5/16 dev d0; ip addr add 70.80.0.5/16 dev d0
         mingle agent --name a --bind 0.0.0.0 2>&1 || echo \"ended with $?\"",
    );
    assert!(out.contains(": 70.70.0.5, 70.80.0.5") && out.contains("ended with 1"), "{out}");
    // Many machines have the same address on their bridge to containers, so it is never advertised.
    let out = in_own_network(&format!(
        "{UNTIL}
         mount -t sysfs none /sys; ip link add d0 type bridge; ip link set d0 up
         ip addr add 172.17.0.1/16 dev d0
         mingle agent --name a --bind 0.0.0.0 2>&1 || echo \"ended with $?\"
         ip link add d1 type veth peer name d2; ip link set d1 up; ip addr add 10.77.0.3/24 dev d1
         mingle agent --name a --bind 0.0.0.0 >/dev/null 2>&1 &
         until_it 'mingle info --ready' ready; mingle info; mingle leave"
    ));
    assert!(out.contains("only those of bridges") && out.contains("ended with 1"), "{out}");
    assert!(
        out.lines().any(|line| line.starts_with("address") && line.contains("10.77.0.3")),
        "{out}"
    );
}

#[test]
fn the_command_that_an_ipv6_agent_prints_joins_it_from_another_machine() {
    for bind in ["[fd77::1]:7946", "[::]:7946"] {
        let out = in_own_network(&format!(
            "{UNTIL}
             unshare --net --uts sleep 60 & other=$!
             until_it 'readlink /proc/'$other'/ns/net /proc/$$/ns/net | uniq | wc -l' 2
             ip link add d0 type veth peer name d0 netns $other
             there() {{ nsenter --target $other --net --uts \"$@\"; }}
             ip link set d0 up; ip addr add fd77::1/64 dev d0 nodad
             there hostname web-2; there ip link set lo up; there ip link set d0 up
             there ip addr add fd77::2/64 dev d0 nodad; there ip addr add 10.77.0.2/24 dev d0
             there ip route add default dev d0
             folder=$(mktemp -d)
             mingle agent --name web-1 --bind '{bind}' --advertise fd77::1 >$folder/ready 2>/dev/null &
             until_it 'cat '$folder'/ready' 'mingle agent.*--retry-join'
             line=$(grep -- --retry-join $folder/ready); rm -r $folder
             there sh -c \"$line\" >/dev/null 2>&1 &
             until_it 'mingle members' 'web-2 .*fd77::2.* alive|web-2 .*alive.*fd77::2'
             echo \"$line\"; kill $other"
        ));
        assert!(out.contains("--bind '[::]:7946' --retry-join '[fd77::1]:7946'"), "{out}");
    }
}

#[test]
fn an_agent_is_not_ready_while_its_machine_lacks_the_advertised_address() {
    for (flags, nonlocal_bind) in
        [("0.0.0.0", 0), ("10.77.0.1", 0), ("0.0.0.0 --advertise 10.77.0.1", 0), ("0.0.0.0", 1)]
    {
        let out = in_own_network(&format!(
            "{UNTIL}
             {LINK}; echo {nonlocal_bind} >/proc/sys/net/ipv4/ip_nonlocal_bind
             mingle agent --name a --bind {flags} >/dev/null 2>&1 &
             until_it 'mingle info --ready && echo exit 0' '^exit 0'
             ip addr del 10.77.0.1/24 dev d0
             mingle info; mingle info --ready 2>&1 || curl -s 127.0.0.1:7374/readyz
             ip addr add 10.77.0.1/24 dev d0
             mingle info --ready"
        ));
        assert_eq!(out.matches("no longer has the address 10.77.0.1").count(), 3, "{out}");
        assert!(out.contains(r#""address_lost""#), "{out}");
    }
}

#[test]
fn an_agent_that_advertises_a_nat_address_is_ready() {
    for nonlocal_bind in [0, 1] {
        in_own_network(&format!(
            "{UNTIL}
             {LINK}; echo {nonlocal_bind} >/proc/sys/net/ipv4/ip_nonlocal_bind
             mingle agent --name a --bind 0.0.0.0 --advertise 10.88.0.1 >/dev/null 2>&1 &
             until_it 'mingle members' alive; mingle info --ready"
        ));
    }
}

#[test]
fn an_agent_on_a_full_disk_starts_with_a_warning() {
    let out = in_own_network(&format!(
        "{UNTIL}
         folder=$(mktemp -d); mount -t tmpfs -o size=16k none $folder
         mkdir -m 700 $folder/state; cat /dev/zero >$folder/full 2>/dev/null || true
         mingle agent --name a --state $folder/state >/dev/null 2>&1 &
         until_it 'mingle info --ready' ready; mingle info; rm $folder/full
         until_it 'mingle info' 'state file .* bytes, written'; mingle leave"
    ));
    assert!(out.contains("can't be written (no storage space)"), "{out}");
}

#[test]
fn sigterm_ends_an_agent_during_a_name_lookup() {
    // The name server does not exist, so the lookup hangs. Bit 14 of SigCgt shows that the agent
    // handles SIGTERM.
    let out = in_own_network(&format!(
        "{UNTIL}
         {LINK}
         folder=$(mktemp -d); echo nameserver 10.77.0.9 >$folder/resolv.conf
         mount --bind $folder/resolv.conf /etc/resolv.conf; rm -r $folder 2>/dev/null || true
         mingle agent --name a --join web-1.example.org >/dev/null 2>&1 & agent=$!
         until_it 'grep SigCgt /proc/'$agent'/status' '[4567cdef][0-9a-f]{{3}}$'
         kill $agent; wait $agent && echo ended"
    ));
    assert_eq!(out, "ended\n");
}

#[test]
fn a_seed_name_may_have_several_addresses_or_be_the_agent_itself() {
    let dual_stack = "10.77.0.1 web-1\\nfd77::1 web-1\\n10.77.0.2 web-2\\nfd77::2 web-2\\n";
    let debian = "127.0.1.1 web-2.example.org web-2\\n10.77.0.1 web-1\\n";
    for hosts in [dual_stack, debian] {
        in_own_network(&format!(
            "{UNTIL}
             folder=$(mktemp -d); printf '127.0.0.1 localhost\\n{hosts}' >$folder/hosts
             mount --bind $folder/hosts /etc/hosts; rm -r $folder 2>/dev/null || true
             ip addr add 10.77.0.1/32 dev lo; ip addr add 10.77.0.2/32 dev lo
             for n in 1 2; do
               mingle agent --name web-$n --bind 10.77.0.$n --http 127.0.0.1:737$n --profile local \\
                 --retry-join web-1 --retry-join web-2 --retry-join 10.77.0.1 >/dev/null 2>&1 &
             done
             for n in 1 2; do
               until_it \"mingle info --http 127.0.0.1:737$n\" 'members +2 alive'
               until_it \"mingle info --http 127.0.0.1:737$n\" 'missing +none'
             done"
        ));
    }
}

#[test]
fn a_command_that_proc_hides_does_not_outlive_its_lock() {
    // `hidepid` hides a program that its user cannot read, unless the observer has capabilities.
    let out = in_own_network(&format!(
        r#"{UNTIL}
        folder=$(mktemp -d); mount -t tmpfs -o mode=700 none $folder; cd $folder
        cp $(command -v sleep) sleep; chmod 111 sleep
        mount -t proc -o hidepid=ptraceable proc /proc
        mingle agent --name a --state a >/dev/null 2>&1 & agent=$!
        until_it 'mingle council init a' leads
        setpriv --securebits +noroot --inh-caps -all mingle lock x --ttl 4s -- sh -c "
          ./sleep 100 & echo \$! \$\$ >ids; kill -STOP $agent; exec ./sleep 100" || echo $?
        for id in $(cat ids); do kill -0 $id && echo runs || echo ended; done
        umount --lazy $folder; rmdir $folder"#
    ));
    assert_eq!(out, "76\nended\nended\n");
}

#[test]
fn a_full_disk_leaves_the_files_of_a_mirror_and_an_earlier_export_whole() {
    let out = in_own_network(&format!(
        "{UNTIL}
         mount -t tmpfs -o size=64k none /mnt; mount -t tmpfs none /srv; cd /mnt
         mingle agent --name a 2>/dev/null >/dev/null &
         until_it 'mingle kv put a old' written
         mingle kv export backup >/dev/null
         mingle kv mirror '' files >/dev/null 2>/srv/log &
         until_it 'cat files/a' old
         printf '{{\"key\":\"a\",\"value\":\"new\"}} {{\"key\":\"b/c\",\"value\":\"%100000s\"}}' | mingle kv import - >/dev/null
         until_it 'cat /srv/log' 'free some disk space'
         mingle kv export backup 2>&1 || ls -A . files; cat files/a; grep -c old backup
         mount -o remount,size=1m /mnt
         until_it 'cat files/a' new"
    ));
    assert!(
        out.contains("free some disk space")
            && out.ends_with("backup\nfiles\n\nfiles:\n.mingle-mirror\na\nold1\n"),
        "{out}"
    );
}

#[test]
fn dns_on_all_addresses_answers_from_the_one_that_was_asked() {
    for all in ["0.0.0.0", "[::]"] {
        let out = in_own_network(&format!(
            "{UNTIL}
            mingle agent --name a --dns {all}:8600 > /dev/null &
            until_it 'mingle members' alive
            dig @127.0.0.53 -p 8600 +short a.node.mingle"
        ));
        assert_eq!(out, "127.0.0.1\n");
    }
}

#[test]
fn a_leader_with_a_wrong_clock_neither_repeats_nor_skips_a_job() {
    for error in ["-800d", "+800d"] {
        let out = in_own_network(&format!(
            "{UNTIL}
            mount -t tmpfs -o mode=700 none /mnt; mount -t tmpfs none /dev/shm; cd /mnt
            FAKETIME_FORCE_MONOTONIC_FIX=0 faketime -m --exclude-monotonic -f {error} \\
              mingle agent --name a --state a --http 127.0.0.1:7370 >/dev/null &
            until_it 'mingle council init a --http 127.0.0.1:7370' leads
            for n in 4 5; do
              mingle agent --name $n --state $n --bind 127.0.0.$n --http 127.0.0.1:737$n --join 127.0.0.1 >/dev/null &
              until_it \"mingle council add $n\" leads
            done
            job() {{ mingle lock job --once-per 366d -- echo ran; }}
            job; mingle leave --http 127.0.0.1:7370 >/dev/null
            until_it 'mingle council status' '^[45] .*leads'; job"
        ));
        assert_eq!(out, "ran\n");
    }
}

#[test]
fn an_agent_whose_interface_is_down_keeps_the_instances_of_others() {
    let out = in_own_network(&format!(
        "{UNTIL}
        mount -t tmpfs none /mnt; cd /mnt
        unshare --net sleep 600 & other=$!
        until_it 'readlink /proc/'$other'/ns/net /proc/$$/ns/net | uniq | wc -l' 2
        {LINK}; ip link set d1 netns $other
        there() {{ nsenter --target $other --net \"$@\"; }}
        there ip link set lo up; there ip link set d1 up; there ip addr add 10.77.0.2/24 dev d1
        mingle agent --name a --bind 10.77.0.1 >/dev/null &
        for n in 1 2 3 4 5 6; do
          there mingle agent --name $n --bind 10.77.0.2:800$n --http 127.0.0.1:0 --retry-join 10.77.0.1:7946 \\
            --service web:80,check=none >/dev/null 2>&1 &
        done
        until_it 'mingle services' '^web +6 '
        mingle services web --watch --json >lists & until_it 'cat lists' passing
        ip link set d0 down
        until_it 'mingle info' 'partitioned'; cat lists"
    ));
    assert!(!out.contains("warning") && !out.contains("critical"), "{out}");
}

#[test]
fn a_lock_fails_over_between_hostnames_if_the_first_one_drops_packets() {
    let out = in_own_network(&format!(
        "{UNTIL}
        mount -t tmpfs -o mode=700 none /mnt; cd /mnt
        printf '127.0.0.2 node.svc\\n127.0.0.1 any.svc\\n' >hosts; mount --bind hosts /etc/hosts
        nft 'add table inet t; add chain inet t i {{ type filter hook input priority 0; }}
             add rule inet t i ip daddr 127.0.0.2 drop'
        mingle agent --name a --state a --http-allowed-host any.svc >/dev/null 2>&1 &
        until_it 'mingle council init a' leads
        export MINGLE_HTTP=http://node.svc:7374,unknown.invalid,any.svc
        mingle lock x --no-wait -- echo insecure 2>&1 || echo ended with $?
        mingle lock x --no-wait --http-insecure -- echo locked
        mingle members --http unknown.invalid --http-insecure 2>&1 || echo ended with $?"
    ));
    assert!(out.contains("--http-insecure in a trusted network\nended with 2\nlocked\n"), "{out}");
    assert!(out.contains("can't resolve the hostname") && out.ends_with("with 3\n"), "{out}");
}
