#!/bin/sh
# Runs the tests of this folder. The arguments are flags of go test.
set -eu
cd "$(dirname "$0")"

if [ "$(uname)" != Linux ] || [ "$(id -u)" != 0 ]; then
  echo "Mounting the test's disk images needs Linux and root." >&2
  exit 1
fi
if ! { command -v mkfs.ext4 && command -v mkfs.xfs; } >/dev/null; then
  command -v apt-get >/dev/null || { echo "Install e2fsprogs and xfsprogs first." >&2; exit 1; }
  apt-get update -q
  apt-get install -y -q --no-install-recommends e2fsprogs xfsprogs
fi

# The servers, mounts and loop devices end with these namespaces, however the test ends.
exec "${GO:-go}" test -vet=off -count=1 -v -timeout 0 \
  -exec 'unshare --mount --propagation private --pid --mount-proc --kill-child' "$@"
