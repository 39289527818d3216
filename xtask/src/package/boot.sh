#!/bin/bash
# Tests the systemd service in a Debian that has just booted. Stops at the first command that fails.
# The log is /boot.log, and has the line "all is well" if everything passed.
exec > /boot.log 2>&1
trap 'systemctl poweroff --force' EXIT
set -ex -o pipefail

is() { test "$(systemctl show mingle --property "$1" --value)" = "$2"; }

# The setup from docs/operating/systemd.md. systemd makes the agent's user the owner of the folder.
(umask 077 && mkdir /var/lib/mingle) && mingle keygen --keyring-file /var/lib/mingle/keys.json
echo 'keyring_file = "/var/lib/mingle/keys.json"' >> /etc/mingle/mingle.toml
systemctl enable --now mingle
is ActiveState active
mingle info
test "$(stat -c %U /var/lib/mingle/keys.json)" != root
mingle info | grep "^encryption  *on"
mingle keygen | mingle keys install -
systemctl reload mingle
mingle keys list
test "$(mingle keys list | wc -l)" = 2

# Invalid settings fail the reload, and the agent keeps its current ones.
cp /etc/mingle/mingle.toml /settings.toml
echo 'nonsense = 1' >> /etc/mingle/mingle.toml
systemctl reload mingle && exit 1
is ActiveState active
cat /settings.toml > /etc/mingle/mingle.toml
systemctl reload mingle

# Handlers can use everyday tools within the limits of the unit.
sed -i '1i on = ["query:tools=cd /tmp && echo a > f && sed -i s/a/works/ f && gzip f && nice zcat f.gz"]' /etc/mingle/mingle.toml
systemctl reload mingle
for _ in $(seq 50); do mingle query tools && break; sleep 0.1; done | grep works

# Handlers can read the load, and stores the boot ID.
sed -i '1c on = ["query:proc=cat /proc/loadavg /proc/meminfo /proc/sys/kernel/random/boot_id > /dev/null && echo readable"]' /etc/mingle/mingle.toml
systemctl reload mingle
for _ in $(seq 50); do mingle query proc && break; sleep 0.1; done | grep readable

# The agent reports to the watchdog, so that systemd does not restart it.
sleep 35
is ActiveState active
is NRestarts 0

# An upgrade restarts the running service.
before=$(systemctl show mingle --property MainPID --value)
dpkg --install /mingle.deb
is ActiveState active
test "$(systemctl show mingle --property MainPID --value)" != "$before"

# Stopping the service makes the agent leave the cluster.
systemctl stop mingle
is Result success
journalctl --unit mingle --no-pager | tail -30
journalctl --unit mingle --no-pager | grep -c "left the cluster confirmed" | grep -x 2

# systemd retries after a temporary error: another process uses the port, and then ends.
perl -MIO::Socket::INET -e '$| = 1; my $s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:7374", Listen => 1) or die; print "listening\n"; sleep 60' > /port.log &
holder=$!
until grep -q listening /port.log; do kill -0 $holder; sleep 0.1; done
systemctl start mingle && exit 1
kill $holder
for _ in $(seq 300); do test "$(systemctl show mingle --property ActiveState --value)" = active && break; sleep 0.1; done
is ActiveState active
mingle info
systemctl stop mingle
systemctl reset-failed mingle || true # unless it is unloaded already

# An agent that waits for a join extends systemd's time limit for the start, and gives up by itself.
perl -MIO::Socket::INET -e '$| = 1; my $s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:7999", Listen => 1) or die; print "listening\n"; sleep 60' > /silent.log &
holder=$!
until grep -q listening /silent.log; do kill -0 $holder; sleep 0.1; done
mkdir /run/systemd/system/mingle.service.d
printf '[Service]\nTimeoutStartSec=3s\nRestart=no\nEnvironment=MINGLE_JOIN=127.0.0.1:7999\n' > /run/systemd/system/mingle.service.d/join.conf
systemctl daemon-reload
systemctl start mingle && exit 1
is Result exit-code
kill $holder
rm -r /run/systemd/system/mingle.service.d
systemctl daemon-reload
systemctl reset-failed mingle

# Invalid settings fail the start, and systemd does not retry.
echo 'nonsense = 1' >> /etc/mingle/mingle.toml
if systemctl start mingle; then exit 1; fi
sleep 3
is ActiveState failed
is NRestarts 0

dpkg --purge mingle
test ! -e /var/lib/mingle
test ! -e /var/lib/private/mingle
test ! -e /etc/mingle
test ! -e /etc/systemd/system/multi-user.target.wants/mingle.service
echo all is well
