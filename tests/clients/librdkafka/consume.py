"""Prints the values of WANTED committed records of TOPIC as a member of GROUP, and commits."""
import os
import sys

from confluent_kafka import Consumer


def main() -> None:
    consumer = Consumer({
        "bootstrap.servers": os.environ["BROKERS"],
        "group.id": os.environ["GROUP"],
        "auto.offset.reset": "earliest",
    })
    consumer.subscribe([os.environ["TOPIC"]])
    for _ in range(int(os.environ["WANTED"])):
        message = consumer.poll(120)
        if message is None:
            sys.exit("no record has arrived in two minutes")
        if message.error():
            sys.exit(str(message.error()))
        sys.stdout.write(f"{(message.value() or b'').decode()}\n")
    consumer.close()


main()
