"""Checks the registry of three secured nodes with third-party clients. Arguments select the clients.

Each client writes an order in each format that it supports, as a user with the ACLs that the manual gives it. The
records go through Kafka. Every client then reads the records of all clients through another node, as a user who may
only read. So do the nodes and `stela consume`.

A client is a program whose last argument is `write` or `read`. It runs in the directory schemas, with the variables
REGISTRY, LOGIN, PASSWORD, CA and DESCRIPTORS, which is order.proto as a set of descriptors.

- `write` prints a line `TOPIC,VALUE,HEADER` for each record, with the last two in base64. The topic is CLIENT-FORMAT, or
  CLIENT-FORMAT-header if a header names the schema. It also tries its calls for compatibility and deletion.
- `read` takes such lines, and prints `TOPIC,ID,NAME OF THE CUSTOMER` for each.
"""

import base64
import json
import os
import sys
import sysconfig
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from cluster import PASSWORD, Cluster, run
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from decoding import check_decoding

HERE = Path(__file__).resolve().parent
PROGRAMS = HERE.parents[1] / "bin"
SCHEMAS = HERE / "schemas"
INSTALLED = Path(os.environ.get("STELA_CLIENTS", Path.home() / ".cache/stela-clients"))
HEADER = "__value_schema_id"
FORMATS = {"avro", "json", "protobuf"}
WITH_HEADERS = FORMATS | {name + "-header" for name in FORMATS}
# The subjects to which the schemas of orders refer. Serializers register the import of order.proto themselves.
REFERENCES = {"shop.Customer": "customer.avsc", "customer.json": "customer.json"}


@dataclass
class Client:
    name: str
    command: list[str | Path]
    formats: set[str]

    def run(self, cluster: Cluster, action: str, node: int, user: str, stdin: str = "") -> list[str]:
        variables = {"REGISTRY": cluster.registry(node), "LOGIN": user, "PASSWORD": PASSWORD, "CA": cluster.ca}
        variables |= {"DESCRIPTORS": str(cluster.work / "descriptors"), "PYTHONPATH": str(cluster.work)}
        return run(*self.command, action, stdin=stdin, cwd=SCHEMAS, env={**os.environ, **variables}).splitlines()

    def reads(self, topic: str) -> bool:
        writer, _, kind = topic.partition("-")
        if self.name == "kafkajs" and topic in ("go-json", "javascript-json"):
            return False  # Their schemas are of draft 2020-12, which its default validator does not know.
        # The client for KafkaJS leaves out the message indexes, so its Protobuf records are not in Confluent's format.
        return kind in self.formats and (kind != "protobuf" or (writer == "kafkajs") == (self.name == "kafkajs"))


CLIENTS = [
    Client("python", [sys.executable, "-B", HERE / "client.py"], WITH_HEADERS),
    Client("go", [PROGRAMS / "serializers", "go"], WITH_HEADERS),
    Client("franz", [PROGRAMS / "serializers", "franz"], FORMATS),
    Client("javascript", ["node", HERE / "javascript/confluent.js"], WITH_HEADERS),
    Client("kafkajs", ["node", HERE / "javascript/kafkajs.js"], FORMATS),
    Client("java", ["java", "-cp", f"{INSTALLED}/flink/lib/*:{PROGRAMS}/flink", "Flink"], {"avro"}),
]


def prepare(cluster: Cluster) -> None:
    includes = [f"-I{SCHEMAS}", f"-I{sysconfig.get_path('purelib')}", "--include_imports"]
    outputs = [f"--python_out={cluster.work}", f"--descriptor_set_out={cluster.work}/descriptors"]
    run(sys.executable, "-m", "grpc_tools.protoc", *includes, *outputs, "shop/customer.proto", "order.proto")
    sys.path.append(str(cluster.work))
    for subject, file in REFERENCES.items():
        cluster.stela("schema", "register", subject, SCHEMAS / file)
    references = ",".join(REFERENCES)
    for name in (client.name for client in CLIENTS):
        producing = [f"write --topic {name}-*,shop/*", f"read --topic {references}"]
        cluster.add_user(name, *producing, f"delete alter-configs --topic {name}-managed")
    topics = ",".join(f"{client.name}-*" for client in CLIENTS)
    cluster.add_user("reader", f"read --topic {topics},{references},shop/* --group reader")


def produce(cluster: Cluster, user: str, lines: list[str]) -> list[str]:
    """Writes the records, and returns their topics."""
    records = [line.split(",") for line in lines]
    topics = [topic for topic, _, _ in records]
    cluster.stela("topic", "create", *topics, "-p", "1")
    producer = Producer(cluster.kafka_config(user))
    for topic, value, header in records:
        producer.produce(topic, base64.b64decode(value), headers={HEADER: base64.b64decode(header)} if header else {})
    assert producer.flush(30) == 0
    return topics


def consume(cluster: Cluster, topics: list[str]) -> dict[str, str]:
    """Returns the line for the record of each topic."""
    consumer = Consumer({**cluster.kafka_config("reader"), "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in topics])
    lines = {}
    for record in consumer.consume(len(topics), 60):
        assert record.error() is None, record.error()
        parts = record.value(), dict(record.headers() or []).get(HEADER, b"")
        lines[record.topic()] = ",".join([record.topic(), *(base64.b64encode(part).decode() for part in parts)])
    consumer.close()
    assert sorted(lines) == sorted(topics), lines
    return lines


def check_stela(cluster: Cluster, topic: str) -> None:
    record = cluster.only_record(1, topic)
    printed = cluster.stela("consume", topic, "--from-beginning", "--exit", "-f", "%v", user="reader")
    assert record.get("valueDecoded", {}).get("text") == printed, (topic, record, printed)
    order = json.loads(printed)
    assert (order["id"], order["customer"]) == (7, {"name": "Zoë"}), (topic, order)
    assert cluster.only_record(2, topic, field="customer.name=Zoë")["offset"] == 0, topic


def main() -> None:
    # The other clients refer to the import that Python registers.
    clients = [client for client in CLIENTS if client.name in ("python", *sys.argv[1:]) or not sys.argv[1:]]
    with ExitStack() as stack:
        cluster = Cluster(stack)
        prepare(cluster)
        topics = []
        for client in clients:
            written = produce(cluster, client.name, client.run(cluster, "write", 0, client.name))
            assert set(written) == {f"{client.name}-{kind}" for kind in client.formats}, written
            print(f"ok: {client.name} writes {', '.join(sorted(client.formats))}")
            topics += written
        lines = consume(cluster, topics)
        for i, client in enumerate(clients):
            wanted = [topic for topic in topics if client.reads(topic)]
            read = client.run(cluster, "read", 1 + i % 2, "reader", "".join(lines[topic] + "\n" for topic in wanted))
            assert read == [f"{topic},7,Zoë" for topic in wanted], read
            print(f"ok: {client.name} reads {len(wanted)} topics through another node")
        # Some clients send it as a descriptor, and others as text.
        assert cluster.get(2, "/schema-registry/subjects/shop%2Fcustomer.proto/versions") == [1]
        decodable = [topic for topic in topics if CLIENTS[0].reads(topic)]
        for topic in decodable:
            check_stela(cluster, topic)
        print(f"ok: the nodes and stela consume decode {len(decodable)} topics")
        check_decoding(cluster)


if __name__ == "__main__":
    main()
