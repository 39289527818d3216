//! The operating system's choices for a socket must not separate healthy members.

use super::{UNTIL, in_own_network};

/// Runs a script on a machine that has the addresses 10.77.0.1 and 10.77.0.2. `there` runs a command on its
/// neighbour, 10.77.0.3, and `start NAME HOST FLAGS` starts an agent that joins the neighbour.
fn on_a_lan(script: &str) -> String {
    in_own_network(&format!(
        r#"{UNTIL}
        mount -t tmpfs -o mode=700 none /mnt; cd /mnt
        touch net; unshare --net=net ip link set lo up
        there() {{ nsenter --net=net "$@"; }}
        ip link add d0 type veth peer name d0 netns /mnt/net
        ip link set d0 up; ip addr add 10.77.0.1/24 dev d0; ip addr add 10.77.0.2/24 dev d0
        there ip link set d0 up; there ip addr add 10.77.0.3/24 dev d0
        start() {{
          name=$1; host=$2; shift 2
          $([ $host -lt 3 ] || echo there) mingle agent --name $name --bind 10.77.0.$host --http unix:$name.sock \
            --retry-join 10.77.0.3 "$@" >/dev/null 2>&1 &
        }}
        export MINGLE_HTTP=unix:a.sock
        {script}"#
    ))
}

#[test]
fn a_machine_with_two_addresses_joins_from_the_one_that_a_firewall_allows() {
    for transport in ["udp", "tcp"] {
        for rule in ["10.77.0.1 drop", "10.77.0.2 drop", "10.77.0.2 reject with tcp reset"] {
            on_a_lan(&format!(
                "there nft 'table ip firewall {{
                   chain in {{ type filter hook input priority 0; tcp dport 7946 ip saddr {rule}; }}
                 }}'
                 start b 3 --transport {transport}; start a 2 --transport {transport}
                 until_it 'mingle info' 'members +2 alive'"
            ));
        }
    }
}

#[test]
fn packets_that_wait_for_dead_neighbours_displace_no_others() {
    let out = on_a_lan(
        r#"# Packets wait for the whole test, instead of 3 s.
        echo 600 >/proc/sys/net/ipv4/neigh/d0/mcast_solicit
        start b 3 --profile wan; start a 1 --profile wan
        for n in 4 5 6; do there ip addr add 10.77.0.$n/24 dev d0; start c$n $n --profile wan; done
        until_it 'mingle info' 'members +5 alive'
        for n in 4 5 6; do there ip addr del 10.77.0.$n/24 dev d0; done; ip neigh flush dev d0
        head -c 700 /dev/urandom | base64 -w0 | sed 's/.*/"&"/' >value
        write() { curl -fsS --unix-socket a.sock -X PUT --json @value "localhost/v1/kv/default/$1" >/dev/null; }
        waiting() { ss -uanH src 10.77.0.1:7946 | awk '{ print $3 }'; }
        until_it "write 'k[1-20]'; echo \$((\$(waiting) >= $(cat /proc/sys/net/core/wmem_default)))" '^1$'
        write 'last?held_by=2'
        curl -fsS --unix-socket a.sock localhost/metrics"#,
    );
    assert!(out.contains("\nmingle_datagrams_unsent_total 0\n"), "{out}");
}
