"""Tests librdkafka's share consumer with explicit and implicit acknowledgement.

BROKERS and TOPIC are given. Each record's value says what the consumer does with it.
"""
import os
import sys
import time

from confluent_kafka import (
    AcknowledgeType,
    Message,
    Producer,
    ShareConsumer,
    libversion,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

BROKERS = os.environ["BROKERS"]
TOPIC = os.environ["TOPIC"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
DEADLINE = 120
DELIVERY_LIMIT = 3
# These are the delivery counts with which each kind of record must arrive.
EXPECTED = {"accept": [1], "reject": [1], "release-once": [1, 2], "release-always": [1, 2, 3]}

Deliveries = dict[str, list[int]]


def must(ok: bool, what: str) -> None:
    if not ok:
        sys.exit(f"librdkafka share: {what}")


def create() -> None:
    admin = AdminClient({"bootstrap.servers": BROKERS})
    admin.create_topics([NewTopic(TOPIC, num_partitions=3, replication_factor=-1)])[TOPIC].result(DEADLINE)
    configs = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": str(DELIVERY_LIMIT)}
    entries = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in configs.items()]
    group = ConfigResource(ResourceType.GROUP, TOPIC, incremental_configs=entries)
    admin.incremental_alter_configs([group])[group].result(DEADLINE)


def produce(kinds: list[str]) -> list[str]:
    """Sends each kind of record with every codec to every partition, and returns the records' names."""
    names = []
    for codec in CODECS:
        producer = Producer({"bootstrap.servers": BROKERS, "compression.type": codec, "enable.idempotence": True})
        for partition in range(3):
            for kind in kinds:
                names.append(f"{kind}/{codec}/{partition}")
                producer.produce(TOPIC, value=names[-1] + " compress me" * 20, partition=partition)
        must(producer.flush(DEADLINE) == 0, f"records with {codec} were not sent")
    return names


def decide(name: str, count: int) -> AcknowledgeType:
    kind = name.split("/")[0]
    if kind == "reject":
        return AcknowledgeType.REJECT
    if kind == "release-always" or (kind == "release-once" and count == 1):
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


def name_of(message: Message) -> str:
    must(message.error() is None, f"poll: {message.error()}")
    return (message.value() or b"").decode().split(" ")[0]


def consume(mode: str, expected: Deliveries) -> None:
    """Reads until the expected number of deliveries has arrived, and compares them."""
    seen: Deliveries = {}
    left, end = sum(map(len, expected.values())), time.monotonic() + DEADLINE
    with ShareConsumer({"bootstrap.servers": BROKERS, "group.id": TOPIC, "share.acknowledgement.mode": mode}) as consumer:
        consumer.subscribe([TOPIC])
        while left > 0 and time.monotonic() < end:
            for message in consumer.poll(0.5):
                name, count = name_of(message), message.delivery_count() or 0
                seen.setdefault(name, []).append(count)
                left -= 1
                if mode == "explicit":
                    consumer.acknowledge(message, decide(name, count))
            results = consumer.commit_sync(DEADLINE)
            must(not any(results.values()), f"commit: {results}")
        must(len(consumer.poll(1)) == 0, f"with {mode} acknowledgement, a settled record came again")
    must(seen == expected, f"with {mode} acknowledgement, the deliveries were {seen}")


def main() -> None:
    create()
    consume("explicit", {name: EXPECTED[name.split("/")[0]] for name in produce(list(EXPECTED))})
    consume("implicit", {name: [1] for name in produce(["later"])})
    print(f"share groups work with librdkafka {libversion()[0]}")


main()
