#!/usr/bin/env bash
# Plays random sequences of clients on Apache Kafka and then on Chronik, and says where Chronik answers in another way. Needs Java 25 and Maven.
# COUNT: how many of each kind, default 100; FIRST: the seed of the first
set -euo pipefail
cd "$(dirname "$0")/../../.."
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
export KAFKA_NODES=1 KAFKA_PROPERTIES="transaction.abort.timed.out.transaction.cleanup.interval.ms=100
group.min.session.timeout.ms=100
group.consumer.min.session.timeout.ms=100
group.consumer.min.heartbeat.interval.ms=10
group.consumer.assignment.interval.ms=0
group.consumer.min.assignment.interval.ms=0"
bash test/support/kafka/kafka.sh with bash -c 'go run ./test/kafka/conformance/record -at "$KAFKA_BROKERS" -to "$0" -sequences "$1" -first "$2"' "$dir" "${COUNT:-100}" "${FIRST:-1}"
CHRONIK_SEQUENCES=$dir/sequences go test ./test/kafka/conformance -run TestSequences -count=1 -timeout 30m
