from urllib.request import ProxyHandler, build_opener

import pytest
from kafka import KafkaConsumer, KafkaProducer


@pytest.mark.parametrize("value", [b"first", b"second"])
def test_each_test_has_an_empty_node(stela: dict[str, str], value: bytes) -> None:
    producer = KafkaProducer(bootstrap_servers=stela["kafka"])
    assert producer.send("orders", value).get(timeout=60).offset == 0
    producer.close()
    consumer = KafkaConsumer(
        "orders", bootstrap_servers=stela["kafka"], group_id="app", auto_offset_reset="earliest", consumer_timeout_ms=60_000
    )
    assert next(consumer).value == value
    consumer.close()
    with build_opener(ProxyHandler({})).open(f"http://{stela['http']}/v1/topics/orders") as response:
        assert response.status == 200
