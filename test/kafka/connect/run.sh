#!/usr/bin/env bash
# Installs PostgreSQL, Kafka Connect, Debezium and DuckDB, and runs the test of this folder.
set -euo pipefail
cd "$(dirname "$0")"

# docs/connect.md names these versions.
kafka=4.4.0
debezium=3.6.0.Final
tools=${XDG_CACHE_HOME:-$HOME/.cache}/chronik/connect-$kafka-$debezium

find_initdb() { command -v initdb || compgen -G '/usr/lib/postgresql/*/bin/initdb' | sort -V | tail -n 1; }
if ! { find_initdb && command -v curl; } >/dev/null; then
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "PostgreSQL or curl is missing (Debian and Ubuntu: apt-get install postgresql curl)" >&2
    exit 1
  fi
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends postgresql curl
fi
PATH=$(dirname "$(find_initdb)"):$PATH

if [ ! -e "$tools/complete" ]; then
  mvn -q -B validate dependency:copy-dependencies -Dkafka.version=$kafka -DoutputDirectory="$tools/libs"
  mkdir -p "$tools/plugins"
  for connector in postgres jdbc; do
    mvn -q -B dependency:copy -Dkafka.version=$kafka -DoutputDirectory="$tools" \
      -Dartifact=io.debezium:debezium-connector-$connector:$debezium:tar.gz:plugin
    tar -xzf "$tools/debezium-connector-$connector-$debezium-plugin.tar.gz" -C "$tools/plugins"
  done
  rm "$tools"/*.tar.gz
  touch "$tools/complete"
fi
install -D testdata/connect-distributed.sh "$tools/bin/connect-distributed.sh"

# The tests in test/features/tables use the same Python environment.
venv=${TABLE_TOOLS:-$HOME/.cache/chronik-tables}/venv
bash ../../support/venv.sh "$venv" ../../features/tables/requirements.txt

PATH=$venv/bin:$PATH CHRONIK_CONNECT=$tools "${GO:-go}" test -vet=off -count=1 -v -timeout 30m .
