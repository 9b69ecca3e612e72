"""Uses the cluster as a client that is told which release of Kafka it is, and therefore ignores ApiVersions."""

import os

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import AbortTransactionSpec, OffsetSpec

for version in [(2, 8), (3, 9), (4, 0), (4, 1), (4, 2), (4, 3)]:
    settings = {"bootstrap_servers": os.environ["BROKERS"], "api_version": version}
    topic = f"{os.environ['TOPIC']}-{version[0]}-{version[1]}"
    partition = TopicPartition(topic, 0)
    admin = KafkaAdminClient(**settings)
    admin.create_topics({topic: {"num_partitions": 1}})

    producer = KafkaProducer(transactional_id=topic, **settings)
    producer.init_transactions()
    producer.begin_transaction()
    producer.send(topic, b"committed").get(60)
    producer.commit_transaction()
    producer.begin_transaction()
    producer.send(topic, b"hanging").get(60)
    state = admin.describe_producers([partition])[partition].active_producers[0]
    admin.abort_transaction(AbortTransactionSpec(partition, state.producer_id, state.producer_epoch))
    producer.close()

    consumer = KafkaConsumer(
        topic, group_id=topic, auto_offset_reset="earliest", isolation_level="read_committed", consumer_timeout_ms=60_000, **settings
    )
    assert next(consumer).value == b"committed", version
    assert consumer.offsets_for_times({partition: 0})[partition].offset == 0, version
    assert consumer.end_offsets([partition]) == {partition: 4}, version
    consumer.commit()
    consumer.close()
    assert admin.list_partition_offsets({partition: OffsetSpec.LATEST})[partition].offset == 4, version
    admin.close()
