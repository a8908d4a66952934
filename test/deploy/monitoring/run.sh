#!/bin/sh
# Runs the test of this folder, or else the command in the arguments.
# Prometheus is taken from Debian's package if it is not installed, without installing it: that would start a service.
set -e
tools=${XDG_CACHE_HOME:-$HOME/.cache}/chronik/prometheus
PATH=$PATH:$tools/usr/bin
found() { command -v prometheus && command -v promtool; } >/dev/null

if ! found && command -v apt-get >/dev/null; then
  mkdir -p "$tools"
  (cd "$tools" && { apt-get download -q prometheus || { apt-get update -q && apt-get download -q prometheus; }; } >/dev/null 2>&1 && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb) || true
fi
found || { echo "prometheus and promtool are missing (Debian and Ubuntu: apt-get install prometheus)" >&2; exit 1; }
[ $# = 0 ] || exec "$@"

# Filling a disk needs one to fill, and mounting it needs root, if only in a namespace.
[ "$(id -u)" = 0 ] || in_namespace="unshare --map-root-user --mount"
CHRONIK_MONITORING=1 $in_namespace "${GO:-go}" test ./test/deploy/monitoring -count=1 -v -timeout 15m
