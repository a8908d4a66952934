#!/usr/bin/env bash
# build-and-run.sh CLIENT [install]: builds the client's program at its installation and runs it afterwards.
# build-and-run.sh -old CLIENT [install]: the same with the client's old version, from old.mod.
set -euo pipefail
cd "$(dirname "$0")"
options=()
if [ "$1" = -old ]; then
  options=(-tags old -modfile=old.mod)
  shift
fi
if [ "${2:-}" = install ]; then
  [ "$1" != confluent-kafka-go ] || export CGO_ENABLED=1 # it links librdkafka
  go mod download "${options[@]:2}" || { echo "the Go modules cannot be downloaded" >&2; exit 77; }
  go vet "${options[@]}" "./$1" ./matrix
  exec go build "${options[@]}" -o "$CACHE/$1" "./$1"
fi
exec "$CACHE/$1"
