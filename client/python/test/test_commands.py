"""A command reads only the events that its process has not seen."""

import copy
import pickle
from collections.abc import Callable
from dataclasses import asdict, astuple, make_dataclass
from typing import Any
from unittest.mock import patch

from support import PATIENCE, Case, Proxy, api, both, done

from stela import Client, Event, RejectedError, StoredEvent
from stela._connections import Line
from stela._history import History, Loaded, _unpack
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

    def history(self) -> list[StoredEvent]:
        """Returns a decision's history, without having used it."""

        def keep(history: list[StoredEvent]) -> list[Event]:
            kept.append(history)
            return []

        kept: list[list[StoredEvent]] = []
        done(self.reader.topic(self.name).stream("a").handle("c", keep))
        return kept[0]

    @both
    def test_command_decodes_only_the_events_that_it_uses(self) -> None:
        self.append(*range(100))
        self.history()
        with patch("stela._history._unpack", wraps=_unpack) as unpack:
            history = self.history()
            self.append(100)
            self.assertEqual(len(self.history()), 101)
            self.assertEqual((len(history), next(iter(history)).data, next(reversed(history)).data), (100, 0, 99))
            self.assertIs(history[-1], history[99:][0])
        self.assertEqual(unpack.call_count, 2)

    def test_history_works_like_a_list_of_its_own(self) -> None:
        done(self.topic.stream("a").append("any", [Event("t", {"n": [1]}, tags=["x"]), Event("t", b"\xff"), Event("t", 2**70)]))
        uses: list[Callable[[Any], object]] = [
            lambda h: (h[0].data["n"].append(2), h[0].tags.clear(), h[0].attributes.clear(), h[1].__setattr__("type", "u")),
            lambda h: (isinstance(h, list), bool(h), h[::-1], h[5:], h[1] in h, h.index(h[2])),
            lambda h: ([0] + h, h + [0], h + h, h * 2, h.copy(), repr(h)),
            lambda h: (copy.copy(h).pop(), copy.deepcopy(h), pickle.loads(pickle.dumps(h))),
            lambda h: (h.pop(0), h.append(1), h.reverse(), len(h), h[0]),
            lambda h: h.sort(key=lambda event: -event.version),
            lambda h: [h.pop() for _ in h],
            lambda h: None,
        ]
        for use in uses:
            history, plain = self.history(), list(self.topic.stream("a").read())
            self.assertEqual(use(history), use(plain))
            self.assertEqual(plain, history)
        with self.assertRaises(IndexError):
            self.history()[3]

    def test_state_that_holds_a_history_converts_to_a_dict(self) -> None:
        events, history = [StoredEvent("t", 1, version=0, offset=0)], History("origin")
        history.extend(events)
        state = make_dataclass("State", ["events"])
        lazy, plain = state(history.view("c", {}).events), state(events)
        self.assertEqual(asdict(lazy), {"events": events})  # It converts only the elements of real lists.
        self.assertEqual(astuple(lazy), astuple(plain))

    def test_commands_that_have_read_the_same_events_add_them_once(self) -> None:
        events = [StoredEvent("t", id=id, version=n, offset=n) for n, id in enumerate(["a/1/0", "a/1/1", "a/x", "b\n/0"])]
        history = History("origin")
        for read in events[:2], events, events[:3]:
            history.extend(read)
        self.assertEqual(history.view("a/1", {}), (events, 0, 3, 1))
        self.assertEqual([history.view(id, {}).handled for id in ("a", "b", "b\n")], [None, None, 3])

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
        line, (first, second) = Line(None), (Command(self.client, "path", "key", id, False) for id in "12")
        with patch("stela._operations.time") as clock:
            clock.monotonic.return_value = 0
            next(first.waits(line))
            waits = second.waits(line)
            for _ in range(3):
                first.find(Loaded([], 0, -1, None))
                self.assertEqual(next(waits), PATIENCE)
                clock.monotonic.return_value += PATIENCE
            self.assertIsNone(next(waits, None))
