from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Literal, NamedTuple

from ._values import BINARY, Encoder, listed, plain

Expected = int | Literal["none", "exists", "any"]
"""The version that a stream must be at. -1 is the same as "none"."""


@dataclass(slots=True)
class Event:
    """A CloudEvent. Bytes are stored as they are, and other data as JSON."""

    type: str
    data: Any = None
    _: KW_ONLY
    id: str = ""
    """With the source, it lets the cluster recognize a repeat. Default: random."""
    source: str = ""
    """Default: that of the client."""
    tags: Sequence[str] = ()
    key: str = ""
    """The event's stream, in an append to a topic."""
    attributes: Mapping[str, str | int | bool] = field(default_factory=dict)
    """Further attributes, such as subject, time, datacontenttype or extensions."""

    def __post_init__(self) -> None:
        if isinstance(self.tags, Iterator):  # An event may be encoded again after a conflict.
            self.tags = list(self.tags)


@dataclass(slots=True, kw_only=True)
class StoredEvent(Event):
    """An event that was read. The data of an erased one is None."""

    version: int
    offset: int


class Match(NamedTuple):
    """Selects the events that have one of the types and all of the tags. A query is a list of alternatives."""

    types: Sequence[str] = ()
    tags: Sequence[str] = ()


class Condition(NamedTuple):
    """Rejects an append if an event matches the query. With the cursor of a read, only later events count."""

    query: Sequence[Match]
    after: str | None = None


class Batch(NamedTuple):
    """Events, and the position after them."""

    events: list[StoredEvent]
    cursor: str


class Appended(NamedTuple):
    """The last event's version, and whether it was already stored, perhaps by an earlier attempt of the same call."""

    version: int
    duplicate: bool


class Committed(NamedTuple):
    """The result of an append to a topic."""

    versions: dict[str, int]
    cursor: str
    duplicate: bool


def names(values: Iterable[str]) -> list[str]:
    """A string is a sequence of strings too, but nobody means its letters."""
    # A member of an enumeration of strings stands for its value, although str() returns its name.
    return list(map(str.__str__, [values] if isinstance(values, str) else listed("types, tags and nodes", iter(values), str)))


def tag_names(tags: Iterable[str]) -> list[str]:
    if isinstance(tags, Mapping) and tags:
        raise TypeError('the values of a dictionary cannot be tags: use strings such as "course:7"')
    return names(tags)


def encode_query(query: Sequence[Match]) -> dict[str, Any]:
    matches = listed("the query", query, Match)
    return {"items": [{"types": names(match.types), "tags": tag_names(match.tags)} for match in matches]}


def encode(event: Event, encoder: Encoder | None) -> dict[str, Any]:
    wire = {**event.attributes, "specversion": "1.0", "id": event.id, "type": event.type, "source": event.source}
    if tags := tag_names(event.tags):
        if any("," in tag for tag in tags):
            raise ValueError("a tag cannot contain a comma")
        wire["tags"] = ",".join(tags)
    if isinstance(event.data, BINARY):
        wire["data_base64"] = b64encode(event.data).decode()
    elif event.data is not None:
        wire["data"] = event.data
    for name in ("id", "type", "source", "tags", "data"):
        if name in event.attributes and event.attributes[name] != wire[name]:
            raise ValueError(f"{name} cannot be among the attributes: use Event({name}=...)")
    # CloudEvents fixes the form of attributes such as the time, so the encoder gets only the data.
    return {name: plain(value, encoder if name == "data" else None) for name, value in wire.items()}


def decode(wire: dict[str, Any], key: str = "") -> StoredEvent:
    tags = wire.pop("tags", "")
    return StoredEvent(
        wire.pop("type"),
        b64decode(wire.pop("data_base64")) if "data_base64" in wire else wire.pop("data", None),
        id=wire.pop("id"),
        source=wire.pop("source"),
        tags=str(tags).split(",") if tags else [],
        key=key or wire.pop("partitionkey"),
        version=int(wire.pop("sequence")),
        offset=int(wire.pop("offset")),
        attributes=wire,
    )
