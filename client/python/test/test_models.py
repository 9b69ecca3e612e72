"""One of pydantic's models reads back as it was, or raises before anything is sent."""

import re
from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Annotated, Any
from uuid import UUID

import pydantic
from pydantic import AfterValidator, AliasPath, BaseModel, ConfigDict, Field, PlainSerializer, RootModel, SecretStr, create_model
from pydantic.alias_generators import to_camel
from support import Case, Proxy, both, done

from stela import Event

NOON = datetime(2020, 1, 2, 12, 0, 0, 5)


class Payment(BaseModel):
    cents: int


class Card(Payment):
    authorization: str


class Refund(BaseModel):
    cents: int


class Discount(BaseModel):
    cents: int = Field(0, serialization_alias="discountCents")


class Box[T](BaseModel):
    item: T


class Envelope[Data: BaseModel](BaseModel):
    data: Data


class Defaults(BaseModel):
    rate: Decimal = 0.19  # type: ignore[assignment]
    site: pydantic.HttpUrl = "https://example.com"  # type: ignore[assignment]


class Rich(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, extra="allow", strict=True)
    placed_at: datetime
    scratch: int = Field(0, exclude=True)
    _cache: int = 0

    @pydantic.computed_field  # type: ignore[prop-decorator]
    @cached_property
    def year(self) -> int:
        self._cache = 1
        return self.placed_at.year


@dataclass
class Point:
    x: int


@dataclass
class Point3(Point):
    z: int


@pydantic.dataclasses.dataclass
class Tip:
    cents: int = Field(0, alias="tipCents")


class RepeatedHour(tzinfo):
    """Python calls such a time unequal to every time in another zone."""

    def utcoffset(self, time: datetime | None) -> timedelta:
        return timedelta(hours=1 if time and time.fold else 2)

    def dst(self, time: datetime | None) -> None:
        return None

    def tzname(self, time: datetime | None) -> None:
        return None


def order(kind: Any, value: object, field: Any = ..., key: str = "x") -> Any:
    return create_model("Order", x=(kind, field))(**{key: value})


class Models(Case):
    @both
    def test_losses_send_nothing(self) -> None:
        card, proxy = Card(cents=9, authorization="hush"), Proxy(self)
        topic = self.connect(proxy.address).topic(self.name)
        nested: Any = {"x": 150}
        for complaint, value in [
            ("Discount.cents would read back with another value", Discount(cents=150)),
            ("Discount.cents would", {"in": [Discount(cents=150)]}),
            ("Discount.cents would", order(Any, Discount(cents=150))),
            ("Discount.cents would", Envelope(data=Discount(cents=150))),
            ("Envelope[Payment].data is a Card", Envelope[Payment](data=card)),
            ("Order.x would", order(Annotated[set[int], PlainSerializer(lambda numbers: [min(numbers)])], {1, 2})),
            ("Order.x would", order(Annotated[float | int, PlainSerializer(int)], 1.5)),
            ("Order.x.cents would", order(Discount, Discount(cents=150))),
            ("Order.x would", order(int, 150, Field(0, validation_alias="y"), "y")),
            ("Order.y.x would not read back (missing)", order(int, nested, Field(validation_alias=AliasPath("y", "x")), "y")),
            ("Tip.cents would", Tip(tipCents=150)),
            ("Order.x is a Card, but would read back as a Payment", order(Payment, card)),
            ("Order.x['a'][0] is a Card", order(dict[str, list[Payment]], {"a": [card]})),
            ("Order.x would read back with other keys", order(Any, {1: "a", "1": "b"})),
            ("Order.x is a Refund", order(Payment | Refund, Refund(cents=9))),
            ("Order.x is a Point3", order(Point, Point3(1, 2))),
            ("Order.x would", order(Annotated[int, AfterValidator(lambda euros: 100 * euros)], 9)),
            ("Order.x would", order(Annotated[Decimal, PlainSerializer(int)], Decimal("1.5"))),
            ("Order.x would not read back (missing)", order(str, "hush", Field(exclude=True))),
        ]:
            for call in topic.send, lambda data: topic.stream("a").append("any", [Event("t", data)]):
                with self.assertRaisesRegex(ValueError, re.escape(complaint)) as raised:
                    done(call(value))
                self.assertNotIn("hush", str(raised.exception))
        self.assertEqual(proxy.connections, [])

    def test_ordinary_models_are_stored_in_their_json_form(self) -> None:
        card, rich = Card(cents=9, authorization="A7"), dict[str, Any](placedAt=NOON, scratch=1, more=(NOON,))
        models = [
            Rich(**rich),
            Envelope(data=card),
            Defaults(),
            order(set[str | UUID], {UUID(int=n) for n in range(20)}),
            RootModel[list[Payment]]([Payment(cents=9)]),
            order(Payment | Card, card),
            order(Box[int], Box(item=1)),
            order(Box[Any], Box[int](item=1)),
            order(dict[Any, Any], {1: NOON, UUID(int=7): (Decimal(1), {2}), "more": [card, Point(1), Path("a"), b"b"]}),
            order(dict[int, frozenset[UUID]], {1: [UUID(int=7), UUID(int=8)]}),
            order(datetime, NOON.replace(tzinfo=RepeatedHour())),
            order(Annotated[SecretStr, PlainSerializer(SecretStr.get_secret_value)], "shown"),
            order(SecretStr | None, "hush", Field(None, exclude=True)),
        ]
        self.topic.stream("a").append("none", [Event("t", model) for model in models])
        self.assertEqual(self.stored(), [model.model_dump(mode="json", by_alias=True) for model in models])
