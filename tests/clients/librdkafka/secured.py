"""Writes and reads a record with each login, and is refused a topic. See secured_test.go for the environment."""
import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

TOPIC, FORBIDDEN = os.environ["TOPIC"], os.environ["FORBIDDEN"]
DEADLINE = 60

USER = {"security.protocol": "SASL_SSL", "sasl.username": "alice", "sasl.password": os.environ["PASSWORD"]}
CERTIFICATE = os.environ["CERTIFICATE"]
LOGINS = {
    "PLAIN": {**USER, "sasl.mechanism": "PLAIN"},
    "SCRAM-SHA-512": {**USER, "sasl.mechanism": "SCRAM-SHA-512"},
    "certificate": {"security.protocol": "SSL", "ssl.certificate.location": CERTIFICATE, "ssl.key.location": CERTIFICATE},
    "OAUTHBEARER": {
        "security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER",
        "oauth_cb": lambda _: (os.environ["TOKEN"], time.time() + 600),
    },
}


def write(producer, topic, value):
    """Returns the error code of the record, or None."""
    codes = []
    try:
        producer.produce(topic, value=value, on_delivery=lambda error, _: codes.append(error and error.code()))
    except KafkaException as error:  # the refusal is known already
        return error.args[0].code()
    if producer.flush(DEADLINE) != 0:
        sys.exit(f"{value}: writing to {topic} took too long")
    return codes[0]


for name, login in LOGINS.items():
    config = {"bootstrap.servers": os.environ["BROKERS"], "ssl.ca.location": os.environ["CA"], **login}
    producer = Producer(config)
    if code := write(producer, TOPIC, name):
        sys.exit(f"{name}: write: {code}")
    if (code := write(producer, FORBIDDEN, name)) != KafkaError.TOPIC_AUTHORIZATION_FAILED:
        sys.exit(f"{name}: writing to a forbidden topic ended with {code}")

    consumer = Consumer({**config, "group.id": f"{TOPIC}-{name}", "auto.offset.reset": "earliest"})
    consumer.subscribe([TOPIC])
    seen, end = [], time.monotonic() + DEADLINE
    while name not in seen and time.monotonic() < end:
        for message in consumer.consume(100, 0.2):
            if message.error():
                sys.exit(f"{name}: read: {message.error()}")
            seen.append(message.value().decode())
    if name not in seen:
        sys.exit(f"{name}: read {seen}")
    consumer.close()
