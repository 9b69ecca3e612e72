"""A command reads only the events that its process has not seen."""

from typing import Any
from unittest.mock import patch

from support import PATIENCE, Case, Proxy, api, both, done

from stela import Client, Event, RejectedError, StoredEvent
from stela._connections import Line
from stela._operations import Command


class Commands(Case):
    def setUp(self, kind: Any = Client) -> None:
        super().setUp(kind)
        self.proxy = Proxy(self)
        self.reader = self.connect(self.proxy.address)

    def append(self, *data: object, key: str = "a") -> None:
        done(self.topic.stream(key).append("any", [Event("t", item) for item in data]))

    def erase(self, before: int) -> None:
        api.delete(f"/v1/topics/{self.name}/streams/a?before={before}&erase=true").raise_for_status()

    def decide(self, key: str = "a", allow_truncated: bool = True) -> tuple[list[Any], int]:
        """Returns the data that a decision gets, and the number of events that were read for it."""
        seen: list[StoredEvent] = []

        def look(history: list[StoredEvent]) -> list[Event]:
            seen.extend(history)
            history.clear()
            return []

        self.proxy.responses.clear()
        done(self.reader.topic(self.name).stream(key).handle("c", look, allow_truncated=allow_truncated))
        return [event.data for event in seen if event.type == "t"], sum(
            len(page.json()) for page in self.proxy.responses if page.is_success
        )

    @both
    def test_long_stream(self) -> None:
        self.append(*range(600))
        self.append(*range(600, 1200))
        self.assertEqual(self.decide(), (list(range(1200)), 1200))
        self.assertEqual(self.decide(), (list(range(1200)), 0))
        self.append(1200)
        self.assertEqual(self.decide(), (list(range(1201)), 1))

    def test_decision_changes_its_history(self) -> None:
        self.append({"n": 1})
        self.decide()[0][0]["n"] = 2
        self.assertEqual(self.decide(), ([{"n": 1}], 0))

    @both
    def test_erasure(self) -> None:
        self.append("secret", "kept")
        self.decide()
        self.erase(1)
        with self.assertRaisesRegex(RejectedError, "allow_truncated"):
            self.decide(allow_truncated=False)
        self.assertEqual(self.decide(), (["kept"], 0))
        self.append("unseen", "last")
        self.erase(4)
        self.assertEqual(self.decide()[0], ["last"])

    def test_recreated_topic(self) -> None:
        for data in [1, 2], [3, 4], [5], []:
            api.delete("/v1/topics/" + self.name).raise_for_status()
            self.topic.create(partitions=1)
            self.append(*data)
            self.assertEqual(self.decide()[0], data)

    def test_limit(self) -> None:
        for key in "abc":
            self.append("x" * 10_000, key=key)
        for limit, reads in (25_000, [1, 1, 0, 1, 0, 1]), (0, [1] * 6):
            self.reader = self.connect(self.proxy.address, cache_bytes=limit)
            self.assertEqual([self.decide(key)[1] for key in "abacab"], reads)

    def test_command_waits_for_its_turn_as_long_as_the_line_moves(self) -> None:
        line, (first, second) = Line(None), (Command(self.client, "path", id, False) for id in "12")
        with patch("stela._operations.time") as clock:
            clock.monotonic.return_value = 0
            next(first.waits(line))
            waits = second.waits(line)
            for _ in range(3):
                first.find([])
                self.assertEqual(next(waits), PATIENCE)
                clock.monotonic.return_value += PATIENCE
            self.assertIsNone(next(waits, None))
