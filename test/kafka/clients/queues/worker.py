"""A member of a share group, as worker.go describes it. Arguments: user, password, brokers, group, topic."""
import os
import sys

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

user, password, brokers, group, topic = sys.argv[1:]
consumer = ShareConsumer({
    "bootstrap.servers": brokers, "group.id": group, "share.acknowledgement.mode": "explicit",
    "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": password,
})
consumer.subscribe([topic])
while True:
    for job in consumer.poll(1):
        if job.error():
            raise KafkaException(job.error())
        kind = job.value().split()[0]
        if kind == b"poison" or kind == b"retry" and job.delivery_count() == 1:
            consumer.acknowledge(job, AcknowledgeType.RELEASE)
        elif kind == b"reject":
            consumer.acknowledge(job, AcknowledgeType.REJECT)
        else:
            os.write(1, job.value() + b"\n")
            consumer.acknowledge(job, AcknowledgeType.ACCEPT)
