"""Produces, consumes, runs transactions and works on a queue with librdkafka. It exits at the first fatal error."""
import itertools
import os
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

NAME = os.environ["CHRONIK_USER"]
CONFIG = {
    "bootstrap.servers": os.environ["CHRONIK_BROKERS"],
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": os.environ["CHRONIK_CLIENT_CERTS_DIR"] + "/ca.crt",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": NAME,
    "sasl.password": Path(os.environ["CHRONIK_PASSWORD_FILE"]).read_text(),
    # These are the manual's timeouts for fast failover.
    "socket.timeout.ms": 3000,
    "socket.connection.setup.timeout.ms": 2000,
}
sequence = itertools.count(1)


def report(action, topic, value, partition=0, offset=0):
    os.write(1, f"{action} {topic} {value} {partition} {offset}\n".encode())


def report_message(action, message):
    if message.error():
        raise KafkaException(message.error())
    report(action, message.topic(), message.value().decode(), message.partition(), message.offset())


def new_value(topic):
    value = f"{NAME}/{next(sequence)}/{time.time_ns() // 1_000_000}"
    report("sent", topic, value)
    return value


def key(n):
    return str(n) if n % 2 else "hot"


def produce():
    def delivered(error, message):
        if error:
            raise KafkaException(error)
        report_message("acked", message)

    producer = Producer({**CONFIG, "enable.idempotence": True, "on_delivery": delivered})
    for n in itertools.count():
        producer.produce("orders", new_value("orders"), key(n))
        if n % 3 == 0:
            producer.produce("jobs", new_value("jobs"), key(n))

        due = time.monotonic() + 0.2
        while (left := due - time.monotonic()) > 0.001:
            producer.poll(left)


def consume():
    consumer = Consumer({**CONFIG, "group.id": NAME + "-readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders", "debits"])
    while True:
        message = consumer.poll(1)
        if message is not None:
            report_message("consumed", message)


def work():
    consumer = ShareConsumer({**CONFIG, "group.id": NAME + "-workers"})
    consumer.subscribe(["jobs"])
    while True:
        for job in consumer.poll(1):
            report_message("worked", job)


def retry(call):
    """Repeats a transactional call for as long as librdkafka says that it may be repeated."""
    while True:
        try:
            return call()
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def transfer():
    producer = Producer({**CONFIG, "transactional.id": NAME})
    retry(producer.init_transactions)
    for n in itertools.count(1):
        time.sleep(1)
        value = new_value("debits")
        producer.begin_transaction()
        try:
            producer.produce("debits", value, key(n))
            producer.produce("credits", value, key(n))
            if n % 5:
                retry(producer.commit_transaction)
                report("committed", "debits", value)
                continue
            producer.flush()
        except KafkaException as e:
            if not e.args[0].txn_requires_abort():
                raise
            print("aborting a transaction:", e, file=sys.stderr)

        retry(producer.abort_transaction)
        report("aborted", "debits", value)


def fail(failure):
    print("fatal error in", failure.thread.name, repr(failure.exc_value), flush=True)
    os._exit(1)


threading.excepthook = fail
for role in produce, consume, work, transfer:
    threading.Thread(target=role).start()
