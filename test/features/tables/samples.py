"""Values from Confluent's serializers, and the columns that they must become.

Each function yields batches of pairs (value, columns). The command runs after each batch, so schemas change between runs
and within a run. Columns that are null are left out, and JSON text is compared after parsing.
"""
import importlib
import json
import math
import os
import sys
from datetime import date, datetime, time, timezone
from decimal import Decimal
from pathlib import Path
from subprocess import check_call
from uuid import UUID

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

REGISTRY = SchemaRegistryClient({"url": os.environ["REGISTRY"]})
MOMENT = datetime(2024, 2, 29, 23, 59, 58, 123456, timezone.utc)


class JSONText:
    def __init__(self, value):
        self.value = value

    def __eq__(self, text):
        return isinstance(text, str) and json.loads(text) == self.value

    def __repr__(self):
        return repr(json.dumps(self.value, separators=(",", ":")))


def encoder(topic, serializer):
    REGISTRY.set_compatibility(f"{topic}-value", "NONE")
    return lambda value: serializer(value, SerializationContext(topic, MessageField.VALUE))


def texts(*values):
    return [(value.encode(), {"_text": value}) for value in values]


def plain(_topic):
    yield texts("", "naïve 🧊", '{"a":1}', "\U0010ffff" * 100_000)
    yield [(b"\xff\x00", {"_bytes": b"\xff\x00"}), (None, {"_tombstone": True})]
    yield texts(*(f"{n:0200}" for n in range(12_000)))  # These fill several pages.


def avro(topic):
    def record(name, /, **fields):
        return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}

    def logical(base, name, **more):
        return {"type": base, "logicalType": name, **more}

    def array(items):
        return {"type": "array", "items": items}

    def version(**fields):
        return encoder(topic, AvroSerializer(REGISTRY, json.dumps(record("Order", **fields))))

    # Each field has its type, and its value in two records.
    fields = {
        "count": ("int", 2**31 - 1, -2**31),
        "total": ("long", 2**63 - 1, -2**63),
        "ratio": ("float", 0.25, -1.5),
        "weight": ("double", 0.1, -math.inf),
        "paid": ("boolean", True, False),
        "note": (["null", "string"], "größer", None),
        "blob": ("bytes", b"\x00\xff", b""),
        "hash": ({"type": "fixed", "name": "Hash", "size": 2}, b"ab", b"\xff\xff"),
        "state": ({"type": "enum", "name": "State", "symbols": ["NEW", "DONE"]}, "DONE", "NEW"),
        "small": (logical("bytes", "decimal", precision=9, scale=2), Decimal("9999999.99"), Decimal("-0.01")),
        "medium": (logical("bytes", "decimal", precision=18, scale=4), Decimal("12345678901234.5678"), Decimal("-1.2800")),
        "large": (logical("bytes", "decimal", precision=38, scale=1), Decimal("9" * 37 + ".9"), Decimal("-12.9")),
        "day": (logical("int", "date"), MOMENT.date(), date(1969, 12, 31)),
        "clock": (logical("long", "time-micros"), MOMENT.time(), time(0)),
        "at": (logical("long", "timestamp-micros"), MOMENT, MOMENT.replace(year=1960)),
        "at_ms": (logical("long", "timestamp-millis"), MOMENT.replace(microsecond=1000), datetime(1970, 1, 1, tzinfo=timezone.utc)),
        "local": (logical("long", "local-timestamp-micros"), MOMENT.replace(tzinfo=None), datetime(1970, 1, 1)),
        "id": (logical("string", "uuid"), str(UUID(int=2**127 + 5)), str(UUID(int=1))),
        "buyer": (["null", record("Buyer", name="string", home=["null", record("Home", zip="int")])], {"name": "Ann", "home": {"zip": 7}}, None),
        "lines": (array(record("Line", n="int", tags=array(["null", "string"]))), [{"n": 1, "tags": ["a", None]}, {"n": 2, "tags": []}], []),
        "grid": ({"type": "map", "values": array(array("long"))}, {"a": [[1, 2], [], [3]], "": []}, {}),
    }
    encode = version(**{name: field[0] for name, field in fields.items()})
    values = [{name: field[i] for name, field in fields.items()} for i in (1, 2)]
    first = [(encode(value), value) for value in values]
    yield first

    wider = version(count="long", ratio="double", lines=array(record("Line", n="long", sku="string")), buyer=record("Buyer", age="int"))
    value = {"count": 2**40, "ratio": 0.1, "lines": [{"n": 2**41, "sku": "x"}], "buyer": {"age": 30}}
    other = version(total="string", tree=record("Tree", children=array("Tree")))
    tree = {"children": [{"children": []}]}
    columns = {"total_2": "many", "tree": {"children": [JSONText({"children": []})]}}
    yield first + [(wider(value), value), (other({"total": "many", "tree": tree}), columns)] + first


