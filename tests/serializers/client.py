"""Writes and reads records with Confluent's serializers for Python. check.py describes the input and output."""

import base64
import importlib
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka import schema_registry
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import SerializationContext

ORDER = {"id": 7, "customer": {"name": "Zoë"}}
Order = importlib.import_module("order_pb2").Order


def schema(file: str, kind: str, reference: str) -> Any:
    return Schema(Path(file).read_text(), kind, [SchemaReference(reference, reference, 1)])


def write(registry: Any) -> None:
    for suffix, config in (("", {}), ("-header", {"schema.id.serializer": schema_registry.header_schema_id_serializer})):
        for name, serialize, order in (
            ("avro", AvroSerializer(registry, schema("order.avsc", "AVRO", "shop.Customer"), conf=dict(config)), ORDER),
            ("json", JSONSerializer(schema("order.json", "JSON", "customer.json"), registry, conf=dict(config)), ORDER),
            ("protobuf", ProtobufSerializer(Order, registry, dict(config)), Order(**ORDER)),
        ):
            context = SerializationContext(f"python-{name}{suffix}", "value", {})
            parts = serialize(order, context), context.headers.get("__value_schema_id", b"")
            print(context.topic, *(base64.b64encode(part).decode() for part in parts), sep=",")


def status_of(call: Callable[[], Any]) -> int:
    try:
        call()
    except SchemaRegistryError as error:
        return int(error.http_status_code)
    return 200


def manage(registry: Any) -> None:
    subject, number, text = "python-managed-value", Schema('"float"'), Schema('"boolean"')
    first = registry.register_schema(subject, number)
    assert registry.get_latest_version(subject).schema_id == first
    assert not registry.test_compatibility(subject, text)
    assert status_of(lambda: registry.register_schema(subject, text)) == 409
    registry.set_compatibility(subject, "NONE")
    assert registry.get_compatibility(subject) == "NONE"
    assert registry.register_schema(subject, text) != first
    assert registry.delete_version(subject, 1) == 1
    assert registry.get_versions(subject) == [2]
    assert registry.delete_subject(subject) == [2]
    assert subject not in registry.get_subjects()
    assert status_of(lambda: registry.register_schema("another-value", text)) == 403
    assert status_of(lambda: registry.set_compatibility(level="NONE")) == 403


def read(registry: Any) -> None:
    deserializers = {
        "avro": AvroDeserializer(registry),
        "json": JSONDeserializer(None, schema_registry_client=registry),
        "protobuf": ProtobufDeserializer(Order, schema_registry_client=registry),
    }
    for line in sys.stdin:
        topic, value, header = line.strip().split(",")
        context = SerializationContext(topic, "value", {"__value_schema_id": base64.b64decode(header)} if header else {})
        order = deserializers[topic.split("-")[1]](base64.b64decode(value), context)
        fields = (order["id"], order["customer"]["name"]) if isinstance(order, dict) else (order.id, order.customer.name)
        print(topic, *fields, sep=",")


def main() -> None:
    login = f"{os.environ['LOGIN']}:{os.environ['PASSWORD']}"
    config = {"url": os.environ["REGISTRY"], "ssl.ca.location": os.environ["CA"], "basic.auth.user.info": login}
    registry = SchemaRegistryClient(config)
    if sys.argv[1] == "write":
        write(registry)
        manage(registry)
    else:
        read(registry)


if __name__ == "__main__":
    main()
