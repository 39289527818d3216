#!/bin/sh
# The first process of a host, in its new namespaces. hosts.py explains the isolation.
#
# usage: host.sh NAME DISK NAME_SERVER HIERARCHY...
set -eu
name=$1 disk=$2 name_server=$3
shift 3
if [ $$ != 1 ] || [ -n "$(ip route show table all)" ]; then
    echo "this script must run in new namespaces" >&2
    exit 1
fi
hostname "$name"

# The places in which the engines write.
for place in /var/lib /var/log; do
    mkdir -p "$disk$place"
    mount --bind "$disk$place" "$place"
done
for place in /run /dev/shm /var/cache; do
    mount -t tmpfs tmpfs "$place"
done
mkdir /run/etc /run/etc.work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.work /etc
# Podman replaces a missing or local name server by public ones.
rm -f /etc/resolv.conf
echo "nameserver $name_server" > /etc/resolv.conf
cat > /etc/containers/containers.conf <<END
network = {network_backend = "netavark"}
engine = {cgroup_manager = "cgroupfs", events_logger = "file", runtime = "runc"}
END
cat > /etc/containers/storage.conf <<END
storage = {driver = "overlay", runroot = "/run/containers", graphroot = "/var/lib/containers"}
END

# In a cgroup namespace, a new mount shows only this host's part of a hierarchy.
umount --recursive /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for hierarchy; do
    mkdir "/sys/fs/cgroup/${hierarchy#name=}"
    case $hierarchy in
        name=*) options=none,$hierarchy ;;
        *) options=$hierarchy ;;
    esac
    mount -t cgroup -o "$options" cgroup "/sys/fs/cgroup/${hierarchy#name=}"
done

# Only the settings of this network namespace stay writable.
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
echo 1 > /proc/sys/net/ipv4/ip_forward
# The kubelet starts only with these values, so it reads them from private files.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" > "$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --bind /dev/null /dev/kmsg
# The kubelet shares volumes with containers. These mounts have no peers outside of this host.
mount --make-rshared /

echo ready
exec catatonit -P
