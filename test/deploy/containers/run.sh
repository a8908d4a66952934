#!/usr/bin/env bash
# Runs the images of the current commit in Debian's podman, which it installs. No image is pulled. The engine has its own
# network, mounts and processes, which end with the script. Arguments go to pytest.
set -euo pipefail
cd "$(dirname "$0")/../../.."
[ "$(id -u)" = 0 ] || { echo "make suite NAME=containers needs root" >&2; exit 2; }

packages=(podman crun netavark aardvark-dns iptables iproute2 catatonit docker-compose curl)
if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
  apt-get update -q
  apt-get install -y -q --no-install-recommends -o DPkg::Lock::Timeout=300 "${packages[@]}"
fi
venv=${XDG_CACHE_HOME:-$HOME/.cache}/chronik/containers
bash test/support/venv.sh "$venv" test/kafka/clients/python/confluent-kafka-python/requirements.txt \
  pytest==9.2.0 testcontainers==4.16.0 pexpect==4.9.0

make image ENGINE=true # The build may need the network, so the images are loaded later.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
WORK=$work unshare --net --mount --propagation private --pid --mount-proc --fork --kill-child \
  bash test/deploy/containers/engine.sh "$venv/bin/python" -B -m pytest -v --tb=short -p no:cacheprovider test/deploy/containers "$@"
