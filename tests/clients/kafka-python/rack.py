"""Prints the records of partition 0 of TOPIC as a consumer in RACK."""
import os
import sys

from kafka import KafkaConsumer, TopicPartition

consumer = KafkaConsumer(
    bootstrap_servers=os.environ["BROKERS"], client_rack=os.environ["RACK"], auto_offset_reset="earliest"
)
consumer.assign([TopicPartition(os.environ["TOPIC"], 0)])
for message in consumer:
    sys.stdout.write(f"record {message.offset} {message.value.decode()}\n")
    sys.stdout.flush()
