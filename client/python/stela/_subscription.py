"""Reads server-sent events, and resumes them on any node."""

import json
from collections.abc import Iterator

import httpx

from ._errors import UnavailableError
from ._events import Batch, StoredEvent, decode
from ._nodes import EVENT_STREAM, Nodes, Operation, backoff, logger
from ._operations import segment


class Subscription:
    """Follows a topic, or with a key one of its streams."""

    def __init__(self, nodes: Nodes, topic_path: str, query: str, key: str = "") -> None:
        self._nodes, self._topic, self._key = nodes, topic_path, key
        self._path = f"{topic_path}/{'streams/' + segment(key) if key else 'events'}?{query}"
        self._last, self._cursor, self._failures, self._rest = "", "end", 0, b""
        self._events: list[StoredEvent] = []
        self._previous: httpx.Request | None = None

    def connect(self) -> Operation[httpx.Response]:
        self._rest, self._events = b"", []  # The events after the last id come again.
        headers = {"accept": EVENT_STREAM, **({"last-event-id": self._last} if self._last else {})}
        while True:
            if self._previous:
                self._nodes._avoid(self._previous)
                self._failures += 1
                if self._failures % 30 == 0:
                    logger.warning("no node serves the subscription to %s", self._path)
                yield backoff(self._failures)
            try:
                if self._key:  # Unlike a version, a cursor is rejected once the topic has been recreated.
                    page = yield from self._nodes._send("GET", f"{self._topic}/events?limit=1&after={self._cursor}")
                    self._cursor = page.headers["cursor"] if self._cursor == "end" else self._cursor
                response = yield from self._nodes._send("GET", self._path, headers=headers)
                self._previous = response.request
                return response
            except UnavailableError as error:
                if not self._last:  # A wrong address must not look like a quiet topic.
                    raise
                logger.warning("a subscription is waiting: %s", error)

    def feed(self, chunk: bytes) -> Iterator[Batch]:
        """Yields the events whose id has arrived."""
        *messages, self._rest = (self._rest + chunk).split(b"\n\n")
        for message in messages:
            id, data = "", []
            for line in message.split(b"\n"):
                if line.startswith(b"data:"):
                    data.append(line[5:])
                elif line.startswith(b"id: "):
                    id = line[4:].decode()
                elif line == b"event: problem":  # The connection ends. If the problem is final, the next request gets it too.
                    return
            if data:
                self._events.append(decode(json.loads(b"".join(data).decode()), self._key))
            if id:
                if id != self._last:
                    yield Batch(self._events, id)
                self._last, self._events, self._failures = id, [], 0
