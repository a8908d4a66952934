#!/usr/bin/env bash
# Installs Kubernetes and Helm from conda-forge, builds the programs, and runs this folder's tests in the plane.
# The arguments are flags for the tests, such as -test.run Zones. With "up" it only runs the plane, until Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")"
go=${GO:-go}
earlier=$(sed 1q ../../releases.txt)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/chronik
tools=$cache/kubernetes-1.34
export CGO_ENABLED=0 PATH=$tools/bin:$PATH

if [ "$(id -u)" != 0 ]; then
  echo "The pods' namespaces need Linux and root." >&2
  exit 1
fi
if ! command -v ip >/dev/null; then
  apt-get update -q
  apt-get install -y -q --no-install-recommends iproute2
fi
if [ ! -x "$tools/bin/kube-apiserver" ]; then
  conda=$(command -v micromamba || command -v conda) || { echo "Install micromamba or conda first." >&2; exit 1; }
  "$conda" create -q -y -p "$tools" --override-channels -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34 etcd kubernetes-helm=4
fi
if [ ! -x "$cache/$earlier/chronik" ]; then
  mkdir -p "$cache/$earlier"
  git -C ../../.. archive "$earlier" | tar -x -C "$cache/$earlier"
  "$go" build -C "$cache/$earlier" -buildvcs=false ./cmd/chronik
fi

work=$(mktemp -d)
"$go" build -o "$work/" ../../../cmd/chronik ./plane
command=()
if [ "${1:-}" != up ]; then
  "$go" test -c -o "$work/tests"
  command=("$work/tests" -test.v -test.timeout 90m -test.parallel 3 "$@")
fi
export PATH=$work:$PATH CHRONIK_EARLIER_CHART=$cache/$earlier/deploy/helm/chronik
if ! plane -dir "$work/state" -image "chronik:latest=$work/chronik" -image "chronik:earlier=$cache/$earlier/chronik" "${command[@]}"; then
  echo "The logs are in $work/state/logs." >&2
  exit 1
fi
rm -rf "$work"
