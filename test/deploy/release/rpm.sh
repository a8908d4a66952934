#!/usr/bin/env bash
# Installs, upgrades and removes the RPM package, with the rpm of this machine. apart.sh runs it.
set -euo pipefail
package=$1
temp=$(mktemp -d)
fail() { echo "$*" >&2; cat $temp/output >&2 || true; exit 1; }
# The names of the packages that it needs are others on Debian.
quietly() { "$@" >$temp/output 2>&1 || fail "failed: $*"; }

quietly rpm --initdb
for name in ca-certificates systemd; do rpm -qp --recommends "$package" 2>/dev/null | grep -qx $name || fail "the package does not recommend $name"; done
quietly rpm -i --nodeps "$package"
grep -q 'systemctl enable --now chronik' $temp/output || fail "the installation does not say how to go on"
systemd-analyze verify /usr/lib/systemd/system/chronik.service
test "$(stat -c %U:%a /var/lib/chronik)" = chronik:750 || fail "the data directory is $(stat -c %U:%a /var/lib/chronik)"
for f in alerts.yml dashboard.json; do test -s /usr/share/chronik/monitoring/$f || fail "$f is missing"; done
grep -q go-jose /usr/share/doc/chronik/THIRD-PARTY-LICENSES || fail "licences are missing"
setpriv --reuid chronik --regid chronik --init-groups chronik-server --config /etc/chronik/chronik.toml >$temp/output 2>&1 &
server=$!
for _ in $(seq 600); do
  chronik ready 2>/dev/null && break
  kill -0 $server || fail "the server has ended"
  sleep 0.1
done
kill $server && wait $server || fail "the server did not stop in order"

echo 'num-partitions = 3' >/etc/chronik/chronik.toml
quietly rpm -U --force --nodeps "$package"
grep -qx 'num-partitions = 3' /etc/chronik/chronik.toml || fail "the upgrade has changed the settings"
quietly rpm -e chronik
test -e /var/lib/chronik/node.json || fail "removing the package has removed the data"
if [ -e /usr/bin/chronik ]; then fail "removing the package leaves the program"; fi
