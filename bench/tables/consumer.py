"""The Python consumer that `chronik table write --until-end` is compared with: consumer.py BROKER REGISTRY TOPIC DIR.

It reads committed records in batches, decodes them with fastavro's compiled reader, and commits the offsets with the rows.
It knows its one schema in advance, and handles no failures. It prints the seconds that it took after its imports.
"""
import gc
import json
import sys
import time
from io import BytesIO

import pyarrow as pa
import pyiceberg.io.pyarrow  # It would otherwise be imported while the clock runs.
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from fastavro import parse_schema, schemaless_reader
from pyiceberg.catalog.sql import SqlCatalog

COMMIT_BYTES = 128 << 20
COLUMNS = pa.schema({
    "_kafka_partition": pa.int32(),
    "_offset": pa.int64(),
    "_time": pa.timestamp("us", "UTC"),
    "_key": pa.string(),
    "_headers": pa.list_(pa.struct({"key": pa.string(), "value": pa.binary()})),
    "id": pa.int64(),
    "session": pa.string(),
    "placed": pa.timestamp("us", "UTC"),
    "state": pa.string(),
    "total": pa.decimal128(12, 2),
    "paid": pa.bool_(),
    "note": pa.string(),
    "customer": pa.struct({"email": pa.string(), "country": pa.string()}),
    "lines": pa.list_(pa.struct({"sku": pa.string(), "quantity": pa.int32(), "weight": pa.float64()})),
})


def open_catalog(directory):
    return SqlCatalog("lake", uri=f"sqlite:///{directory}/catalog.db", warehouse=f"file://{directory}")


def write(broker, registry, topic, directory):
    catalog = open_catalog(directory)
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.orders", COLUMNS)
    schema = parse_schema(json.loads(SchemaRegistryClient({"url": registry}).get_latest_version("orders-value").schema.schema_str))
    # By default, the library pauses fetching for a second whenever its queue is full.
    consumer = Consumer({"bootstrap.servers": broker, "group.id": "python", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
    partitions = [TopicPartition(topic, p, 0) for p in consumer.list_topics(topic, 30).topics[topic].partitions]
    left = sum(consumer.get_watermark_offsets(p, 30)[1] for p in partitions)
    consumer.assign(partitions)
    batches, size = [], 0
    while left:
        rows = []
        for message in consumer.consume(min(left, 5000), 30):
            row = schemaless_reader(BytesIO(message.value()[5:]), schema)
            row["_kafka_partition"] = message.partition()
            row["_offset"] = message.offset()
            row["_time"] = message.timestamp()[1] * 1000
            row["_key"] = message.key()
            row["_headers"] = message.headers() or ()
            rows.append(row)
        assert rows, "no records for 30 seconds"
        left -= len(rows)
        batches.append(pa.RecordBatch.from_struct_array(pa.array(rows, pa.struct(COLUMNS))))
        size += batches[-1].nbytes
        if size >= COMMIT_BYTES or not left:
            offsets = {p.partition: p.offset for p in consumer.position(partitions)}
            table.append(pa.Table.from_batches(batches), {"offsets": json.dumps(offsets)})
            batches, size = [], 0
    consumer.close()


if __name__ == "__main__":
    gc.disable()  # The rows have no cycles, and searching for some would slow the consumer down.
    began = time.monotonic()
    write(*sys.argv[1:])
    print(time.monotonic() - began)
