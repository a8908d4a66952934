#!/usr/bin/env bash
# Installs, interrupts an upgrade of, removes and purges the Debian package. apart.sh runs it.
set -euo pipefail
package=$1
temp=$(mktemp -d)
export DEBIAN_FRONTEND=noninteractive
fail() { echo "$*" >&2; cat $temp/chronik.log >&2 || true; exit 1; }
quietly() { "$@" >$temp/output 2>&1 || { cat $temp/output >&2; fail "failed: $*"; }; }

# start runs the unit's own command as its user.
start() {
  read -ra command < <(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/chronik.service)
  setpriv --reuid chronik --regid chronik --init-groups --inh-caps=-all --no-new-privs "${command[@]}" >$temp/chronik.log 2>&1 &
  server=$!
  for _ in $(seq 600); do
    chronik ready 2>/dev/null && return
    kill -0 $server || fail "the server has ended"
    sleep 0.1
  done
  fail "the server does not get ready: $(chronik ready 2>&1)"
}
stop() { kill $server && wait $server || fail "the server did not stop in order"; }
count() { test "$(chronik consume numbers --until-end 2>/dev/null | wc -l)" = "$1" || fail "there are not $1 records"; }

if dpkg -s chronik >/dev/null 2>&1; then quietly dpkg --purge chronik; fi
quietly dpkg -i "$package"
systemd-analyze verify /usr/lib/systemd/system/chronik.service
systemd-analyze security --offline=true --threshold=20 --no-pager /usr/lib/systemd/system/chronik.service >$temp/output || fail "the unit lacks protection: $(tail -n 1 $temp/output)"
for call in mincore cachestat; do # @system-service lacks them
  grep '^SystemCallFilter=[^~]' /usr/lib/systemd/system/chronik.service | grep -qw $call || fail "the unit forbids $call, which the server needs to use sendfile"
done
grep -qx LogsDirectory=chronik /usr/lib/systemd/system/chronik.service || fail "the unit forbids an audit log in /var/log/chronik"
for f in alerts.yml dashboard.json; do test -s /usr/share/chronik/monitoring/$f || fail "$f is missing"; done
test -s /etc/needrestart/conf.d/chronik.conf || fail "Ubuntu would restart all nodes after an upgrade"
start
quietly chronik topic create numbers
seq 1000 | quietly chronik produce numbers

# An upgrade that was interrupted between unpacking and setting up, while the server runs. The new package has other settings in its file, and so has the
# administrator.
dpkg-deb -R "$package" $temp/newer
sed -i 's/^Version: .*/&+newer/' $temp/newer/DEBIAN/control
echo '# newer' >>$temp/newer/etc/chronik/chronik.toml
quietly dpkg-deb -b $temp/newer $temp/newer.deb
echo 'num-partitions = 3' | cat - /etc/chronik/chronik.toml >$temp/chronik.toml
cp $temp/chronik.toml /etc/chronik/chronik.toml
quietly dpkg --unpack $temp/newer.deb
count 1000
seq 1000 | quietly chronik produce numbers
stop
start
count 2000
quietly dpkg --configure -a --force-confold
cmp $temp/chronik.toml /etc/chronik/chronik.toml || fail "the upgrade has changed the settings"
stop
start
count 2000
stop

quietly dpkg --remove chronik
test -e /var/lib/chronik/node.json && test -e /etc/chronik/chronik.toml || fail "removing the package has removed data or settings"
quietly dpkg --purge chronik
test -e /var/lib/chronik/node.json || fail "purging the package has removed data"
test ! -e /etc/chronik || fail "purging the package leaves settings"

quietly dpkg -i "$package"
echo secret >/etc/chronik/ca.key
quietly dpkg --purge chronik
test "$(ls /etc/chronik)" = ca.key || fail "purging the package must keep the administrator's own files, and only those"
