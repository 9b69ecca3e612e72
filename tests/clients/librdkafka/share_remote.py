"""A share consumer that a test controls line by line.

BROKERS and TOPIC are given, and the argument is the acknowledgement mode.
It responds to each command with one line. "poll" lists the jobs with their delivery counts, "ACCEPT 3"
acknowledges job 3, and "commit" lists the errors. The end of the input closes the consumer.
"""
import os
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

TOPIC = os.environ["TOPIC"]


def main() -> None:
    config = {
        "bootstrap.servers": os.environ["BROKERS"],
        "group.id": TOPIC,
        "share.acknowledgement.mode": sys.argv[1],
        "log_level": "3",
    }
    with ShareConsumer(config) as consumer:
        consumer.subscribe([TOPIC])
        held = {}
        for line in sys.stdin:
            command, _, job = line.strip().partition(" ")
            if command == "poll":
                held = {(message.value() or b"").decode(): message for message in consumer.poll(0.2)}
                print(*(f"{name}:{message.delivery_count()}" for name, message in held.items()), flush=True)
            elif command == "commit":
                print(*filter(None, consumer.commit_sync(60).values()), flush=True)
            else:
                consumer.acknowledge(held[job], AcknowledgeType[command])
                print(flush=True)


main()
