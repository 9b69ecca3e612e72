"""A share consumer that cannot handle the job named BAD, and prints the jobs that it has accepted.

BROKERS and TOPIC are given. With the argument "release", it releases each batch that has the bad job.
With "crash", it exits there without closing. Otherwise it runs until it gets no job for IDLE seconds.
"""
import os
import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

TOPIC = os.environ["TOPIC"]
IDLE = float(os.environ["IDLE"])
CRASHED = 3


def main() -> None:
    config = {"bootstrap.servers": os.environ["BROKERS"], "group.id": TOPIC, "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(config) as consumer:
        consumer.subscribe([TOPIC])
        last = time.monotonic()
        while time.monotonic() < last + IDLE:
            batch = list(consumer.poll(0.2))
            if not batch:
                continue
            jobs = [(message.value() or b"").decode() for message in batch]
            failed = os.environ["BAD"] in jobs
            if failed and sys.argv[1] == "crash":
                os._exit(CRASHED)
            for message in batch:
                consumer.acknowledge(message, AcknowledgeType.RELEASE if failed else AcknowledgeType.ACCEPT)
            consumer.commit_sync(IDLE)
            if not failed:
                print(*jobs, flush=True)
            last = time.monotonic()


main()
