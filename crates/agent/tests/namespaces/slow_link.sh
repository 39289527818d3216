# The scenario of slow_link.rs, which sets the uppercase variables and checks the JSON output.

mount -t tmpfs -o mode=700 none /mnt; cd /mnt
trap '[ $? = 0 ] || tail -n 20 *.log >&2' EXIT
hubs='hub1 hub2 hub3'
edges='edge1 edge2 edge3 edge4'
store=localhost/v1/kv/default

eventually() {
  deadline=$(($(date +%s) + 300))
  until "$@" >attempt.log 2>&1; do
    [ $(date +%s) -lt $deadline ] || { echo "timed out after $(received) bytes: $*" >&2; exit 1; }
    sleep 0.5
  done
}
in_hub() { "$@"; }
in_edge() { nsenter --net=edge.net "$@"; }
at() { agent=$1; shift; MINGLE_HTTP=unix:$agent.sock mingle "$@"; }
# curl takes much less CPU time than the commands of a debug build.
request() { agent=$1; shift; curl -fsS --max-time 300 --unix-socket $agent.sock "$@"; }
put() { request $1 -T $2 $store/$2; }
responds() { request $1 localhost$2 | grep -E "$3"; }
await_keys() { for name in $2; do eventually responds $name /v1/kv "\"keys\": *$1,"; done; }
await_members() {
  for name in $hubs $edges; do eventually responds $name /metrics '^mingle_members.state="alive". 7$'; done
}
received() { in_edge awk '$1 == "edge:" { print $2 }' /proc/net/dev; }
# Succeeds if less than a fifth of the link's capacity is in use.
is_quiet() { earlier=$(received); sleep 5; [ $(($(received) - earlier)) -lt $((BITS_PER_SECOND / 8)) ]; }

# Runs a phase and prints its cost. Redundant copies that arrive after its end count too.
measure() {
  bytes=$(received); began=$(date +%s%3N)
  $1 >&2
  millis=$(($(date +%s%3N) - began))
  eventually is_quiet
  echo "\"$1\": { \"bytes\": $(($(received) - bytes)), \"millis\": $millis },"
}

connect_sites() {
  touch edge.net; unshare --net=edge.net ip link set lo up
  python3 "$RELAY" $BITS_PER_SECOND $ONE_WAY_MS $QUEUE_MS &
  eventually ip link set edge netns /mnt/edge.net
  for n in 1 2 3 4; do ip addr add 10.77.1.$n dev hub; in_edge ip addr add 10.77.2.$n dev edge; done
  for site in hub edge; do
    in_$site ip link set $site up
    # CUBIC fills the queue. Some hosts default to BBR, which would make the test easier.
    in_$site ip route add 10.77.0.0/16 dev $site congctl cubic
  done
}

configure_agents() {
  export MINGLE_PROFILE=wan MINGLE_TRANSPORT=$TRANSPORT MINGLE_RETRY_JOIN=10.77.1.1
  [ $TRANSPORT != udp ] || return 0
  openssl req -x509 -newkey ed25519 -noenc -subj /CN=ca -keyout ca.key -out ca.pem
  openssl req -x509 -newkey ed25519 -noenc -subj /CN=member -keyout member.key -out member.pem \
    -addext basicConstraints=CA:FALSE -CA ca.pem -CAkey ca.key
  export MINGLE_TLS_AUTHORITY=ca.pem MINGLE_TLS_CERT=member.pem MINGLE_TLS_KEY=member.key
}

# start SITE SUBNET NUMBER
start() {
  in_$1 mingle agent --name $1$3 --zone $1 --bind $2.$3 --state $1$3 --http unix:$1$3.sock >$1$3.log 2>&1 &
}

start_hub() {
  for n in 1 2 3; do start hub 10.77.1 $n; done
  eventually at hub1 council init $hubs
  head -c $STORE_BYTES /dev/urandom >data; split -b 100000 data value-
  keys=$(ls value-* | wc -l)
  for value in value-*; do put hub1 $value; done
  await_keys $keys "$hubs"
}

serve_data() {
  python3 -c 'import socket; socket.create_server(("10.77.1.1", 80)).accept()[0].sendfile(open("data", "rb"))' &
  eventually sh -c 'ss -Hlt sport 80 | grep .'
}

baseline() { in_edge timeout 300 bash -c 'cmp data - </dev/tcp/10.77.1.1/80'; }

first_sync() {
  for n in 1 2 3 4; do start edge 10.77.2 $n; done
  await_keys $keys "$edges"
}

# Each edge agent holds a lock, because any of them may be the one that fetches for the zone.
take_locks() {
  for name in $edges; do
    at $name lock $name -- sh -c "touch $name.held; until [ -e release ]; do sleep 1; done" >&2 &
    holders="$holders $!"
  done
  for name in $edges; do eventually test -e $name.held; done
}

writes() {
  for n in $(seq $WRITES); do
    head -c $WRITE_BYTES /dev/urandom >value-$n; put hub$((n % 3 + 1)) value-$n
  done
  await_keys $((keys + WRITES)) "$hubs $edges"
}

compare_values() {
  cat value-* >expected
  for name in $edges; do request $name $(printf "$store/%s " value-*) | cmp expected -; done
}

{ connect_sites; configure_agents; start_hub; serve_data; } >/dev/null
echo '{'
measure baseline
measure first_sync
await_members
holders=; take_locks
measure writes
touch release
lost=0; for holder in $holders; do wait $holder || lost=$((lost + 1)); done
# A pending suspicion could still end in a death.
await_members
compare_values
changes() { cat hub?.log edge?.log | grep -c "membership change=\"$1\""; }
echo "\"locks_lost\": $lost, \"joins\": $(changes joined), \"deaths\": $(changes failed) }"
