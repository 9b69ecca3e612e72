"""Declares a worker's queue."""

from collections.abc import Callable, Mapping
from typing import Literal

from ._nodes import Nodes, Operation, logger
from ._operations import segment
from ._values import Duration, set_duration

DEAD_LETTERS = "errors.deadletterqueue.topic.name"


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
        body: dict[str, object] = {"topics": [self.topic], "configs": self._configs}
        if self._letters:
            body["deadLetters"] = self._letters
        response = yield from nodes._send("PUT", self._resource, body, stopped=stopped)
        for warning in response.json().get("warnings") or ():
            logger.warning("%s", warning)
