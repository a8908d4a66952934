#!/usr/bin/env bash
# apt-install.sh PACKAGE...: installs Debian packages, if this user can. The caller checks whether it has what it needs.
set -euo pipefail
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  exit 0
fi

# The clients are installed side by side, and apt-get fails while another one runs. So the callers take turns.
exec 9<"$0"
flock --wait 600 9

apt-get update -qq >&2
apt-get install -y -qq --no-install-recommends "$@" >&2 9<&-
