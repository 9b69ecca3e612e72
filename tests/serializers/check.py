"""Checks a node and `stela consume` against a running schema registry and Confluent's serializers.

The check registers schemas and leaves them there, so use a registry that serves only tests. With --record,
the registry's responses and the records become the fixtures of the Go tests. It needs Python 3.11.

SCHEMA_REGISTRY is the URL. SCHEMA_REGISTRY_LOGIN (USER:PASSWORD) and SCHEMA_REGISTRY_CA (a file) are optional.
"""

import base64
import importlib
import json
import os
import socket
import ssl
import subprocess
import sys
import sysconfig
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext

HERE = Path(__file__).resolve().parent
STELA = str(HERE.parents[1] / "bin/stela")
FIXTURES = HERE.parents[1] / "internal/testkit/testregistry/testdata/karapace.json"
URL = os.environ["SCHEMA_REGISTRY"].rstrip("/")
LOGIN = os.environ.get("SCHEMA_REGISTRY_LOGIN", "")
CA = os.environ.get("SCHEMA_REGISTRY_CA", "")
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


def protobuf_parts(registry: Any, work: Path) -> tuple[Part, Part]:
    paths = [f"-I{HERE}", f"-I{sysconfig.get_path('purelib')}", f"--python_out={work}"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *paths, "customer.proto", "order.proto"], check=True)
    sys.path.append(str(work))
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


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def eventually(call: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + 90
    while True:
        try:
            return call()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


class Setup:
    """A node that uses the registry, and exits when the stack is closed."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack, self.work = stack, Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.broker, self.http = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.flags, self.client_config = ["--schema-registry", URL], {"url": URL}
        if CA:
            self.flags += ["--schema-registry-ca-file", str(Path(CA).resolve())]
            self.client_config["ssl.ca.location"] = CA
        if LOGIN:
            user, _, password = LOGIN.partition(":")
            self.flags += ["--schema-registry-user", user, "--schema-registry-password-file", self.write("password", password)]
            self.client_config["basic.auth.user.info"] = LOGIN
        try:
            self.registry("/subjects")
        except (OSError, ValueError) as error:
            sys.exit(f"cannot list the registry's subjects: {error}; check SCHEMA_REGISTRY and its _LOGIN and _CA")
        self.start([STELA, "serve", "--kafka", self.broker, "--http", self.http, "--log-level=error", *self.flags], self.work)
        eventually(lambda: self.node("/v1/groups"))

    def write(self, name: str, text: str) -> str:
        (self.work / name).touch(0o600)
        (self.work / name).write_text(text)
        return str(self.work / name)

    def start(self, command: list[str], directory: Path) -> None:
        process = self.stack.enter_context(subprocess.Popen(command, cwd=directory))
        self.stack.callback(process.kill)

    def stela(self, *arguments: str) -> "subprocess.CompletedProcess[bytes]":
        command = [STELA, *arguments, "-b", self.broker, "--http", self.http]
        result = subprocess.run(command, capture_output=True, timeout=60, check=False)
        assert result.returncode == 0, result
        return result

    def node(self, path: str, **query: str) -> Any:
        with urllib.request.urlopen(f"http://{self.http}{path}?{urllib.parse.urlencode(query)}", timeout=30) as response:
            return json.load(response)

    def registry(self, path: str) -> Any:
        request = urllib.request.Request(URL + path)
        if LOGIN:
            request.add_unredirected_header("Authorization", "Basic " + base64.b64encode(LOGIN.encode()).decode())
        with urllib.request.urlopen(request, timeout=30, context=ssl.create_default_context(cafile=CA or None)) as response:
            return json.load(response)


def produce(setup: Setup) -> list[dict[str, str]]:
    registry = SchemaRegistryClient(setup.client_config)
    producer = Producer({"bootstrap.servers": setup.broker})
    topics = {"avro": avro_parts(registry), "protobuf": protobuf_parts(registry, setup.work), "json": json_parts(registry)}
    records = []
    for topic, parts in topics.items():
        record, data = {"topic": topic}, {}
        for name, (serialize, given, shown) in zip(("key", "value"), parts, strict=True):
            data[name] = serialize(given, SerializationContext(topic, name))
            record[name] = base64.b64encode(data[name]).decode()
            record[name + "JSON"] = json.dumps(shown, separators=(",", ":"), ensure_ascii=False)
        producer.produce(topic, **data)
        records.append(record)
    assert producer.flush(30) == 0
    return records


def save_fixtures(setup: Setup, records: list[dict[str, str]]) -> None:
    responses = {}

    def save(path: str) -> None:
        responses[path] = setup.registry(urllib.parse.quote(path))
        for reference in responses[path].get("references", []):
            subject = urllib.parse.quote(reference["subject"], safe="")
            target = f"/subjects/{subject}/versions/{reference['version']}"
            responses[target] = setup.registry(target)

    for data in (base64.b64decode(record[name]) for record in records for name in ("key", "value")):
        path = f"/schemas/ids/{int.from_bytes(data[1:5], 'big')}"
        save(path)
        responses[path + "/versions"] = setup.registry(path + "/versions")
    FIXTURES.write_text(json.dumps({"responses": responses, "records": records}, indent=1) + "\n")


def stored(line: dict[str, str], name: str) -> str:
    return line.get(name + "Base64") or base64.b64encode(line[name].encode()).decode()


def check_node(setup: Setup, record: dict[str, str]) -> None:
    path = f"/v1/topics/{record['topic']}/records"
    for query in ({"field": f"id={ID}"}, {"field": "customer.name=Zoë"}, {"text": "CUSTOMER"}, {}):
        page = setup.node(path, **query)
        assert len(page["records"]) == 1, page
        for name in ("key", "value"):
            assert page["records"][0][name + "Decoded"].get("text") == record[name + "JSON"], page
            assert stored(page["records"][0], name) == record[name], page
    assert setup.node(path, field=f"id={ID - 1}")["records"] == []


def check_consume(setup: Setup, record: dict[str, str]) -> None:
    result = setup.stela("consume", record["topic"], "--from-beginning", "--exit", "-f", "%k%v", *setup.flags)
    assert result.stdout.decode() == record["keyJSON"] + record["valueJSON"], result


def main() -> None:
    with ExitStack() as stack:
        setup = Setup(stack)
        records = produce(setup)
        if "--record" in sys.argv:
            save_fixtures(setup, records)
        for record in records:
            check_node(setup, record)
            check_consume(setup, record)
            export = setup.stela("topic", "export", record["topic"]).stdout.splitlines()
            assert stored(json.loads(export[1]), "value") == record["value"], export
            print(f"ok: {record['topic']} is read, searched, consumed and exported")


if __name__ == "__main__":
    main()
