"""Checks how Stela shows each type of each format, with keys and values from Confluent's serializers."""

import base64
import importlib
import json
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

from cluster import Cluster
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext

ID = 2**53 + 1
WHEN = datetime(2024, 2, 29, 12, 30, 1, 123456, UTC)
UUID = "0b7e1c3a-5f0d-4b8e-9c57-2f6d1a9e4c10"

# A serializer, its input, and what Stela must show.
Part = tuple[Any, Any, Any]


def avro_parts(registry: Any) -> tuple[Part, Part]:
    def logical(base: str, name: str, **more: int) -> dict[str, Any]:
        return {"type": base, "logicalType": name, **more}

    customer = {"type": "record", "name": "Customer", "fields": [{"name": "name", "type": "string"}]}
    fields: dict[str, tuple[Any, Any, Any]] = {
        "id": ("long", ID, ID),
        "least": ("long", -(2**63), -(2**63)),
        "customer": (customer, {"name": "Zoë"}, {"name": "Zoë"}),
        "payer": (["null", "Customer"], {"name": "<b>"}, {"name": "<b>"}),
        "note": (["null", "string"], None, None),
        "state": ({"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "PAID", "PAID"),
        "gift": ("boolean", True, True),
        "ratio": ("float", 0.1, 0.1),
        "weights": ({"type": "array", "items": "double"}, [1.5, float("nan")], [1.5, "NaN"]),
        "stock": ({"type": "map", "values": "int"}, {"a": -1}, {"a": -1}),
        "voucher": ({"type": "fixed", "name": "Voucher", "size": 2}, b"\xff\x00", "/wA="),
        "total": (logical("bytes", "decimal", precision=9, scale=2), Decimal("-12.05"), -12.05),
        "day": (logical("int", "date"), WHEN.date(), "2024-02-29"),
        "clock": (logical("long", "time-micros"), WHEN.time(), "12:30:01.123456"),
        "at": (logical("long", "timestamp-millis"), WHEN, "2024-02-29T12:30:01.123Z"),
        "local": (logical("long", "local-timestamp-micros"), WHEN, "2024-02-29T12:30:01.123456"),
        "trace": (logical("string", "uuid"), UUID, UUID),
    }
    types = [{"name": name, "type": field[0]} for name, field in fields.items()]
    schema = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": types})
    given, shown = ({name: field[i] for name, field in fields.items()} for i in (1, 2))
    return (AvroSerializer(registry, '"string"'), "order-1", "order-1"), (AvroSerializer(registry, schema), given, shown)


def protobuf_parts(registry: Any) -> tuple[Part, Part]:
    module = importlib.import_module("order_pb2")
    shown: dict[str, Any] = {
        "id": ID,
        "serial": 2**64 - 1,
        "customer": {"name": "Zoë"},
        "state": "NEW",
        "placed_at": WHEN,
        "stock": {"a": -1, "b": 2},
        "weights": [1.5],
        "total": {"currency_code": "EUR", "units": 12, "nanos": 0},
    }
    order = module.Order(**shown, voucher=b"\xff\x00")
    order.extra.Pack(order.customer)
    extra = {"@type": "type.googleapis.com/shop.Customer", "value": {"name": "Zoë"}}
    shown.update(placed_at="2024-02-29T12:30:01.123456Z", extra=extra, voucher="/wA=")
    key = ProtobufSerializer(module.Keys.Key, registry), module.Keys.Key(region="eu"), {"region": "eu"}
    return key, (ProtobufSerializer(module.Order, registry), order, shown)


def json_parts(registry: Any) -> tuple[Part, Part]:
    key = JSONSerializer('{"title":"Key","type":"integer"}', registry)
    value = JSONSerializer('{"title":"Order","type":"object"}', registry)
    order = {"id": ID, "customer": {"name": "Zoë"}}
    return (key, 7, 7), (value, order, order)


def stored(line: dict[str, str], name: str) -> bytes:
    return base64.b64decode(line[name + "Base64"]) if name + "Base64" in line else line[name].encode()


def check_topic(cluster: Cluster, topic: str, parts: tuple[Part, Part]) -> None:
    data, texts = {}, {}
    for name, (serialize, given, shown) in zip(("key", "value"), parts, strict=True):
        data[name] = serialize(given, SerializationContext(topic, name))
        texts[name] = json.dumps(shown, separators=(",", ":"), ensure_ascii=False)
    cluster.stela("topic", "create", topic, "-p", "1")
    producer = Producer(cluster.kafka_config("python"))
    producer.produce(topic, **data)
    assert producer.flush(30) == 0

    for query in ({"field": f"id={ID}"}, {"field": "customer.name=Zoë"}, {"text": "CUSTOMER"}, {}):
        record = cluster.only_record(1, topic, **query)
        for name in ("key", "value"):
            assert record[name + "Decoded"].get("text") == texts[name], record
            assert stored(record, name) == data[name], record
    assert cluster.get(1, f"/v1/topics/{topic}/records", field=f"id={ID - 1}")["records"] == []
    printed = cluster.stela("consume", topic, "--from-beginning", "--exit", "-f", "%k%v", user="reader")
    assert printed == texts["key"] + texts["value"], printed
    export = cluster.stela("topic", "export", topic).splitlines()
    assert stored(json.loads(export[1]), "value") == data["value"], export


def check_decoding(cluster: Cluster) -> None:
    registry = SchemaRegistryClient(cluster.registry_config("python", 0))
    for name, parts in (("avro", avro_parts), ("protobuf", protobuf_parts), ("json", json_parts)):
        check_topic(cluster, f"python-{name}-types", parts(registry))
        print(f"ok: all types of {name} are read, searched, consumed and exported")
