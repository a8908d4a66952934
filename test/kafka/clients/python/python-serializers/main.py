"""The cases of the schema registry in test/kafka/clients/README.md, with the serializers of confluent-kafka."""
import json
import traceback
import urllib.request
from os import environ as env

import confluent_kafka as kafka
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.type import money_pb2

PREFIX = env["PREFIX"]
KAFKA = {"bootstrap.servers": env["BOOTSTRAP"], "security.protocol": "SASL_SSL", "ssl.ca.location": env["SSL_CA"],
         "sasl.mechanism": env["SASL_MECHANISM"], "sasl.username": env["SASL_USERNAME"], "sasl.password": env["SASL_PASSWORD"]}


def client(password=env["SASL_PASSWORD"]):
    """Returns a client with an empty cache."""
    return SchemaRegistryClient({"url": env["REGISTRY"], "ssl.ca.location": env["SSL_CA"], "basic.auth.user.info": f"{env['SASL_USERNAME']}:{password}"})


def exchange(name, value, serializer, deserializer):
    """Writes a value in each way that a producer can find its schema, and reads it back."""
    topic = f"{PREFIX}.{name}"
    ways = [{}, {}, {"normalize.schemas": True}, {"auto.register.schemas": False},
            {"auto.register.schemas": False, "use.latest.version": True}, {"schema.id.serializer": header_schema_id_serializer}]
    producer = kafka.Producer(KAFKA | {"enable.idempotence": True})
    for i, conf in enumerate(ways):
        context = SerializationContext(topic, MessageField.VALUE, [])
        producer.produce(topic, serializer(conf)(value, context), partition=0, headers=context.headers)
        if i == 0:
            urllib.request.urlopen(env["CONTROL"] + "/kill?topic=_schemas&partition=0", b"").close()
    assert producer.flush(90) == 0, "not all records are written"
    consumer = kafka.Consumer(KAFKA | {"group.id": PREFIX, "enable.auto.commit": False})
    consumer.assign([kafka.TopicPartition(topic, 0, 0)])
    got = [deserializer(m.value(), SerializationContext(topic, MessageField.VALUE, m.headers())) for m in consumer.consume(len(ways), 90)]
    consumer.close()
    assert got == [value] * len(ways), got
    assert client().get_versions(topic + "-value") == [1], "one schema has several versions"


def avro():
    text = json.dumps({"type": "record", "name": "shop.Order", "fields": [{"name": "n", "type": {"type": "long"}}]}, indent=2)
    # The client refuses values of less than 6 bytes, also if the frame is in a header.
    exchange("avro", {"n": 1 << 50}, lambda conf: AvroSerializer(client(), text, conf=conf), AvroDeserializer(client()))


def json_schema():
    text = json.dumps({"title": "Order", "type": "object", "properties": {"n": {"type": "integer"}}}, indent=2)
    exchange("json", {"n": 7}, lambda conf: JSONSerializer(text, client(), conf=conf), JSONDeserializer(None, schema_registry_client=client()))


def protobuf():
    def file(name, imported, message, of):
        field = {"name": "part", "number": 1, "label": "LABEL_OPTIONAL", "type": "TYPE_MESSAGE", "type_name": of}
        proto = FileDescriptorProto(name=f"{PREFIX}/{name}", package="shop", syntax="proto3", dependency=[imported.name],
                                    message_type=[{"name": "Un" + message}, {"name": message, "field": [field, {"name": "gift_note", "number": 9, "type": "TYPE_STRING", "label": "LABEL_OPTIONAL"}]}])
        return descriptor_pool.Default().AddSerializedFile(proto.SerializeToString())

    item = file("item.proto", money_pb2.DESCRIPTOR, "Item", ".google.type.Money")
    order = message_factory.GetMessageClass(file("order.proto", item, "Order", ".shop.Item").message_types_by_name["Order"])
    exchange("protobuf", order(part={"part": {"units": 7}}), lambda conf: ProtobufSerializer(order, client(), conf), ProtobufDeserializer(order, {}, client()))


def refusals():
    for status, by, topic in (409, client(), PREFIX + ".avro"), (403, client(), "foreign"), (401, client("wrong"), PREFIX):
        try:
            by.register_schema(topic + "-value", Schema('"int"', "AVRO"))
            raise AssertionError(f"no error {status}")
        except SchemaRegistryError as e:
            assert e.http_status_code == status, e


for case in avro, json_schema, protobuf, refusals:
    line = {"client": "confluent-kafka-python serializers", "version": kafka.__version__, "case": case.__name__.replace("_", "-"), "result": "ok"}
    try:
        case()
    except Exception as e:
        traceback.print_exc()
        line |= {"result": "failed", "detail": repr(e)}
    print(json.dumps(line), flush=True)
