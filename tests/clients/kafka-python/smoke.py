"""The smoke test of kafka-python: a group that commits, leaves and comes back, offsets by time, and the admin calls.

BROKERS and TOPIC are given; one line of JSON with what was found is printed.
"""
import json
import os
import sys
import time

import kafka
from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic

BROKERS = os.environ["BROKERS"].split(",")
TOPIC = os.environ["TOPIC"]
GROUP = TOPIC + "-group"
PER_CODEC = 40
CODECS = [None, "gzip"]  # the others need packages of their own
DEADLINE = 60


def must(ok, what):
    if not ok:
        sys.exit(f"kafka-python {kafka.__version__} smoke: {what}")


def produce(codec, values):
    producer = KafkaProducer(bootstrap_servers=BROKERS, acks="all", compression_type=codec, linger_ms=20)
    sent = [producer.send(TOPIC, key=b"k%d" % i, value=value.encode()) for i, value in enumerate(values)]
    for future in sent:
        future.get(DEADLINE)
    producer.close()


def consume(wanted):
    """Reads in the group until `wanted` records were seen, commits and leaves."""
    consumer = KafkaConsumer(TOPIC, bootstrap_servers=BROKERS, group_id=GROUP, auto_offset_reset="earliest", enable_auto_commit=False)
    seen, end = [], time.monotonic() + DEADLINE
    while len(seen) < wanted and time.monotonic() < end:
        for records in consumer.poll(timeout_ms=200).values():
            seen += [record.value.decode().split(" ")[0] for record in records]
    must(len(seen) == wanted, f"saw {len(seen)} of {wanted} records in {DEADLINE} s")
    consumer.commit()
    consumer.close()
    return seen


def main():
    admin = KafkaAdminClient(bootstrap_servers=BROKERS)
    admin.create_topics([NewTopic(name=TOPIC, num_partitions=3, replication_factor=3)])
    for codec in CODECS:
        produce(codec, [f"{codec or 'none'}-{i} " + "compress me " * 20 for i in range(PER_CODEC)])
    wanted = len(CODECS) * PER_CODEC
    must(len(set(consume(wanted))) == wanted, "the first reading saw a record twice")
    produce(None, [f"later-{i}" for i in range(10)])
    second = consume(10)
    must(all(value.startswith("later-") for value in second), f"after coming back the group read {second}")

    reader = KafkaConsumer(bootstrap_servers=BROKERS, group_id=GROUP)
    partitions = [TopicPartition(TOPIC, p) for p in range(3)]
    must(sum(reader.committed(p) or 0 for p in partitions) == wanted + 10, "the committed offsets do not add up")
    must(sum(reader.end_offsets(partitions).values()) == wanted + 10, "the end offsets do not add up")
    must(set(reader.beginning_offsets(partitions).values()) == {0}, "the beginning offsets are not 0")
    by_time = reader.offsets_for_times({p: 1 for p in partitions})
    must(all(found is None or found.offset == 0 for found in by_time.values()), f"offsets for time 1: {by_time}")
    reader.close()
    admin.delete_topics([TOPIC + "-gone"]) if TOPIC + "-gone" in admin.list_topics() else None
    admin.close()
    print(json.dumps({"client": "kafka-python " + kafka.__version__, "records": wanted + 10}))


main()
