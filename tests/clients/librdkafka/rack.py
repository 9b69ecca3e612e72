"""Prints the records of partition 0 of TOPIC as a consumer in RACK."""
import os
import sys

from confluent_kafka import Consumer, TopicPartition


def main() -> None:
    topic = os.environ["TOPIC"]
    consumer = Consumer({
        "bootstrap.servers": os.environ["BROKERS"],
        "client.rack": os.environ["RACK"],
        "group.id": topic,
        "enable.auto.commit": False,
        "auto.offset.reset": "earliest",
    })
    consumer.assign([TopicPartition(topic, 0, 0)])
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            sys.exit(str(message.error()))
        sys.stdout.write(f"record {message.offset()} {(message.value() or b'').decode()}\n")
        sys.stdout.flush()


main()
