#!/usr/bin/env bash
# Records Kafka's answers anew, then compares Chronik's with them, in every version. Needs Java 25 and Maven.
# Those of an outage are recorded with a broker that is asked to stop, and must be the same with one that is killed.
set -euo pipefail
cd "$(dirname "$0")/../../.."
KAFKA_PROPERTIES=group.share.min.record.lock.duration.ms=1000 bash test/support/kafka/kafka.sh with bash -c 'go run ./test/kafka/conformance/record -at "${KAFKA_BROKERS%%,*}"'
bash test/support/kafka/kafka.sh with bash -c 'go run ./test/kafka/conformance/record -at "${KAFKA_BROKERS%%,*}" -batches batches'
for how in TERM "KILL -check"; do
  HOW=$how bash test/support/kafka/kafka.sh with bash -c 'go run ./test/kafka/conformance/record -at "${KAFKA_BROKERS%%,*}" -pids "$KAFKA_PIDS" -outage $HOW'
done
CHRONIK_LONG=1 CHRONIK_CONFORMANCE=all go test ./test/kafka/conformance -count=1 -timeout 15m
