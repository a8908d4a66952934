"""The client matrix' program for kafka-python 2.0.2, which was the newest for four years: no idempotence, no DeleteRecords."""

import logging
import os
import sys

import six

sys.modules["kafka.vendor.six.moves"] = six.moves  # its own copy of six cannot be imported from Python 3.12 on

import kafka
from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient, NewPartitions, NewTopic
from kafka.errors import MessageSizeTooLargeError, for_code
from kafka.structs import OffsetAndMetadata, TopicPartition

import matrix

SERVERS = os.environ["BOOTSTRAP"].split(",")
logging.basicConfig(level=logging.ERROR)
COMMON = {"bootstrap_servers": SERVERS, "client_id": os.environ["PREFIX"], "reconnect_backoff_max_ms": 1000, "metadata_max_age_ms": 2000}


def secured(login):
    # By itself it gives a node two seconds for everything until it knows its version, which a busy machine needs for TLS and the login.
    return {**matrix.login_settings(login), "ssl_cafile": login.ca, "api_version_auto_timeout_ms": 20000} if login else {}


COMMON.update(secured(matrix.LOGIN))


class Producer:
    def __init__(self, codec, max_bytes):
        # One request at a time keeps the order when one of them is repeated.
        settings = {"acks": "all", "retries": 1000, "max_in_flight_requests_per_connection": 1, "compression_type": None if codec == "none" else codec,
                    "max_request_size": max_bytes, "batch_size": 64 << 10, "linger_ms": 5, **COMMON}
        self.p = kafka.KafkaProducer(**({"bootstrap_servers": SERVERS} if codec == matrix.DEFAULTS else settings))

    def send(self, topic, r, done):
        f = self.p.send(topic, key=r.key, value=r.value, headers=r.headers, partition=r.partition, timestamp_ms=r.time)
        f.add_callback(lambda _: done(None))
        f.add_errback(lambda e: done(matrix.TooLarge() if isinstance(e, MessageSizeTooLargeError) else e))

    def flush(self):
        self.p.flush(60)

    def close(self):
        self.p.flush(60)
        self.p.close(30)


class Reader:
    def __init__(self, group=None):
        self.c = kafka.KafkaConsumer(group_id=group, auto_offset_reset="earliest", enable_auto_commit=False, session_timeout_ms=10000,
                                     max_partition_fetch_bytes=4 << 20, **COMMON)
        self.buf = []

    def next(self, seconds):
        if not self.buf:
            for records in self.c.poll(int(seconds * 1000)).values():
                self.buf += records
            self.buf.reverse()
        if not self.buf:
            return None
        m = self.buf.pop()
        return matrix.Record(m.partition, m.offset, m.key, m.value, list(m.headers), m.timestamp)

    def close(self):
        self.c.close()


class Member(Reader):
    def __init__(self, group, topic):
        super().__init__(group)
        self.topic = topic
        self.c.subscribe([topic])

    def owned(self):
        return [p.partition for p in self.c.assignment()]

    def commit(self, offsets):
        self.c.commit({TopicPartition(self.topic, p): OffsetAndMetadata(o, "") for p, o in offsets.items()})


class Driver:
    client, idempotent, version = "kafka-python-2.0", False, kafka.__version__

    def __init__(self):
        self.a = KafkaAdminClient(**COMMON)
        self.c = kafka.KafkaConsumer(**COMMON)  # for offsets, which its admin client does not ask for

    def close(self):
        self.a.close()
        self.c.close()

    @staticmethod
    def refusal(login):
        try:
            KafkaAdminClient(**{**COMMON, **secured(login), "api_version_auto_timeout_ms": 5000}).close()
        except kafka.errors.NoBrokersAvailable as e:
            if login.ca == matrix.LOGIN.ca:
                raise matrix.Unsupported("reports a wrong password as an unreachable node") from e
            return e
        except Exception as e:
            return e

    producer = staticmethod(Producer)
    join = staticmethod(Member)

    def reader(self, topic, partition, offset, time):
        r, tp = Reader(), TopicPartition(topic, partition)
        r.c.assign([tp])
        if time is not None:
            offset = r.c.offsets_for_times({tp: time})[tp].offset
        r.c.seek(tp, offset)
        return r

    def exchange(self, transactional_id, group, topic):
        raise matrix.Unsupported("no transactional producer")

    def create_topic(self, topic, partitions, replicas, configs):
        self.a.create_topics([NewTopic(topic, partitions, replicas, topic_configs=configs)])

    def describe_topic(self, topic):
        (t,) = self.a.describe_topics([topic])
        if t["error_code"]:
            raise for_code(t["error_code"])(topic)
        return len(t["partitions"]), len(t["partitions"][0]["replicas"])

    def delete_topic(self, topic):
        self.a.delete_topics([topic])

    def add_partitions(self, topic, total):
        self.a.create_partitions({topic: NewPartitions(total)})

    def nodes(self):
        return len(self.a.describe_cluster()["brokers"])

    def describe(self, kind, of, name):
        for response in self.a.describe_configs([ConfigResource(kind, of)]):
            for code, message, _, _, entries in response.resources:
                if code:
                    raise for_code(code)(message)
                for entry in entries:
                    if entry[0] == name:
                        return entry[1]
        raise matrix.Failure("there is no " + name)

    def topic_config(self, topic, name):
        return self.describe(ConfigResourceType.TOPIC, topic, name)

    def broker_config(self, node, name):
        return self.describe(ConfigResourceType.BROKER, str(node), name)

    def set_topic_config(self, topic, name, value):
        self.a.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {name: value})])

    def groups(self):
        return [g for g, _ in self.a.list_consumer_groups()]

    def describe_group(self, group):
        (g,) = self.a.describe_consumer_groups([group])
        return g.state, len(g.members)

    def delete_group(self, group):
        self.a.delete_consumer_groups([group])

    def committed(self, group, topic):
        return {tp.partition: o.offset for tp, o in self.a.list_consumer_group_offsets(group).items() if tp.topic == topic}

    def offsets(self, topic, at):
        parts = [TopicPartition(topic, p) for p in range(self.describe_topic(topic)[0])]
        if at == matrix.EARLIEST:
            return {tp.partition: o for tp, o in self.c.beginning_offsets(parts).items()}
        if at == matrix.LATEST:
            return {tp.partition: o for tp, o in self.c.end_offsets(parts).items()}
        found = self.c.offsets_for_times({tp: at for tp in parts})
        return {tp.partition: o.offset if o else -1 for tp, o in found.items()}

    def delete_records(self, topic, partition, before):
        raise matrix.Unsupported("no DeleteRecords")


matrix.main(Driver())
