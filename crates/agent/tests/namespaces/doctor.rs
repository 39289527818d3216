//! Plants each fault in a cluster of five. `mingle doctor` on another member must name it first.

use super::{LINK, UNTIL, in_own_network};

/// Shell functions for the agents `a` to `e`, which have the addresses 127.0.0.1 to 127.0.0.5.
const CLUSTER: &str = r#"
mount -t tmpfs -o mode=700 none /mnt; mount -t tmpfs none /dev/shm; cd /mnt
export MINGLE_HTTP=unix:e.sock
start() {
  name=$1; shift; ip=127.0.0.$(echo $name | tr a-e 1-5)
  MINGLE_HTTP=${HTTP:-unix:$name.sock} $THROUGH mingle agent --name $name --bind ${BIND:-$ip} --state $name \
    --retry-join 127.0.0.1:7946 "$@" >$name.out 2>$name.log &
  echo $! >$name.pid
  until_it "cat $name.out" 'is ready'; rm $name.out
}
at() { name=$1; shift; MINGLE_HTTP=unix:$name.sock mingle "$@"; }
crash() { kill -9 $(cat $1.pid); }
is_well() { until_it 'mingle doctor && echo exit 0' '^exit 0'; }
others() { for name in a b d e; do start $name; done; until_it 'mingle info' 'members +4 alive'; }
whole() { until_it 'mingle info' 'members +5 alive'; is_well; }
# Waits until this problem is the first one, and the exit code is 1.
names() { until_it 'mingle doctor >found 2>&1; echo $? $(cat found)' "^1 [a-z]+ $1"; }
lose() {
  nft "table ip faults { chain in { type filter hook input priority 0; $* drop; }; }"
}
heal() { nft delete table ip faults; is_well; }
"#;

fn run(script: &str) {
    in_own_network(&format!("{UNTIL}\n{CLUSTER}\n{script}"));
}

