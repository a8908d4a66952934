"""Spark queries and maintains tables beside the writer. All cases share one session, and Iceberg's own REST catalog."""
import json
import os
import re
import subprocess
import threading
import time
import unittest
from pathlib import Path

from confluent_kafka import Producer

import engines
import samples
from test_tables import chronik, save

MANUAL = Path(__file__).absolute().parents[3] / "docs" / "tables.md"
DAY_MS = 86_400_000


def setUpModule():
    global python, duck, spark
    os.chdir(Path.home())
    java = engines.Java()
    unittest.addModuleCleanup(java.close)
    python = engines.PyIceberg(java.uri)
    duck = engines.DuckDB(java.uri)
    spark = engines.spark_session(java.uri)
    unittest.addModuleCleanup(spark.stop)
    save("lake.properties", {"uri": java.uri, **engines.S3})


def struct(**fields):
    """Returns a schema of Kafka Connect. A field is given as the name of its type, or as its schema."""
    return {"type": "struct", "fields": [{"field": name, **({"type": of} if isinstance(of, str) else of)} for name, of in fields.items()]}


def envelope(schema, **payload):
    return json.dumps({"schema": schema, "payload": payload})


class Spark(unittest.TestCase):
    def setUp(self):
        self.topic = "spark_" + self.id().split(".")[-1]
        self.table = f"shop.{self.topic}"
        self.producer = Producer({"bootstrap.servers": os.environ["BROKER"], "enable.idempotence": True})
        chronik("topic", "create", self.topic, "--partitions", "1", "--config", "retention.ms=-1")

    def produce(self, *values, **more):
        for value in values:
            self.producer.produce(self.topic, value, **more)
        self.assertEqual(self.producer.flush(60), 0)

    def write(self, *values, flags=(), code=0):
        self.produce(*values)
        chronik("table", "write", self.topic, self.table, "--catalog", "lake.properties", "--until-end", *flags, code=code)

    def sql(self, statement):
        return [tuple(row) for row in spark.sql(statement.replace("$T", self.table)).collect()]

    def column(self, name, where="true"):
        return [row[0] for row in self.sql(f"SELECT {name} FROM $T WHERE {where} ORDER BY _offset")]

    def compact(self):
        self.sql("CALL system.rewrite_data_files(table => '$T', options => map('rewrite-all', 'true'))")

    def expire(self):
        self.sql("CALL system.expire_snapshots('$T', TIMESTAMP '2999-01-01 00:00:00')")

    def test_portable_columns(self):
        clock = {"type": "int64", "name": "io.debezium.time.MicroTime"}
        schema = struct(shopId="int32", Hours=struct(opensAt=clock))
        self.write(envelope(schema, shopId=1, Hours={"opensAt": 32_400_500_000}))
        self.write(envelope(struct(closesAt=clock), closesAt=0))
        self.assertEqual(spark.table(self.table).columns[-3:], ["shopid", "hours", "closesat"])
        self.assertEqual(self.column("coalesce(hours.opensat, closesat)"), ["09:00:00.5", "00:00:00"])

        values = [value for source in (samples.avro, samples.well_known) for batch in source(self.topic) for value, _ in batch]
        self.write(*values)
        self.compact()
        self.assertEqual(len(self.sql("SELECT to_json(struct(*)) FROM $T")), 2 + len(values))

    def test_deleted_rows_leave_the_storage(self):
        self.write("forget", "keep", flags=["--property", "history.expire.max-snapshot-age-ms=1"])
        table = python.load(self.table)
        (task,) = table.scan().plan_files()
        self.sql("DELETE FROM $T WHERE _text = 'forget'")
        for text in "abc":
            self.write(text)
        self.assertTrue(table.io.new_input(task.file.file_path).exists())

        self.sql("CALL system.expire_snapshots('$T')")
        self.assertFalse(table.io.new_input(task.file.file_path).exists())
        self.assertEqual(self.column("_text"), ["keep", "a", "b", "c"])

    def test_maintenance_between_two_commits(self):
        self.write("a", "b", "c", flags=["--property", "write.delete.mode=merge-on-read", "--property", "write.metadata.compression-codec=gzip"])
        self.sql("DELETE FROM $T WHERE _text = 'a'")
        self.write("d")
        self.sql("DELETE FROM $T WHERE _text = 'd'")
        self.compact()
        self.expire()
        self.write("e")
        self.assertEqual(self.column("_text"), ["b", "c", "e"])

    def test_rollback_and_expiry_skip_no_record(self):
        self.write("a")
        first = python.load(self.table).current_snapshot().snapshot_id
        self.write("b")
        self.sql(f"CALL system.rollback_to_snapshot('$T', {first})")
        self.compact()
        self.expire()
        self.write("c")
        self.assertEqual(self.column("_text"), ["a", "b", "c"])

    def test_maintenance_beside_the_running_writer(self):
        # The table has serializable isolation, so the DELETE depends on the files' bounds. Spark gets more retries, because it
        # races frequent commits. It does not retry a conflict over rows or manifests.
        self.write("forget", "keep", flags=["--property", "commit.retry.num-retries=50", "--property", "commit.retry.max-wait-ms=1000"])
        command = ["table", "write", self.topic, self.table, "--catalog", "lake.properties", "--every", "500ms", "--brokers", os.environ["BROKER"]]
        writer = self.enterContext(subprocess.Popen([os.environ["BIN"], *command], stderr=subprocess.DEVNULL))
        self.addCleanup(writer.kill)

        sent = []
        began = time.monotonic()
        done = threading.Event()

        def keep_producing():
            """The pauses grow during a statement, so that Spark's commit fits between two of ours even on a slow machine."""
            last = began
            while not done.wait(0.2):
                if time.monotonic() - last > last - began:
                    last = time.monotonic()
                    sent.append(f"new {len(sent)}")
                    self.produce(sent[-1])

        def await_commit():
            nonlocal began
            before = python.load(self.table).current_snapshot()
            began = time.monotonic()
            deadline = began + 120
            while python.load(self.table).current_snapshot() == before:
                self.assertIsNone(writer.poll())
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.5)
            began = time.monotonic()

        producing = threading.Thread(target=keep_producing)
        producing.start()
        self.addCleanup(done.set)
        for statement in ["DELETE FROM $T WHERE _text = 'forget'", "ALTER TABLE $T ADD PARTITION FIELD day(_time)", *self.manual("rewrite_manifests")]:
            await_commit()
            self.sql(statement)
        self.expire()
        await_commit()

        done.set()
        producing.join()
        self.write()
        self.assertEqual(self.column("_text"), ["keep", *sent])

    def test_partitions(self):
        price = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
        born = {"type": "int32", "name": "io.debezium.time.Date"}
        seen = {"type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"}
        schema = struct(customer=struct(country="string"), price=price, paid="boolean", born=born, seen=seen)
        values = [
            envelope(schema, customer={"country": "DE"}, price=-1.5, paid=True, born=-1, seen=-1),
            envelope(schema, customer={"country": ""}, price=2, paid=False, born=20_000, seen=DAY_MS),
            envelope(schema),
        ]
        self.produce(*values, timestamp=DAY_MS)
        chronik("table", "write-all", self.topic, "shop", "--catalog", "lake.properties", "-e", "--property", "commit.manifest.min-count-to-merge=2")
        for field in "customer.country", "price", "paid", "month(born)", "hour(seen)":
            self.sql(f"ALTER TABLE $T ADD PARTITION FIELD {field}")
        for day in 2, 3:
            self.produce(*values, timestamp=day * DAY_MS)
            self.write()

        for where, offsets in {
            "customer.country = 'DE' AND price = -1.5 AND paid AND born = DATE '1969-12-31' AND seen < '1970-01-01 00:00:00Z'": [0, 3, 6],
            "customer.country = '' AND price = 2 AND NOT paid AND born = DATE '2024-10-04' AND seen = '1970-01-02 00:00:00Z'": [1, 4, 7],
            "price IS NULL AND _time = '1970-01-03 00:00:00Z'": [5],
        }.items():
            self.assertEqual(self.column("_offset", where), offsets)
            self.assertEqual(sorted(row["_offset"] for row in duck.read(self.table, where)), offsets)

        # Spark computes the same partitions when it writes the rows again.
        partitions = "SELECT to_json(partition), record_count FROM $T.files WHERE partition._time_day > DATE '1970-01-02' ORDER BY 1"
        ours = self.sql(partitions)
        self.assertEqual(len(ours), 6)
        self.compact()
        self.assertEqual(self.sql(partitions), ours)

        self.sql("ALTER TABLE $T ADD PARTITION FIELD bucket(4, _offset)")
        self.write(code=1)

    def manual(self, word):
        """Returns the statements of the manual's SQL block that has a word."""
        (block,) = [block for block in re.findall(r"```sql\n(.*?)```", MANUAL.read_text(), re.S) if word in block]
        return block.replace("shop.orders", "$T").split(";")[:-1]

    def test_the_manuals_merge(self):
        row = struct(id="int32", state="string")
        schema = struct(before=row, after=row, op="string")

        def change(op, number, state=None):
            key = envelope(struct(id="int32"), id=number)
            if op == "d":
                self.produce(envelope(schema, op=op, before={"id": number}), None, key=key)
            else:
                self.produce(envelope(schema, op=op, after={"id": number, "state": state}), key=key)

        create, merge = self.manual("MERGE")
        for number in 1, 2, 3, 4:
            change("r", number, "new")
        self.write()
        self.sql(create)
        self.sql(merge)

        for event in ("u", 1, "paid"), ("u", 1, "sent"), ("d", 2), ("d", 3), ("c", 3, "again"), ("c", 5, "brief"), ("d", 5), ("c", 6, "new"):
            change(*event)
        self.write()
        for _ in range(2):
            self.sql(merge)
            self.assertEqual(self.sql("SELECT * FROM $T_current ORDER BY id"), [(1, "sent"), (3, "again"), (4, "new"), (6, "new")])
