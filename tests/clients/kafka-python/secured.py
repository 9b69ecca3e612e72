"""Writes and reads a record with each login, and is refused a topic. See secured_test.go for the environment."""
import os
import sys
import time

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import TopicAuthorizationFailedError
from kafka.net.sasl.oauth import AbstractTokenProvider

TOPIC = os.environ["TOPIC"]
DEADLINE = 60


class Token(AbstractTokenProvider):
    def token(self):
        return os.environ["TOKEN"]


USER = {"security_protocol": "SASL_SSL", "sasl_plain_username": "alice", "sasl_plain_password": os.environ["PASSWORD"]}
CERTIFICATE = os.environ["CERTIFICATE"]
LOGINS = {
    "PLAIN": {**USER, "sasl_mechanism": "PLAIN"},
    "SCRAM-SHA-512": {**USER, "sasl_mechanism": "SCRAM-SHA-512"},
    "certificate": {"security_protocol": "SSL", "ssl_certfile": CERTIFICATE, "ssl_keyfile": CERTIFICATE},
    "OAUTHBEARER": {"security_protocol": "SASL_SSL", "sasl_mechanism": "OAUTHBEARER", "sasl_oauth_token_provider": Token()},
}

for name, login in LOGINS.items():
    config = {"bootstrap_servers": os.environ["BROKERS"].split(","), "ssl_cafile": os.environ["CA"], **login}
    producer = KafkaProducer(**config)
    producer.send(TOPIC, value=name.encode()).get(DEADLINE)
    try:
        producer.send(os.environ["FORBIDDEN"], value=b"x").get(DEADLINE)
        sys.exit(f"{name}: wrote to a forbidden topic")
    except TopicAuthorizationFailedError:
        pass
    producer.close()

    consumer = KafkaConsumer(TOPIC, group_id=f"{TOPIC}-{name}", auto_offset_reset="earliest", **config)
    seen, end = [], time.monotonic() + DEADLINE
    while name not in seen and time.monotonic() < end:
        for records in consumer.poll(timeout_ms=200).values():
            seen += [record.value.decode() for record in records]
    if name not in seen:
        sys.exit(f"{name}: read {seen}")
    consumer.close()