#[test]
fn a_council_that_lacks_voters() {
    run("others; start c; whole; mingle council init a b c; is_well
         crash c; names 'no_spare_voter: c c is not voting, .*2 of 3.*council remove c'
         crash b; names 'council_without_majority: b, c b, c are not voting, .*1 of 3'
         until_it 'mingle info' '^health .*problems'
         until_it 'mingle doctor --local | head -1' '^critical council_without_majority: b, c$'
         until_it 'curl -s --unix-socket e.sock localhost/metrics' 'findings.kind=.council_without_majority.. 1'
         mingle info --ready
         start b; start c; is_well");
}

#[test]
fn a_member_that_reaches_no_voter_does_not_blame_the_council() {
    run("others; start c; whole; mingle council init a b c
         lose ip daddr 127.0.0.1-127.0.0.3 tcp dport 7946 tcp flags == syn
         crash e; wait $(cat e.pid) || start e
         names 'council_without_majority: e The agent cannot reach a quorum'");
}

#[test]
fn voters_that_are_alive_but_elect_no_leader() {
    run("export MINGLE_RELAY=false; others; start c; whole; mingle council init a b c; is_well
         lose ip saddr 127.0.0.1-127.0.0.3 ip daddr 127.0.0.1-127.0.0.3 meta l4proto tcp
         until_it 'at b doctor --local' '^critical council_without_majority: a, b, c$'");
}

#[test]
fn voters_that_have_lost_their_files() {
    run("others; start c; whole; mingle council init a b c; is_well
         for name in b c; do crash $name; wait $(cat $name.pid) || rm $name/council.redb; start $name; done
         mingle lock job -- true && exit 1
         until_it 'at d council status; at d doctor --local' '^critical council_without_majority: d$'
         until_it 'mingle doctor --local' '^critical council_without_majority: e$'
         names 'council_without_majority: b, c b, c are not voting, .*1 of 3 .*recover.*has lost its council file'
         grep '2 of 3' found && exit 1
         at a council recover --accept-loss; at a council add b; at a council add c
         # d must look again when it is examined, and not wait until it has forgotten.
         for _ in 1 2 3 4 5; do mingle doctor | grep '^warning voter_missing: d$' || { is_well; exit; }; done
         exit 1");
}

#[test]
fn running_voters_whose_files_were_deleted_can_be_repaired_as_advised() {
    run("others; start c; whole; mingle council init a b c; is_well
         rm b/council.redb c/council.redb; names 'restart_unsafe: b, c .*was deleted'
         for name in b c; do
           crash $name; wait $(cat $name.pid) || start $name
           until_it 'mingle council add $name && echo added' '^added$'
         done
         is_well; mingle lock job -- true");
}

#[test]
fn a_quorum_in_one_zone_if_there_are_three() {
    run("for name in a b c; do start $name --zone east; done; start d --zone west; start e
         whole; mingle council init a b c; is_well
         mingle tags --set zone=north; names 'voters_in_one_zone: a, b, c 3 of 3 .*zone east'
         mingle council add d; mingle council remove c; names 'voters_in_one_zone: a, b 2 of 3'
         mingle council add e; mingle council remove b; is_well");
}

#[test]
fn a_keyring_file_that_has_missed_a_rotation() {
    run("mingle keygen --keyring-file old.keys
         for name in a b c d e; do
           cp old.keys $name.keys; : >$name.toml; start $name --keyring-file $name.keys --config $name.toml
         done
         whole; mingle keys rotate; is_well
         cp old.keys c.keys; cp old.keys e.keys; names 'restart_unsafe: c, e .*Fix on c: Replace .c.keys'
         echo nonsense >c.toml; names 'restart_unsafe: c, e .*Fix on c: Replace .c.keys'
         : >c.toml; cp a.keys c.keys; cp a.keys e.keys; is_well");
}

#[test]
fn exhausted_descriptors_are_not_blamed_on_the_disk_or_the_firewall() {
    run("others; start c; whole
         prlimit --pid $(cat c.pid) --nofile=8:; mingle kv put key value
         until_it 'cat c.log' 'be written'; names 'out_of_descriptors: c '
         grep -E 'disk_failing|tcp_blocked|restart_unsafe' found && exit 1
         prlimit --pid $(cat c.pid) --nofile=1024:");
}

#[test]
fn a_disk_without_inodes() {
    run("mkdir e; mount -t tmpfs -o size=64m,nr_inodes=50,mode=700 none e; start a; start e
         (cd e; touch $(seq 50)) || names 'disk_failing: e .*no free inodes'");
}

#[test]
fn a_weekday_job_is_overdue_only_after_a_missed_weekday() {
    // The first of March 2030 is a Friday.
    run("export MINGLE_HTTP=unix:a.sock FAKETIME_FORCE_MONOTONIC_FIX=0
         on() {
           THROUGH=\"faketime -m --exclude-monotonic 2030-03-$1T12:00Z\" start a
         }
         stop() { mingle leave; wait $(cat a.pid); }
         job() { mingle lock $1 --once-per $2 --time-zone UTC -- echo ran; }
         on 01; mingle council init a; job daily day; job report weekday | grep ran; stop
         on 03; until_it 'mingle doctor' 'The job daily has not'
         out=$(job report weekday); test -z \"$out\"; stop
         on 05; until_it 'mingle doctor' 'The jobs daily, report have not'
         job report weekday | grep ran");
}

#[test]
fn a_job_that_is_overdue() {
    run("others; start c; whole; mingle council init a b d
         at c lock report --once-per 1s -- true; names 'job_overdue: c .*forget report'
         mingle council forget report; is_well");
}

#[test]
fn a_disk_that_fills_up_or_fails() {
    run("mkdir c; mount -t tmpfs -o size=4m,mode=700 none c; others; start c; whole
         head -c 4000k /dev/zero >c/filler; names 'disk_nearly_full: c '
         cat /dev/zero >>c/filler || true; names 'disk_failing: c .*is full'
         rm c/filler; is_well
         mount -t tmpfs -o ro none c; names 'disk_failing: c .*is read-only'; umount c; is_well
         chmod 500 c; mount -t tmpfs -o ro none c; mingle kv put key value
         names 'disk_failing: c .*be written'");
}

#[test]
fn a_write_that_hangs() {
    run("others; start c; whole; at c kv put key 1
         rm c/store.default.replica; mkfifo c/store.default.replica; mingle kv put key 2
         names 'disk_failing: c .*timed out'");
}

#[test]
fn a_known_member_that_returns_with_a_wrong_address() {
    run("others; start c; whole
         for name in a b d e; do until_it 'at $name members' '^c .* ms$'; done
         at c leave; wait $(cat c.pid)
         start c --advertise 127.0.0.99; names 'wrong_address: c .*--advertise 127.0.0.3'");
}

#[test]
fn an_agent_on_another_machine_that_lacks_bind() {
    run(&format!(
        r#"unshare --net sleep 600 & other=$!
         until_it 'readlink /proc/'$other'/ns/net /proc/$$/ns/net | uniq | wc -l' 2
         {LINK}; ip link set d1 netns $other
         there="nsenter --target $other --net"
         $there ip link set lo up; $there ip link set d1 up; $there ip addr add 10.77.0.2/24 dev d1
         export MINGLE_ENCRYPT=$(mingle keygen)
         mingle agent --name e --bind 10.77.0.1 >/dev/null 2>&1 &
         until_it 'mingle info --ready' ready
         start_c() {{ MINGLE_HTTP=unix:c.sock $there mingle agent --name c --state c --join 10.77.0.1 "$@" >/dev/null 2>&1 & }}
         start_c; c=$!
         for name in e c; do
           MINGLE_HTTP=unix:$name.sock; names 'loopback_address: c c advertises .*Fix on c: .*--bind'
           grep -E 'firewall|Allow|correct --advertise' found && exit 1
           until_it 'mingle doctor --local | head -1' '^warning loopback_address: c$'
         done
         kill $c; wait $c; start_c --bind 10.77.0.2; MINGLE_HTTP=unix:e.sock
         until_it 'mingle members' '^c +10.77.0.2:7946 +alive'; is_well"#
    ));
}

#[test]
fn loopback_is_no_problem_while_all_members_share_a_machine() {
    run(&format!(
        "{LINK}; export MINGLE_ENCRYPT=$(mingle keygen); start a; BIND=10.77.0.1 start e
         until_it 'mingle members' '^a .* ms$'; is_well
         crash a; names 'member_dead: a '"
    ));
}

#[test]
fn settings_that_would_fail_at_the_next_start() {
    run(": >c.toml; others; start c --config c.toml; whole
         echo nonsense >c.toml; names 'restart_unsafe: c .*would fail to start.*Fix on c:'
         kill -HUP $(cat c.pid); names 'reload_failed: c '
         : >c.toml; at c reload; is_well");
}

#[test]
fn a_wrong_clock() {
    run("others; export FAKETIME_FORCE_MONOTONIC_FIX=0
         THROUGH='faketime -m --exclude-monotonic -f -90s' start c
         names 'clocks_apart: c The clock is 1m (29|30)s behind'");
}

#[test]
fn blocked_udp_also_one_way() {
    run("others; start c; whole
         lose ip saddr 127.0.0.2 ip daddr 127.0.0.3 udp dport 7946
         names 'udp_blocked: b, c No UDP packet gets from b to c[.]'; heal
         lose ip daddr 127.0.0.3 udp dport 7946
         names 'udp_blocked: c No UDP packet gets from a, b, d, e to c[.]'
         until_it 'at c info' '^warning +UDP packets between'; heal");
}

#[test]
fn blocked_tcp_although_old_connections_work() {
    run("others; start c; whole
         lose ip daddr 127.0.0.3 tcp dport 7946 tcp flags == syn
         names 'tcp_blocked: c No TCP connection gets from a, b, d, e to c[.]'
         until_it 'at a doctor --local' '^warning tcp_blocked: a, c$'; heal; at a doctor --local");
}

#[test]
fn a_path_with_a_small_mtu() {
    run("export MINGLE_COMPRESS=true; others; start c; whole
         lose ip daddr 127.0.0.3 meta length '>' 1420; names 'small_mtu: c '; heal");
}

#[test]
fn a_member_that_hangs_or_drops_packets() {
    run("export MINGLE_PAUSE_TOLERANCE=1m; others; start c; whole
         kill -STOP $(cat c.pid); names 'member_unreachable: c .*not examined: c '
         tr '\\0' x </dev/zero | bash -c 'dd bs=1400 count=30000 iflag=fullblock >/dev/udp/127.0.0.3/7946'
         kill -CONT $(cat c.pid); names 'packets_dropped: c '");
}

#[test]
fn settings_that_differ_or_are_wrong() {
    run("others; start c --probe-interval 2s; names 'timing_differs: c --probe-interval is 2s on c, and 1s'
         at c leave; wait $(cat c.pid); is_well
         start c --retry-join seed.invalid; names 'seed_unresolved: c .*seed.invalid'
         at c leave; wait $(cat c.pid); is_well
         BIND=0.0.0.0:7000 start c --advertise 127.0.0.3:7000; names 'open_port: c '");
}

#[test]
fn a_member_with_another_key_label_or_cipher() {
    let key = "--encrypt AQEBAQEBAQEBAQEBAQEBAQ==";
    for (flag, word) in
        [(key, "keys"), ("--label x", "label"), ("--cipher xchacha20-poly1305", "cipher")]
    {
        // All connections on the loopback come from 127.0.0.1, so that is the address of c here.
        run(&format!(
            "export MINGLE_ENCRYPT=$(mingle keygen); others; BIND=127.0.0.1:7000; start c; whole
             crash c; wait $(cat c.pid) || rm -r c; start c {flag}
             names 'peer_refused: c Packets or streams from [^:]*: [^:]*Fix: [^:]*{word}'
             until_it 'at c doctor' 'The last attempt at .*compare .*{word}'"
        ));
    }
}

#[test]
fn a_handler_that_keeps_failing_or_that_every_user_can_trigger() {
    run(
        "others; start c --on 'user:deploy=test -e mended'; whole
         for _ in 1 2 3; do mingle event deploy; done
         names 'handler_failing: c The handler for user:deploy keeps failing'
         touch mended; mingle event deploy; is_well
         rm mended; for _ in 1 2 3; do mingle event deploy; done
         names 'handler_failing: c '; at c reload; is_well
         at c leave; wait $(cat c.pid)
         HTTP=127.0.0.1:7374 start c --on user=true; names 'open_handlers: c Handlers run as root'",
    );
}

#[test]
fn a_certificate_that_expires_or_was_not_renewed() {
    run("certify() {
           openssl req -x509 -newkey ed25519 -noenc -days $1 -subj /CN=c -keyout key.pem -out c.pem
         }
         others; certify 2; HTTP=127.0.0.1:7374 start c --http-tls-cert c.pem --http-tls-key key.pem
         names 'certificate_expires: c '
         certify 90; names 'certificate_not_renewed: c .*mingle reload'
         kill -HUP $(cat c.pid); is_well");
}

#[test]
fn a_store_that_is_nearly_full_or_behind() {
    run("others; start c --store-size 1MiB; whole
         put() { head -c 1000000 /dev/zero | mingle kv put $1 -; }
         put 0; names 'store_nearly_full: c '
         for key in $(seq 17); do put $key; done; names 'store_behind: c '");
}

#[test]
fn a_service_without_a_healthy_instance() {
    run("others; start c --service web:80; names 'service_down: c .*mingle why web'
         until_it 'mingle info' '^health .*1 problem'
         at b services add web:80,check=none; names 'service_critical: c '");
}

#[test]
fn a_flapping_agent_rests_and_says_so_but_a_voter_does_not() {
    run(
        r#"export MINGLE_PROBE_INTERVAL=250ms MINGLE_PROBE_TIMEOUT=200ms MINGLE_PAUSE_TOLERANCE=500ms
         others; start c; whole; mingle council init a
         BIND=127.0.0.6 start f; until_it 'mingle info' 'members +6 alive'
         # Cuts an agent off until all others have declared it dead, and waits until it returns or rests.
         flap() {
           sick=$1; lose ip daddr $2
           for name in a b c d e f; do [ $name = $sick ] || until_it "at $name members --name $sick" ' dead '; done
           nft delete table ip faults
           until_it "mingle members --name $sick" ' alive | withdrew$'
         }
         rests() { at $1 info | grep -q 'resting, incarnation'; }
         for round in 1 2 3; do flap a 127.0.0.1; if rests a; then exit 1; fi; done
         flap d 127.0.0.4; if rests d; then exit 1; fi
         for round in $(seq 12); do rests d || flap d 127.0.0.4; done
         at d info | grep 'Flap damping keeps the agent out'
         at d info --json | grep '"reason": "deaths"'
         curl -s --unix-socket d.sock localhost/readyz | grep '"resting"'
         curl -s --unix-socket d.sock localhost/metrics | grep '^mingle_resting 1$'
         for words in 'resting since ' ' of the required 1m 0s' 'flap damping began: ' 'mingle join'; do
           at d why | grep "$words"
         done
         until_it 'mingle why d' 'so flap damping keeps it out'
         mingle members --name d --json | grep '"withdrawn": true'
         names 'resting: d'
         at d join 127.0.0.1:7946; until_it 'mingle members --name d' ' alive '
         at d info --ready; at d why | grep 'returned from flap damping'"#,
    );
}

#[test]
fn why_names_the_deadline_of_a_suspect() {
    run(r#"export MINGLE_PAUSE_TOLERANCE=1m
         others; kill -STOP $(cat d.pid)
         until_it 'mingle why d' '^not dead yet, because it may only be paused: this agent waits until '
         mingle why d --json | grep '"reason": "refutation"'
         mingle why a --json | grep '"wait": null'"#);
}

#[test]
fn the_log_of_a_stalling_agent_names_the_lack_of_cpu_time() {
    // A node notices only the part of a stall after its next timer, so not every stall counts.
    run("others
         for _ in $(seq 20); do
           kill -STOP $(cat d.pid); sleep 3; kill -CONT $(cat d.pid); at d info
           grep 'this node lacks CPU time' d.log && { grep 'this node could not run' d.log; exit; }
         done
         exit 1");
}
