#!/bin/bash
# Tests "mingle init" in a Debian that has just booted. An ordinary user stands for a second machine.
# The log is /boot.log, and has the line "all is well" if everything passed.
exec > /boot.log 2>&1
trap 'test $? = 0 || journalctl --no-pager --lines 30; systemctl poweroff --force' EXIT
set -ex -o pipefail

# Waits until a command prints a matching line.
shows() {
    for _ in $(seq 300); do grep -E "$2" <<< "$(eval "$1" 2>&1)" && return; sleep 0.1; done
    eval "$1"
    false
}
ann() { setpriv --reuid ann --regid ann --init-groups env HOME=/ann "$@"; }
useradd --create-home --home-dir /ann ann
ip link add lan type veth peer name other
ip address add 10.0.0.1/24 dev lan
ip link set lan up
ip link set other up

# The first machine. A strict umask must not hide the configuration from the service.
shows 'ann mingle init' 'run the command as root'
(umask 077 && mingle init --name a --metrics :9374) | tee /init.log
grep mingle1_ /init.log && exit 1
systemctl is-enabled mingle
mingle members | grep '^a  *10.0.0.1:7946  *alive'
mingle doctor
shows 'ann mingle members' 'run the command as root'
shows 'ann mingle invite' 'run the command as root'
shows 'script --quiet --command "mingle init" /dev/null' '^  mingle init mingle1_'

# The token file stays usable after an edit by root, and the audit log reaches the journal.
(umask 077 && mingle keygen > /ann/token && chown ann /ann/token)
echo "write $(cat /ann/token) name=shop kv=default/shop/" >> /var/lib/mingle/tokens
sed -i s/name=shop/name=cart/ /var/lib/mingle/tokens
systemctl reload mingle
shows 'ann mingle kv put shop/a 1 --http-token-file /ann/token && echo written' written
shows 'ann mingle kv put other 1 --http-token-file /ann/token' 'token cart may not'
shows 'journalctl --unit mingle' 'change token="cart".*resource="default/shop/a" result="ok"'

# Other units get a token of their own, as in docs/operating/systemd-recipes.md.
eval "$(awk '/^## /{ on = /mingle init/ } /^```/{ code = /sh/; next } on && code' /systemd-recipes.md)"
mingle council init a
install -D /dev/stdin /etc/mingle/jobs/report <<< $'#!/bin/sh\nmingle kv put report done'
cp /usr/share/mingle/mingle-job@.service /etc/systemd/system
systemctl start mingle-job@report
shows 'mingle council status' '^report .*succeeded'
test "$(mingle kv get report)" = done
rm -r /etc/mingle/{jobs,token} /etc/systemd/system/mingle-*

# The service can replace its keyring, and a repeated command starts a stopped service.
mingle keys rotate
mingle invite | ann mingle init - --user --name b --bind 10.0.0.1:7947 --http 127.0.0.1:7375
systemctl disable --now mingle
mingle init --name a | grep already
systemctl is-enabled mingle
systemd-run --uid ann --unit b mingle agent --config /ann/.config/mingle/mingle.toml
shows 'ann mingle kv get shop/a' '^1$'
# Under "sudo -E", root must not follow another user's file.
HOME=/ann mingle info | grep '^name  *a$'

dpkg --purge mingle
test ! -e /etc/mingle
test ! -e /var/lib/private/mingle
dpkg --install /mingle.deb

# A further machine, as from cloud-init.
invitation=$(ann mingle invite)
before=$(cat /etc/mingle/*)
shows "mingle init ${invitation%?} --name c" truncated
test "$(cat /etc/mingle/*)" = "$before"
test ! -e /var/lib/mingle
MINGLE_INVITATION=$invitation mingle init --name c < /dev/null
mingle members | grep '^b .* alive'
shows 'mingle kv get shop/a' '^1$'

# An upgrade keeps the setup.
dpkg --install /mingle.deb
shows 'mingle info --ready' '^ready'
echo all is well
