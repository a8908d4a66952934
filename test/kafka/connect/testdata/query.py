"""Runs the query on standard input with DuckDB, and prints the rows as CSV for PostgreSQL's COPY."""

import sys

import duckdb
from duckdb_extensions import import_extension


def element(value):
    if value is None:
        return "NULL"
    return '"' + str(value).replace("\\", "\\\\").replace('"', '\\"') + '"'


def field(value):
    if value is None:
        return ""
    if isinstance(value, bytes):
        value = "\\x" + value.hex()
    if isinstance(value, list):
        value = "{" + ",".join(map(element, value)) + "}"
    return '"' + str(value).replace('"', '""') + '"'


duckdb.execute("SET autoinstall_known_extensions = false; SET enable_progress_bar = false; SET TimeZone = 'UTC'")
for extension in ("avro", "iceberg"):
    import_extension(extension)
    duckdb.load_extension(extension)

sys.stdout.reconfigure(encoding="utf-8")
for row in duckdb.execute(sys.stdin.read()).fetchall():
    print(",".join(map(field, row)))
