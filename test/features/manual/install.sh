#!/usr/bin/env bash
# install.sh TOOL CACHES DIR gives the reader's directory DIR a tool that docs/clients.md needs.
# Clients are installed once, by the scripts of test/kafka/clients and into their caches below CACHES.
# The page's "pip install" and "npm install" then only check that they name installed packages.
set -euo pipefail
cd "$(dirname "$0")/../../kafka/clients"
caches=$2 dir=$3

client() { # FOLDER: enters a folder of test/kafka/clients, and sets CACHE as its runner does
  cd "$1"
  export CACHE=$caches/${1##*/}
  mkdir -p "$CACHE"
}

script() { # NAME COMMAND: writes a script of one command
  printf '#!/bin/sh\n%s\n' "$2" >"$dir/$1"
  chmod +x "$dir/$1"
}

kafka_home() { # FOLDER: lays out the jars of that client's first version like Kafka's download
  client "$1"
  version=$(sed -nE 's/^versions?=[^0-9]*([0-9.]+).*/\1/p' run)
  bash ../jars.sh pom.xml "$version"
  mkdir -p "$dir/kafka/bin"
  ln -s "$CACHE/$version" "$dir/kafka/libs"
}

activate() { # VENV
  for name in python pip pytest; do script "shims/$name" "PIP_NO_INDEX=1 exec '$1/bin/$name' \"\$@\""; done
}

case $1 in
java)
  kafka_home jvm/java
  ;;
connect)
  kafka_home jvm/kafka-connect
  # Maven has no scripts. Kafka's own leaves the file connector out of the class path, too.
  jars=$(find "$dir/kafka/libs/" -name '*.jar' ! -name 'connect-file-*' | paste -sd: -)
  script kafka/bin/connect-distributed.sh "exec java -cp '$jars' org.apache.kafka.connect.cli.ConnectDistributed \"\$@\""
  ;;
python)
  client python/confluent-kafka-python
  ./run install
  activate "$CACHE/venv"
  ;;
node)
  client node/confluent-kafka-javascript
  ./run install
  ln -s "$CACHE/node_modules" "$dir/node_modules"
  script shims/npm "test \"\$1\" = install && test -f \"node_modules/\$2/package.json\""
  ;;
testcontainers)
  venv=$caches/testcontainers
  bash ../../support/venv.sh "$venv" python/confluent-kafka-python/requirements.txt pytest==9.2.0 testcontainers==4.16.0
  activate "$venv"
  ;;
compose)
  if docker compose version >/dev/null 2>&1; then
    script shims/docker-compose 'exec docker compose "$@"'
  elif ! command -v docker-compose >/dev/null; then
    apt-get update -q
    apt-get install -y -q --no-install-recommends -o DPkg::Lock::Timeout=300 docker-compose
  fi
  ;;
*)
  echo "install.sh does not know the tool $1" >&2
  exit 2
  ;;
esac
