//! Real agents route around a broken link, on each transport.

use super::{UNTIL, in_own_network, turn_for_leases};

/// The agents `a` to `d` have the addresses 127.0.1.1 to 127.0.1.4, and `a` and `b` offer a service.
const CLUSTER: &str = r#"
mount -t tmpfs -o mode=700 none /mnt; mount -t tmpfs none /dev/shm; cd /mnt
openssl req -x509 -newkey ed25519 -noenc -subj /CN=ca -keyout ca.key -out ca.pem 2>/dev/null
KEY=$(mingle keygen)
at() { name=$1; shift; MINGLE_HTTP=unix:$name.sock mingle "$@"; }
start() {
  name=$1; shift; tls=
  openssl req -x509 -newkey ed25519 -noenc -subj /CN=$name -keyout $name.key -out $name.pem \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:$name -CA ca.pem -CAkey ca.key 2>/dev/null
  [ $TRANSPORT = udp ] || tls="--tls-ca ca.pem --tls-cert $name.pem --tls-key $name.key"
  (umask 77; echo "[\"$KEY\"]" >$name.keys)
  at $name agent --name $name --bind 127.0.1.$(echo $name | tr a-d 1-4) --state $name --transport $TRANSPORT \
    --keyring-file $name.keys --retry-join 127.0.1.1:7946 --on 'query:who=echo here' $tls $FLAGS "$@" >/dev/null 2>$name.log &
}
start a --service web:80,check=none --on 'query:slow=echo run >>runs; sleep 60'
start b --service web:80,check=none; start c
start d --dns 127.0.0.1:8600 --on 'service:web=cat >backends'
until_it 'at d info' 'members +4 alive'
# An agent that can't connect from its own address tries the system's choice, which would pass the rules.
lose() {
  nft "table ip faults { chain in {
    type filter hook input priority 0; ip saddr 127.0.0.1 tcp dport 7946 drop; $* }; }"
}
"#;

const A_TO_D: &str = "ip saddr 127.0.1.1 ip daddr 127.0.1.4";
const D_TO_A: &str = "ip saddr 127.0.1.4 ip daddr 127.0.1.1";

fn run(transport: &str, flags: &str, script: &str) {
    in_own_network(&format!("{UNTIL}\nTRANSPORT={transport} FLAGS='{flags}'\n{CLUSTER}\n{script}"));
}

fn check(transport: &str) {
    let _turn = turn_for_leases();
    // Only the handshake of a QUIC connection has the highest bit set.
    let new = if transport == "quic" { "udp dport 7946 @th,64,1 1" } else { "tcp flags == syn" };
    let cuts = [
        format!("{A_TO_D} drop; {D_TO_A} drop;"),
        format!("{A_TO_D} drop;"),
        format!("{D_TO_A} {new} drop;"),
    ];
    for (cut, is_total) in cuts.iter().zip([true, true, false]) {
        let reports =
            "until_it 'at d doctor --local' 'link from d to a is broken.* relayed through [bc]'
             curl -s --unix-socket d.sock localhost/metrics | grep '^mingle_members_relayed 1'
             until_it 'dig @127.0.0.1 -p 8600 +short web.service.mingle | xargs' '^127.0.1.2$'
             until_it 'grep -c 127.0.1.1 backends' '^0'
             at d reachability && exit 1
             until_it 'at a doctor --local' 'link from a to d is broken'
             at d doctor >found || grep link_relayed found
             grep -E 'quorum|recover|member_unreachable' found && exit 1";
        let reports = if is_total { reports } else { "" };
        let script = format!(
            "at a council init a; at a council add b; at a council add c
             at d lock held -- sh -c 'echo held >held; until [ -e done ]; do sleep 0.1; done' & holder=$!
             until_it 'cat held' ^held; until_it 'grep -c 127.0.1.1 backends' '^[1-9]'
             lose '{cut}'
             until_it 'at d query who; echo exit $?' '^exit 0'; until_it 'at a query who; echo exit $?' '^exit 0'
             for name in a d; do
               at $name lock new -- true; at $name event deploy; at $name kv put key value --held-by 4
             done
             at d keys rotate
             {reports}
             touch done; wait $holder
             at d kv put last words; at d leave; until_it 'at a kv get last' words"
        );
        run(transport, "", &script);
    }
}

#[test]
fn a_broken_link_stops_nothing_over_udp() {
    check("udp");
}

#[test]
fn a_broken_link_stops_nothing_over_tls() {
    check("tls");
}

#[test]
#[cfg_attr(not(feature = "quic"), ignore = "needs --features mingle-agent/quic")]
fn a_broken_link_stops_nothing_over_quic() {
    check("quic");
}

#[test]
fn a_firewall_that_rejects_connections_is_bypassed() {
    let script = format!(
        "lose '{D_TO_A} tcp dport 7946 reject with tcp reset;'
         nft insert rule faults in ip saddr 127.0.0.1 tcp dport 7946 reject with tcp reset
         until_it 'at d query who; echo exit $?' '^exit 0'
         until_it 'at d doctor --local' '^warning link_relayed: a, d'"
    );
    run("udp", "", &script);
}

#[test]
fn a_leader_behind_a_firewall_hands_over() {
    for transport in ["udp", "tls"] {
        let script = "at a council init a; at a council add b; at a council add c
             lose 'ip daddr 127.0.1.1 tcp dport 7946 tcp flags == syn drop;'
             until_it 'at d lock new -- echo granted' '^granted'
             grep 'hands over' a.log; at a lock new -- true";
        run(transport, "", script);
    }
}

#[test]
fn nothing_is_relayed_with_checked_names_or_without_the_setting() {
    for (transport, flags) in [("tls", "--tls-names"), ("udp", "--relay=false")] {
        let script = format!(
            "lose '{A_TO_D} drop;'
             at d query who --timeout 2s && exit 1
             until_it 'curl -s --unix-socket d.sock localhost/metrics' '^mingle_members_blocked 1'
             for name in b c; do
               curl -s --unix-socket $name.sock localhost/metrics | grep '^mingle_streams_relayed_total 0'
             done"
        );
        run(transport, flags, &script);
    }
}

#[test]
fn an_unreachable_leader_is_not_mistaken_for_a_held_lock_or_a_lost_quorum() {
    let script = format!(
        "at a council init a; at a council add b; at a council add c; at d lock new -- true
         lose '{A_TO_D} drop; {D_TO_A} drop;'
         at d lock new --timeout 1s -- true && exit 1 || [ $? = 69 ]
         at d council status >status 2>&1 && exit 1
         grep recover status && exit 1; grep 'mingle doctor' status
         until_it 'at b doctor' 'from d to a[.] No relay is in use'"
    );
    run("udp", "--relay=false", &script);
}

#[test]
fn the_status_alone_makes_a_blocked_leader_hand_over() {
    let script = "at a council init a; at a council add b; at a council add c
         lose 'ip daddr 127.0.1.1 tcp dport 7946 tcp flags == syn drop;'
         at d council status || true
         until_it 'cat a.log' 'hands over'";
    run("udp", "", script);
}

#[test]
fn a_query_whose_link_breaks_says_that_its_handler_may_have_run() {
    let script = format!(
        "at d query slow --node a --timeout 60s >response 2>&1 & query=$!
         until_it 'cat runs' ^run; lose '{A_TO_D} drop;'
         wait $query && exit 1
         grep 'connection broke.*may have run' response; [ $(wc -l <runs) = 1 ]"
    );
    run("udp", "", &script);
}
