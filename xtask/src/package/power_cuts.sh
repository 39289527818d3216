#!/bin/busybox sh
# The first process of the machine of power_cuts.rs. It reports the number that the agent has for each
# kind of data, and then writes higher ones for the kinds in $busy until the cut. It ends at the first error.
set -e
/bin/busybox --install -s /bin
export PATH=/bin
mkdir -p /proc /dev /tmp /disk
mount -t proc proc /proc
mount -t devtmpfs dev /dev
ip link set lo up
until [ -e /dev/nvme0n1 ]; do sleep 0.1; done
# Otherwise ext4 writes a file at its rename, which would hide a missing sync.
mount -t ext4 -o noauto_da_alloc /dev/nvme0n1 /disk
mingle agent --name a --state /disk/state --tags-file /disk/tags.json > /dev/null &
until mingle council init --if-missing a > /dev/null 2>&1; do
    kill -0 $!
    sleep 0.2
done

# Prints the highest number up to which none is missing.
whole() { sort -n | awk '$1 == last + 1 { last = $1 } END { print last + 0 }'; }

read_entry() { mingle kv list --format '{value}' | whole; }
write_entry() { mingle kv put "key/$1" "$1"; }

read_service() { mingle services own | sed -n 's/.*127\.0\.0\.1:\([0-9]*\).*/\1/p'; }
write_service() { mingle services add "web:$1,check=none" 2>&1; }

read_tag() { mingle tags | sed -n 's/^number=//p'; }
write_tag() { mingle tags --set "number=$1"; }

# A lock that was held at the cut is still held, so each call takes a new one. The last fence that the
# council knows is at most one below the next.
fence() { mingle lock "$(cat /proc/sys/kernel/random/uuid)" -- sh -c 'echo $MINGLE_FENCE'; }
read_fence() { echo $(($(fence) - 1)); }

read_job() { mingle council status | sed -n 's/^job-\([0-9]*\) .* succeeded .*/\1/p' | whole; }
write_job() { mingle lock "job-$1" --once-per month -- true; }

read_control() { touch /disk/control && cat /disk/control; }
write_control() { sleep 0.2 && echo "$1" > /disk/draft && mv /disk/draft /disk/control; }

work() {
    number=$(cat "/tmp/$1")
    while true; do
        if [ "$1" = fence ]; then
            number=$(fence)
        else
            number=$((number + 1))
            "write_$1" $number > /dev/null
        fi
        echo "wrote $1 $number ."
    done
}

for kind in entry service tag fence job control; do
    found=$("read_$kind")
    echo "${found:-0}" > /tmp/$kind
    echo "found $kind ${found:-0} ."
done
for kind in $(echo "$busy" | tr , ' ') control; do
    work $kind &
done
wait -n
