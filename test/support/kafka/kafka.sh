#!/usr/bin/env bash
# Runs Apache Kafka, three KRaft brokers on loopback, to compare and to exchange records with. Needs Java 25 and Maven (the jars come from the Maven registry, once).
#   kafka.sh with COMMAND…   starts them, runs COMMAND with KAFKA_BROKERS, KAFKA_PIDS and KAFKA_DATA set, ends them and returns COMMAND's code
#   kafka.sh prepare DIR     writes the settings and empty data directories of its brokers to DIR, starts none, and prints Kafka's version
#   kafka.sh broker DIR I    becomes broker I of those, 1 to 3, which listens on port KAFKA_PORT + I - 1
#   kafka.sh tool CLASS ARG… runs one of Kafka's own tools
#   kafka.sh fetch           only fetches the jars
# KAFKA_VERSION: default 4.4.0   KAFKA_DIR: where the jars are kept (default: under the user's cache)   KAFKA_PORT: the first of twelve ports
# KAFKA_NODES: how many brokers, 1 to 3; default 3
# KAFKA_NETWORK: for prepare, the first three numbers of an IPv4 address; broker I then listens on KAFKA_NETWORK.I instead of loopback
# KAFKA_HEAP: of each broker, default 512m; the other options of the JVM are those of Kafka's own start script
# KAFKA_USERS=1: ACLs are enforced, and each broker has another listener, 6 ports higher, for users who log in (KAFKA_SASL has their addresses)
# KAFKA_TLS=DIR: with the certificates in DIR (ca.crt, node-I/node.crt and node.key) brokers encrypt the connections between them, and each has
#   another listener, 6 ports higher, for users who log in over TLS by SCRAM-SHA-512
# KAFKA_PATIENCE: how often it is looked whether the brokers are up, once a second; default 60
# KAFKA_PROPERTIES: further lines for the brokers' server.properties
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=${KAFKA_VERSION:-4.4.0}
cache=${KAFKA_DIR:-${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/chronik-kafka}
port=${KAFKA_PORT:-29391}
nodes=${KAFKA_NODES:-3}
for tool in java mvn; do
  command -v "$tool" >/dev/null || { echo "kafka.sh: SKIPPED, $tool is not installed"; exit 0; }
done
major=$(java -version 2>&1 | sed -n 's/.* version "\([0-9]*\).*/\1/p')
[ "${major:-25}" -ge 25 ] || { echo "kafka.sh: SKIPPED, Java 25 is needed and java is older"; exit 0; }
jars=$cache/$version
if [ ! -d "$jars" ]; then
  mkdir -p "$cache"
  rm -rf "$jars.part"
  mvn -q -B -f "$here/pom.xml" -Dkafka.version="$version" validate dependency:copy-dependencies -DoutputDirectory="$jars.part" >&2
  mv "$jars.part" "$jars"
fi
jvm() { java -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$jars/*" "$@"; }
host() { if [ -n "${KAFKA_NETWORK:-}" ]; then echo "$KAFKA_NETWORK.$1"; else echo 127.0.0.1; fi; }

prepare() { # prepare DIR
  local voters="" i formats=()
  for ((i = 1; i <= nodes; i++)); do voters+="${voters:+,}$i@$(host "$i"):$((port + 2 + i))"; done
  for ((i = 1; i <= nodes; i++)); do
    local more="" also="" map="" controllers=PLAINTEXT
    if [ -n "${KAFKA_USERS:-}" ]; then
      also=",SASL://$(host "$i"):$((port + 5 + i))" map=",SASL:SASL_PLAINTEXT"
      more="sasl.enabled.mechanisms=PLAIN
listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_limited=\"limited-secret\";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS"
    elif [ -n "${KAFKA_TLS:-}" ]; then
      cat "$KAFKA_TLS/node-$i/node.key" "$KAFKA_TLS/node-$i/node.crt" >"$1/$i.pem"
      also=",SASL_SSL://$(host "$i"):$((port + 5 + i)),BROKERS://$(host "$i"):$((port + 8 + i))" map=",SASL_SSL:SASL_SSL,BROKERS:SSL" controllers=SSL
      more="inter.broker.listener.name=BROKERS
ssl.keystore.type=PEM
ssl.keystore.location=$1/$i.pem
ssl.truststore.type=PEM
ssl.truststore.location=$KAFKA_TLS/ca.crt
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;"
    fi
    cat >"$1/$i.properties" <<CONF
process.roles=broker,controller
node.id=$i
controller.quorum.voters=$voters
listeners=PLAINTEXT://$(host "$i"):$((port + i - 1))$also,CONTROLLER://$(host "$i"):$((port + 2 + i))
advertised.listeners=PLAINTEXT://$(host "$i"):$((port + i - 1))$also
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:$controllers,PLAINTEXT:PLAINTEXT$map
log.dirs=$1/data-$i
num.partitions=6
default.replication.factor=$nodes
min.insync.replicas=$((nodes / 2 + 1))
offsets.topic.replication.factor=$nodes
transaction.state.log.replication.factor=$nodes
transaction.state.log.min.isr=$((nodes / 2 + 1))
group.initial.rebalance.delay.ms=0
log.segment.delete.delay.ms=500
auto.create.topics.enable=false
$more
${KAFKA_PROPERTIES:-}
CONF
    jvm kafka.tools.StorageTool format -t Y2hyb25pay1jb21wYXJlcw -c "$1/$i.properties" >"$1/$i.format" 2>&1 & # any id does
    formats+=($!)
  done
  for i in "${formats[@]}"; do wait "$i" || { cat "$1"/*.format >&2; return 1; }; done
}

broker() { # broker DIR I, does not return
  local heap=${KAFKA_HEAP:-512m}
  exec java -Xms"$heap" -Xmx"$heap" -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:MaxInlineLevel=15 \
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$jars/*" kafka.Kafka "$1/$2.properties"
}

case ${1:-} in
tool) shift; exec java -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$jars/*" "$@" ;; # so that a signal reaches it
prepare) prepare "$2"; echo "$version"; exit ;;
broker) broker "$2" "$3" ;;
fetch) exit ;;
with) shift ;;
*) sed -n '2,17p' "$0"; exit 2 ;;
esac

work=$(mktemp -d)
pids=()
finish() {
  for p in "${pids[@]}"; do kill -9 "$p" 2>/dev/null || true; done
  wait 2>/dev/null || true
  rm -rf "$work"
}
trap finish EXIT
prepare "$work"
brokers=""
for ((i = 1; i <= nodes; i++)); do
  brokers+="${brokers:+,}127.0.0.1:$((port + i - 1))"
  broker "$work" "$i" >"$work/$i.log" 2>&1 &
  pids+=($!)
done
up() { # every broker listens, and one of them answers
  for ((i = 0; i < nodes; i++)); do (: <"/dev/tcp/127.0.0.1/$((port + i))") 2>/dev/null || return 1; done
  jvm org.apache.kafka.tools.TopicCommand --bootstrap-server "$brokers" --list >/dev/null 2>&1
}
for _ in $(seq "${KAFKA_PATIENCE:-60}"); do up && break; sleep 1; done
up || { tail -n 20 "$work"/*.log >&2; echo "kafka.sh: Kafka did not come up" >&2; exit 1; }
KAFKA_BROKERS=$brokers KAFKA_SASL=127.0.0.1:$((port + 6)) KAFKA_DATA=$work KAFKA_PIDS=$(IFS=,; echo "${pids[*]}") "$@"