def protobuf(topic):
    def version(name, body):
        Path(f"{name}.proto").write_text(f'syntax = "proto3"; package {name}; import "google/protobuf/timestamp.proto"; message Order {{{body}}}')
        check_call([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", f"{name}.proto"])
        message = importlib.import_module(f"{name}_pb2").Order
        encode = encoder(topic, ProtobufSerializer(message, REGISTRY))
        return lambda value: encode(message(**value))

    sys.path.append(os.getcwd())
    encode = version("order1", """
        enum State { NEW = 0; DONE = 1; }
        message Line { sint32 n = 1; repeated string tags = 2; }
        int32 count = 1; uint64 huge = 2; fixed32 size = 3; float ratio = 4; bool paid = 5; bytes blob = 6; State state = 7;
        repeated Line lines = 8; map<int32, Line> by_id = 9; repeated double weights = 10; optional string note = 11;
        google.protobuf.Timestamp at = 12; oneof payment { string card = 13; int64 account = 14; }""")
    full = {
        "count": -1, "huge": 2**64 - 1, "size": 2**32 - 1, "ratio": 0.5, "paid": True, "blob": b"\xff", "state": "DONE",
        "lines": [{"n": -3, "tags": ["a", ""]}, {"n": 0, "tags": []}], "by_id": {-7: {"n": 1, "tags": ["b"]}}, "weights": [0.1, 1e300],
        "note": "", "at": MOMENT, "account": 0,
    }
    defaults = {"count": 0, "huge": 0, "size": 0, "ratio": 0, "paid": False, "blob": b"", "state": "NEW", "lines": [], "by_id": {}, "weights": []}
    first = [(encode(full), full), (encode({}), defaults)]
    yield first

    wider = version("order2", """
        message Line { sint64 n = 1; string sku = 3; }
        int64 count = 1; map<int32, Line> by_id = 9; google.protobuf.Timestamp at = 12; Line best = 15;""")
    value = {"count": 2**40, "by_id": {1: {"n": -2**40, "sku": "x"}}, "best": {"n": 1, "sku": "y"}}
    yield first + [(wider(value), value)] + first


def well_known(topic):
    """A nested message, whose frame has message indexes, with Protobuf's own types and an imported one."""
    imports = "".join(f'import "google/protobuf/{name}.proto";' for name in ("duration", "struct", "timestamp", "wrappers"))
    Path("place.proto").write_text('syntax = "proto3"; message Place { string city = 1; }')
    Path("known.proto").write_text('syntax = "proto3"; import "place.proto";' + imports + """
        message First {}
        message Second {
            message Event {
                google.protobuf.Struct details = 1; google.protobuf.UInt64Value views = 2; google.protobuf.StringValue label = 3;
                google.protobuf.Timestamp at = 4; google.protobuf.Duration took = 5; Place place = 6; Event cause = 7;
            }
        }""")
    check_call([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", "place.proto", "known.proto"])
    sys.path.append(os.getcwd())
    event = importlib.import_module("known_pb2").Second.Event
    encode = encoder(topic, ProtobufSerializer(event, REGISTRY))
    details = {"a": [1.5, None, "x", {"b": True}], "c": {}}
    same = {"took": {"seconds": -1, "nanos": -5}, "place": {"city": "Oslo"}}
    at = {"seconds": int(MOMENT.timestamp()), "nanos": 123456789}
    yield [
        (encode(event(details=details, views={"value": 2**63}, **same)), {"details": JSONText(details), "views": 2**63, **same}),
        (encode(event(label={}, cause={"label": {"value": "x"}})), {"label": "", "cause": JSONText({"label": "x"})}),
        (encode(event(at=at)), {"at": MOMENT, "_extra": JSONText({"at": at})}),
    ]


def wider_decimals(topic):
    """Each precision has another physical type in Parquet."""
    for precision in 5, 15, 30:
        schema = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": 2}
        encode = encoder(topic, AvroSerializer(REGISTRY, json.dumps({"type": "record", "name": "R", "fields": [{"name": "total", "type": schema}]})))
        value = {"total": Decimal("-" + "9" * (precision - 2) + ".01")}
        yield [(encode(value), value)]


def json_schema(topic):
    def having(**properties):
        return {"type": "object", "properties": {name: t if isinstance(t, dict) else {"type": t} for name, t in properties.items()}}

    def version(**properties):
        return encoder(topic, JSONSerializer(json.dumps({"title": "Order", **having(**properties)}), REGISTRY))

    encode = version(
        count="integer", weight="number", paid="boolean", note=["string", "null"], either=["string", "integer"],
        at={"type": "string", "format": "date-time"}, lines={"type": "array", "items": having(n="integer")},
        labels={"type": "object", "additionalProperties": {"type": "string"}}, buyer=having(home=having(zip="string")),
        **{"unit price €": "number", "1st": "string"})
    value = {
        "count": 2**53 + 1, "weight": 0.1, "paid": False, "note": 'a "🧊"\n', "lines": [{"n": 1}, {}], "labels": {"k": "v"},
        "buyer": {"home": {"zip": "01"}}, "unit price €": 2.5, "1st": "x",
    }
    first = [
        (encode(value), value),
        (encode({"note": None, "at": MOMENT.isoformat(), "either": 5}), {"at": MOMENT, "either": JSONText(5)}),
        (encode({"undeclared": [1]}), {"_extra": JSONText({"undeclared": [1]})}),
    ]
    yield first

    other = version(count="string", buyer=having(home=having(city="string")))
    buyer = {"home": {"city": "Oslo"}}
    yield first + [(other({"count": "few", "buyer": buyer}), {"count_2": "few", "buyer": buyer})] + first
