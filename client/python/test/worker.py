"""A worker of `make endurance`, which appends one result for each job."""

import os
import signal
import threading

from stela import Client, Event, Message


def work(job: Message) -> None:
    client.topic("results").stream(str(job.json())).handle("job", lambda _: [Event("python")])


stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
ca = os.path.join(os.environ["CERTS"], "ca.pem")
with Client(os.environ["NODES"], source="/workers", ca=ca, user="app", password=os.environ["PASSWORD"]) as client:
    client.topic("jobs").work("workers", work, stop=stop)
