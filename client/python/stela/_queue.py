"""Declares a worker's queue."""

from collections.abc import Callable, Mapping
from typing import Literal

import httpx

from ._errors import RejectedError
from ._nodes import Nodes, Operation, logger
from ._operations import create_topic, segment
from ._values import Duration, set_duration

DEAD_LETTERS = "errors.deadletterqueue.topic.name"
LETTER_TOPIC = {
    "errors.deadletterqueue.group.enable": "true",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "cleanup.policy": "delete",
}


class Queue:
    """Holds only the settings that the program has given. The cluster fills in the defaults of a new queue."""

    def __init__(
        self,
        topic: str,
        name: str,
        configs: Mapping[str, str] | None,
        backoff: Duration | None,
        max_backoff: Duration | None,
        dead_letters: str | Literal[False] | None,
    ) -> None:
        self.topic, self.name, self._resource = topic, name, "/queues/" + segment(name)
        self.path = f"/topics/{segment(topic)}{self._resource}"
        self._configs, self._letters = dict(configs or {}), dead_letters or ""
        set_duration(self._configs, "share.retry.backoff.ms", "backoff", backoff)
        set_duration(self._configs, "share.retry.backoff.max.ms", "max_backoff", max_backoff)
        if dead_letters is None:
            return
        if DEAD_LETTERS in self._configs:
            raise ValueError(f"give either dead_letters or the config {DEAD_LETTERS}")
        if dead_letters is False:
            self._configs[DEAD_LETTERS] = ""
        elif not isinstance(dead_letters, str) or not dead_letters:
            raise TypeError(f'dead_letters must name a topic, such as "dlq.{name}", or be False')

    def declare(self, nodes: Nodes, stopped: Callable[[], bool]) -> Operation[None]:
        def put(**members: object) -> Operation[httpx.Response]:
            return nodes._send(
                "PUT", self._resource, {"topics": [self.topic], "configs": self._configs, **members}, stopped=stopped
            )

        try:
            response = yield from (put(deadLetters=self._letters) if self._letters else put())
        except RejectedError as error:
            if not self._letters or error.status != 400 or "deadLetters" not in str(error):
                raise
            response = yield from self._declare_with_configs(nodes, put)
        for warning in response.json().get("warnings") or ():
            logger.warning("%s", warning)

    def _declare_with_configs(self, nodes: Nodes, put: Callable[..., Operation[httpx.Response]]) -> Operation[httpx.Response]:
        """Sets up dead letters on a node before release 0.5, which leaves that to its clients."""
        configs = {**self._configs, DEAD_LETTERS: self._letters}
        try:
            existing = (yield from nodes._send("GET", self._resource)).json()
        except RejectedError as error:
            if error.status != 404:
                raise
            existing = {}
        if not existing.get("deadLetterTopic"):  # Otherwise an operator may have turned the copies off.
            configs.setdefault("errors.deadletterqueue.copy.record.enable", "true")
        try:
            return (yield from put(configs=configs))
        except RejectedError as error:
            if error.kind != "no-dead-letter-topic":
                raise
        yield from create_topic(nodes, self._letters, None, LETTER_TOPIC)
        return (yield from put(configs=configs))
