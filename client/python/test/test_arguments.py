"""An argument works as it looks, or raises before anything is sent."""

import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from pydantic import BaseModel, Field, SecretStr
from support import Case, Proxy, both, done

from stela import Condition, Event, Match

ID, NOON = UUID(int=7), datetime(2020, 1, 2, 12, tzinfo=UTC)


class Line(BaseModel):
    unit_price: Decimal = Field(alias="unitPrice")
    weight: float = 1


class Login(BaseModel):
    keys: dict[str, list[SecretStr]]
    hint: str = "**********"


@dataclass(slots=True)
class Order:
    id: UUID
    lines: list[Line]


class Type(str, Enum):  # noqa: UP042 (unlike a StrEnum, its str() is not its value)
    PAID = "paid"


class Arguments(Case):
    @both
    def test_iterators_are_stored(self) -> None:
        done(self.topic.stream("a").append("none", (Event("t", n) for n in (1, 2))))
        done(self.topic.append(map(lambda n: Event("t", n, key="a"), (3, 4))))
        done(self.topic.stream("a").handle("c", lambda _: iter([Event("t", 5)])))
        self.assertEqual(self.stored(), [1, 2, 3, 4, 5])

    def test_filters(self) -> None:
        tags: Any = iter(["x"])
        event, stream = Event(Type.PAID, tags=tags), self.topic.stream("a")
        stream.append("none", [event, event, Event("other")])
        self.assertEqual([event.tags for event in stream.read(types=[Type.PAID])], [["x"], ["x"]])
        self.assertEqual([event.version for event in next(self.topic.read(iter([Match(tags="x")]), after=1)).events], [1])

    @both
    def test_types(self) -> None:
        data = [Order(ID, [Line(unitPrice=Decimal("0.10"))]), NOON, {date(2020, 1, 2): Decimal("1.50"), ID: Type.PAID, 1: None}]
        done(self.topic.stream("a").append("none", [Event("t", data)]))
        done(self.topic.send(data, "a"))
        order = {"id": str(ID), "lines": [{"unitPrice": "0.10", "weight": 1}]}
        self.assertEqual(
            self.stored(), [[order, "2020-01-02T12:00:00+00:00", {"2020-01-02": "1.50", str(ID): "paid", "1": None}]] * 2
        )

    def test_asterisks_are_no_secret(self) -> None:
        self.topic.send(Login(keys={}), "a")
        self.assertEqual(self.stored(), [{"keys": {}, "hint": "**********"}])

    @both
    def test_encoder(self) -> None:
        def encoder(value: object) -> object:
            return sorted(value) if isinstance(value, set) else value.timestamp() if isinstance(value, datetime) else None

        topic, attributes = self.connect(encoder=encoder).topic(self.name), dict[str, Any](time=NOON)
        done(topic.append([Event("t", [{ID}, NOON], key="a", attributes=attributes)]))
        done(topic.send({2, 1}, "a"))
        with self.assertRaisesRegex(TypeError, "complex cannot be stored"):
            done(topic.send(1j, "a"))
        self.assertEqual(self.stored(), [[[str(ID)], NOON.timestamp()], [1, 2]])

    @both
    def test_mistakes_send_nothing(self) -> None:
        proxy = Proxy(self)
        topic = self.connect(proxy.address).topic(self.name)
        stream, options = topic.stream("a"), dict[str, Any](delay=60)
        wrong: Any = options
        mistakes: dict[str, Callable[[], object]] = {
            "pass options by name": lambda: topic.send(1, options),
            "at least 0": lambda: topic.send(1, delay=-1),
            "finite": lambda: topic.send(1, delay=math.inf),
            "not datetime": lambda: topic.send(1, delay=NOON),
            "header delay": lambda: topic.send(1, headers=options),
            "another job": lambda: topic.send(1, headers={"ce_id": b"parent"}),
            "not a timestamp": lambda: topic.send(1, delay=NOON.timestamp()),
            "a secret in Login": lambda: topic.send(Login(keys={"a": [SecretStr("key")]})),
            "header ce_id": lambda: topic.send(1, id="a", headers={"ce_id": "b"}),
            "job's id": lambda: topic.send(1, id=""),
            "an Event cannot": lambda: topic.send(Event("t")),
            "generator cannot": lambda: topic.send(n for n in (1, 2)),
            "missing value": lambda: topic.send(Decimal("NaN")),
            "JSON compliant": lambda: topic.send(Line(unitPrice=Decimal(1), weight=math.nan)),
            "two keys": lambda: topic.send({1: "a", "1": "b"}),
            "list of Event": lambda: stream.append("any", Event("t")),
            "the events must": lambda: stream.append("any", {}),
            "expected version": lambda: stream.append(None, [Event("t")]),
            "among the attributes": lambda: stream.append("any", [Event("t", attributes={"id": "1"})]),
            "cannot be tags": lambda: stream.append("any", [Event("t", tags=wrong)]),
            "list of Match": lambda: topic.append([], condition=Condition(wrong)),
            "the query must": lambda: topic.subscribe("a cursor"),
            "retention of 0": lambda: topic.create(retention=0),
            "either retention": lambda: topic.create(retention=1, configs={"retention.ms": "5"}),
            "without yield": lambda: topic.work("q", lambda _: (yield)),
            "one argument": lambda: topic.work("q", lambda: None),
            "stop must": lambda: topic.work("q", print, stop=lambda: True),
            "drain_timeout": lambda: topic.work("q", print, drain_timeout="30s"),
            "handler_timeout of 0": lambda: topic.work("q", print, handler_timeout=0),
            "name a topic": lambda: topic.work("q", print, dead_letters=True),
            "connections must": lambda: self.connect(connections=0),
        }
        for complaint, call in mistakes.items():
            with self.subTest(complaint), self.assertRaisesRegex((TypeError, ValueError), complaint):
                done(call())
        self.assertEqual(proxy.connections, [])
