#!/bin/sh
# Runs a command with MIT Kerberos and kcat, which are installed from Debian's packages if they are missing.
PATH=$PATH:/usr/sbin
packages="krb5-kdc krb5-admin-server krb5-user kcat libsasl2-modules-gssapi-mit"

found() {
  for program in krb5kdc kadmin.local kinit kcat; do command -v "$program" >/dev/null || return 1; done
  [ -n "$(find /usr/lib*/sasl2 /usr/lib/*/sasl2 -name 'libgssapiv2.so*' 2>/dev/null)" ]
}
# shellcheck disable=SC2086 # The list is meant to be split.
install_packages() { DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends $packages; }

if ! found && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
  { install_packages || { apt-get update -q && install_packages; }; } >/dev/null 2>&1
fi
found || { echo "MIT Kerberos or kcat is missing (Debian: apt-get install $packages)" >&2; exit 1; }
exec "$@"
