"""Writes topics into tables with the real command, and compares what other engines read. tables_test.go starts this."""
import os
import subprocess
import threading
import time
import unittest
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from uuid import UUID

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from confluent_kafka import Producer

import engines
import samples

START = datetime(2025, 1, 1, tzinfo=timezone.utc)


def setUpModule():
    global java, python, duck
    os.chdir(Path.home())
    java = engines.Java()
    unittest.addModuleCleanup(java.close)
    python = engines.PyIceberg(java.uri)
    duck = engines.DuckDB(java.uri)
    save("lake.properties", {"uri": java.uri, "credential": "writer:password", "table-default.format-version": 3, **engines.S3})


def save(file, properties):
    Path(file).write_text("".join(f"{name}={value}\n" for name, value in properties.items()))


def chronik(*args, code=0):
    done = subprocess.run([os.environ["BIN"], *args, "--brokers", os.environ["BROKER"]], capture_output=True, text=True, timeout=120)
    assert done.returncode == code, done


def comparable(value):
    """Drops null fields, so that a row stays equal when its table gains columns."""
    if isinstance(value, dict):
        return {name: comparable(v) for name, v in value.items() if v is not None}
    if isinstance(value, list):
        return [comparable(v) for v in value]
    return str(value) if isinstance(value, UUID) else value


class Cases:
    """Each case has its own topic and table. self.rows has the rows that the table must have, in the order of their times."""

    maxDiff = None

    def setUp(self):
        self.topic = "_".join(self.id().lower().split(".")[1:])
        self.rows = []
        self.sent = 0
        chronik("topic", "create", self.topic, "--partitions", "2", "--config", "retention.ms=-1")

    def produce(self, batch):
        producer = Producer({"bootstrap.servers": os.environ["BROKER"], "enable.idempotence": True})
        for value, columns in batch:
            offset, partition = divmod(self.sent, 2)
            key, headers = (None, []) if partition else (f"k{offset}", [("h", b"\xff"), ("h", None)])
            at = START + timedelta(seconds=self.sent)
            producer.produce(self.topic, value, key, partition=partition, headers=headers, timestamp=int(at.timestamp()) * 1000)
            self.rows.append(comparable({
                "_kafka_partition": partition, "_offset": offset, "_time": at, "_key": key, "_tombstone": False,
                "_headers": [{"key": k, "value": v} for k, v in headers], **columns,
            }))
            self.sent += 1
        self.assertEqual(producer.flush(60), 0)

    def write(self, batch=()):
        self.produce(batch)
        # The samples have all types. test_spark.py covers the portable ones.
        chronik("table", "write", self.topic, f"shop.{self.topic}", *self.flags, "--portable=false", "--until-end")

    def same(self, got, want):
        self.assertEqual(len(got), len(want))
        for got_row, want_row in zip(sorted(got, key=lambda row: row["_time"]), want):
            self.assertEqual(comparable(got_row), want_row)

    def check(self, after, readers=None):
        for reader in readers or (java, python, duck):
            with self.subTest(after=after, reader=type(reader).__name__):
                want = self.rows
                if reader is python and any("lines" in row for row in want):
                    want = [{"lines": [], **row} for row in want]  # pyiceberg turns a null list of structs into an empty one.
                self.same(reader.read(self.table), want)

    def check_filters(self):
        """A wrong bound in a manifest or a Parquet file would make a query skip rows."""
        for row in self.rows[:2] + self.rows[-1:]:
            for column, value in row.items():
                if not isinstance(value, (dict, list, samples.JSONText)):
                    with self.subTest(filter=column):
                        self.same(duck.read(self.table, f'"{column}" = ?', value), [r for r in self.rows if r.get(column) == value])

    def check_format(self, batches):
        written = []
        for batch in batches(self.topic):
            self.write(batch)
            written.append(batch)
            self.check(f"batch {len(written)}")
        self.check_filters()
        java.run("rewrite-manifests", self.table)
        java.run("expire", self.table)
        self.check("maintenance")
        self.write(written[0])
        self.check("a write after maintenance")

    def test_plain(self):
        self.check_format(samples.plain)

    def test_avro(self):
        self.check_format(samples.avro)

    def test_protobuf(self):
        self.check_format(samples.protobuf)

    def test_types_of_protobuf(self):
        self.check_format(samples.well_known)

    def test_types_of_decimals(self):
        self.check_format(samples.wider_decimals)

    def test_json_schema(self):
        self.check_format(samples.json_schema)

    def test_changes_by_another_engine(self):
        self.write()
        self.check("an empty topic")
        self.write(samples.texts("deleted"))
        java.run("delete-first-rows", self.table)
        self.rows.clear()
        for command in ("add-column", "roll-back", "compact", "expire", "rewrite-manifests"):
            self.write(samples.texts("before " + command))
            java.run(command, self.table)
            self.write(samples.texts("after " + command))
            self.check(command)

    def test_merged_manifests(self):
        self.flags += ("--property", "commit.manifest.min-count-to-merge=2")
        self.write(samples.texts("unwanted", "a"))
        java.run("delete-unwanted", self.table)
        del self.rows[0]
        self.write(samples.texts("unwanted"))
        self.write(samples.texts("b"))
        self.check("an equality delete", (java, duck))  # pyiceberg reads no equality deletes.
        self.same(java.run("read-appended", self.table), self.rows[-1:])

    def test_expiry(self):
        self.write(samples.texts("tagged"))
        java.run("tag", self.table)
        java.run("keep-no-history", self.table)
        for text in "abcd":
            self.write(samples.texts(text))
        self.check("expiry")
        self.same(java.run("read-tag", self.table), self.rows[:1])
        table = python.load(self.table)
        self.assertEqual(len(table.snapshots()), 3)
        newest = table.scan(f"_time >= '{self.rows[-1]['_time'].isoformat()}'")
        self.assertEqual(len(list(newest.plan_files())), 1)


