"""Prints the records of partition 0 of TOPIC as a consumer in RACK."""
import asyncio
import os
import sys

from aiokafka import AIOKafkaConsumer, TopicPartition


async def main() -> None:
    async with AIOKafkaConsumer(
        bootstrap_servers=os.environ["BROKERS"], client_rack=os.environ["RACK"], auto_offset_reset="earliest"
    ) as consumer:
        consumer.assign([TopicPartition(os.environ["TOPIC"], 0)])
        async for message in consumer:
            sys.stdout.write(f"record {message.offset} {message.value.decode()}\n")
            sys.stdout.flush()


asyncio.run(main())
