#!/usr/bin/env bash
# Runs chronik:VERSION-kafka as Compose files and Testcontainers do. Each container has its own copy of the image's files,
# its own host name, and its own address on a bridge. apart.sh runs it.
set -Eeuo pipefail
temp=$(mktemp -d)
cd "$temp"
fail() { tail -n 15 ./*.log >&2 || true; echo "$*" >&2; exit 1; }
trap 'fail "line $LINENO has failed"' ERR

tar -xf "$1"
blob() { jq -r "$1"' | .digest | "blobs/" + sub(":"; "/")' "$2"; }
manifest=$(blob '.manifests[] | select(.platform.architecture == "amd64")' "$(blob '.manifests[0]' index.json)")
config=$(blob .config "$manifest")
mkdir image
for layer in $(blob '.layers[]' "$manifest"); do tar -xzf "$layer" -C image; done
mapfile -t defaults < <(jq -r '.config.Env[]' "$config")
read -r user workdir command < <(jq -r '.config | "\(.User) \(.WorkingDir) \(.Cmd[0])"' "$config")

ip link add bridge0 type bridge
ip address add 192.0.2.254/24 dev bridge0
ip link set bridge0 up
declare -A server
hosts=0

# create NAME VARIABLE=VALUE... makes a container.
create() {
  local name=$1 address=192.0.2.$((++hosts))
  printf '%s\0' "${defaults[@]}" "${@:2}" >"$name.env"
  mkdir "$name"
  tar -c -C image --exclude ./usr/bin . | tar -x -C "$name"
  mkdir "$name"/{dev,proc,usr/bin}
  for shared in dev proc etc/hosts; do mount --bind "/$shared" "$name/$shared"; done
  mount --bind image/usr/bin "$name/usr/bin"
  echo "$address $name" >>/etc/hosts
  touch "$name.net" "$name.uts"
  unshare --net="$name.net" --uts="$name.uts" sh -ec "hostname $name; ip link add eth0 type veth peer name veth$hosts netns $$
    ip address add $address/24 dev eth0; ip link set eth0 up; ip link set lo up"
  ip link set "veth$hosts" master bridge0 up
}
echo '127.0.0.1 localhost' >/etc/hosts
enter() {
  mapfile -d '' variables <"$1.env"
  exec nsenter --net="$1.net" --uts="$1.uts" env -i "${variables[@]}" \
    unshare --root "$1" --wd "$workdir" --setuid "${user%:*}" --setgid "${user#*:}" "${@:2}"
}
inside() { (enter "$@") || return; }
start() { : >"$1.log"; enter "$@" >>"$1.log" 2>&1 & server[$1]=$!; }
stop() { kill "${server[$1]}"; wait "${server[$1]}"; }
await() {
  for _ in $(seq 600); do
    if grep -qE "$2" "$1.log"; then return; fi
    kill -0 "${server[$1]}" || break
    sleep 0.2
  done
  fail "$1 has not logged $2"
}
refused() {
  if inside "${@:2}" >refused.log 2>&1 || ! grep -qF "$1" refused.log; then fail "${*:2} was not refused with $1"; fi
}
# carries ADDRESS TOPIC has another container write and read a record.
carries() {
  echo 42 | inside client chronik produce "$2" -b "$1" --timeout 1m 2>client.log
  test "$(inside client chronik consume "$2" -b "$1" --timeout 1m --until-end 2>client.log)" = 42
}
create client

echo "without variables, and the usual health checks"
create plain
start plain "$command"
at="--bootstrap-server localhost:9092"
inside plain /bin/sh -ec "/opt/kafka/bin/kafka-broker-api-versions.sh $at >/dev/null 2>&1
  /opt/bitnami/kafka/bin/kafka-topics.sh $at --create --if-not-exists --topic a --partitions 2 --replication-factor 1
  /bin/kafka-topics $at --list | grep -q '^a$'
  kafka-cluster.sh cluster-id $at; kafka-metadata-quorum $at describe --status; kafka-consumer-groups $at --list
  cub kafka-ready -b localhost:9092 1 20; nc -z localhost 9092; timeout 20 bash -c '</dev/tcp/localhost/9092'" >/dev/null
stop plain
test -f plain/var/lib/kafka/data/node.json

echo "under an arbitrary user id, as on OpenShift"
own_user=$user
user=1000680000:0
create arbitrary KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://arbitrary:9092
start arbitrary /etc/confluent/docker/run
inside arbitrary /bin/sh -ec "cub kafka-ready -b localhost:9092 1 100; kafka-topics.sh $at --create --topic a
  kafka-storage format -t any --add-scram 'SCRAM-SHA-512=[name=u,password=p]'; touch in-the-working-directory" >/dev/null
carries arbitrary:9092 a
stop arbitrary
test "$(stat -c %u:%g arbitrary/var/lib/kafka/data/node.json)" = $user
user=$own_user

echo "three voters and a further broker, each with two listeners"
for i in 1 2 3 4; do
  roles=broker,controller controller=,CONTROLLER://:9093
  if [ $i = 4 ]; then roles=broker controller=; fi
  create k$i KAFKA_NODE_ID=$i KAFKA_PROCESS_ROLES=$roles KAFKA_CONTROLLER_QUORUM_VOTERS=1@k1:9093,2@k2:9093,3@k3:9093 \
    KAFKA_LISTENERS=PLAINTEXT://k$i:19092,HOST://:9092$controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER \
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k$i:19092,HOST://k$i:9092 KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=HOST:PLAINTEXT
done
for i in 4 3 2 1; do start k$i "$command"; done
inside client kafka-topics --bootstrap-server k1:19092 --create --topic t --partitions 4 --replication-factor 3
inside client cub kafka-ready -b k2:19092 4 100
stop k1
carries k4:9092 t
for i in 4 3 2; do stop k$i; done

echo "Bitnami's variables and volume, with logins"
create bitnami KAFKA_CFG_NODE_ID=0 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@bitnami:9093 \
  KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092,CONTROLLER://:9093 KAFKA_CLIENT_USERS=ann,bob KAFKA_CLIENT_PASSWORDS=a,b
mount --bind bitnami/bitnami bitnami/bitnami
echo version=1 >bitnami/bitnami/kafka/data/meta.properties
refused "chronik link create" bitnami "$command"
test "$(ls -A bitnami/bitnami/kafka/data)" = meta.properties
rm bitnami/bitnami/kafka/data/meta.properties
login() {
  printf 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=M required username="%s" password="%s";\n' "$@" >client/login
}
list=(client kafka-topics.sh --bootstrap-server bitnami:9092 --list --command-config /login)
start bitnami /opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh
login bob b
inside "${list[@]}"
refused "user" client chronik topic list -b bitnami:9092
stop bitnami
test -f bitnami/bitnami/kafka/data/node.json
start bitnami env KAFKA_CLIENT_USERS=ann KAFKA_CLIENT_PASSWORDS=new "$command"
refused SASL_AUTHENTICATION_FAILED "${list[@]}"
login ann new
inside "${list[@]}"
stop bitnami

# module NAME READY SCRIPT VARIABLE=VALUE... starts a shell that waits for a script, as all modules of Testcontainers do.
module() {
  echo "Testcontainers: $1"
  create "$1" KAFKA_BROKER_ID=1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_INTER_BROKER_LISTENER_NAME=BROKER \
    KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://:9092,CONTROLLER://:9094 KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807 \
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT "${@:4}"
  start "$1" sh -c 'while [ ! -f /usr/sbin/start.sh ]; do sleep 0.1; done; /usr/sbin/start.sh'
  printf '#!/bin/bash\n%s\n%s\n' "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://$1:9093,BROKER://\$(hostname -i | cut -d' ' -f1):9092," "$3" >script
  chmod 755 script
  mv script "$1/usr/sbin/start.sh"
  await "$1" "$2"
  carries "$1:9093" outside
  carries "$1:9092" inside
}
kraft=(KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER CLUSTER_ID=any)
steps=/etc/confluent/docker
module apache 'Transitioning from RECOVERY to RUNNING' /etc/kafka/docker/run "${kraft[@]}" KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094
module edited 'Kafka Server started' "set -e; source $steps/bash-config; sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' $steps/configure
  echo 'kafka-storage format -t \"\$(kafka-storage random-uuid)\" --add-scram \"SCRAM-SHA-512=[name=u,password=p]\"' >>$steps/configure
  $steps/configure; $steps/launch" "${kraft[@]}" KAFKA_CONTROLLER_QUORUM_VOTERS=1@unresolved:9094 \
  KAFKA_LISTENERS=PLAINTEXT://:9093,BROKER://:9092,CONTROLLER://:9094,SASL_PLAINTEXT://:9095
inside edited sh -c 'echo p >password; chronik topic list -b edited:9095 --user u --password-file password' >/dev/null
module zookeeper '\[KafkaServer id=[0-9]+\] started' "set -e; echo '' >$steps/ensure; echo clientPort=2181 >zookeeper.properties
  zookeeper-server-start zookeeper.properties &
  exec $steps/run" KAFKA_ZOOKEEPER_CONNECT=localhost:2181
inside zookeeper nc -z -w 20 localhost 2181
inside zookeeper kafka-configs --alter --zookeeper localhost:2181 --entity-type users --entity-name u --add-config 'SCRAM-SHA-512=[password=p]'
for name in apache edited zookeeper; do
  stop $name || test $? = 143
  refused "refused" $name nc -z localhost 9092
done