class Rest(Cases, unittest.TestCase):
    flags = ("--catalog", "lake.properties")
    table = property(lambda self: f"shop.{self.topic}")

    def test_maintenance_beside_two_running_writers(self):
        self.write(samples.texts("first"))
        command = [os.environ["BIN"], "table", "write", self.topic, self.table, *self.flags, "--every", "1s", "--brokers", os.environ["BROKER"]]
        writers = [self.enterContext(subprocess.Popen(command)) for _ in range(2)]
        for writer in writers:
            self.addCleanup(writer.kill)
        sizes = set()
        deadline = time.monotonic() + 180
        while len(sizes) < 8:
            self.assertLess(time.monotonic(), deadline)
            self.assertEqual([writer.poll() for writer in writers], [None, None])
            for step in ("rewrite-manifests", "compact", "expire"):
                self.produce(samples.texts(step))
                java.run(step, self.table)
            sizes.add(len(java.read(self.table)))
        self.write()
        self.check("concurrent maintenance")

    def test_names_that_need_escaping(self):
        self.write(samples.texts("a"))
        name = "eu.my shop.café+1"
        chronik("table", "write", self.topic, name, *self.flags, "--until-end")
        self.same(java.read(name), self.rows)

    def test_signatures_are_those_of_amazons_library(self):
        signatures = []

        class Catalog(BaseHTTPRequestHandler):
            def do_GET(self):
                sent = dict(part.split("=") for part in self.headers["Authorization"].split(", "))
                headers = {name: self.headers[name] for name in sent["SignedHeaders"].split(";")}
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                request = AWSRequest(self.command, f"http://{self.headers['Host']}{self.path}", headers, body)
                request.context["timestamp"] = self.headers["X-Amz-Date"]
                auth = SigV4Auth(Credentials("key", "secret", "session"), "s3tables", "eu-west-1")
                right = auth.signature(auth.string_to_sign(request, auth.canonical_request(request)), request)
                signatures.append((self.command, sent["Signature"] == right and headers["x-amz-content-sha256"] == auth.payload(request)))
                self.send_response_only(200 if "/config" in self.path else 404)
                self.end_headers()
                self.wfile.write(b'{"overrides": {"prefix": "arn%3Aaws%3Abucket%2Flake"}}')

            do_POST = do_GET

        server = self.enterContext(HTTPServer(("127.0.0.1", 0), Catalog))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        save("signed.properties", {
            "uri": f"http://127.0.0.1:{server.server_port}/iceberg", "warehouse": "arn:aws:bucket/my lake",
            "rest.sigv4-enabled": "true", "rest.signing-name": "s3tables", "rest.signing-region": "eu-west-1",
            "rest.access-key-id": "key", "rest.secret-access-key": "secret", "rest.session-token": "session",
        })
        chronik("table", "write", self.topic, "eu.shop.orders", "--catalog", "signed.properties", "--until-end", code=1)
        self.assertEqual(set(signatures), {("GET", True), ("POST", True)})


class Directory(Cases, unittest.TestCase):
    flags = ("--dir", "./my lake")
    table = property(lambda self: Path("my lake", "shop", self.topic))
