"""The requests that both clients make."""

import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode
from uuid import uuid4

import httpx

from ._connections import Line
from ._errors import PROBLEM, ConflictError, OutcomeUnknownError, RejectedError, UnavailableError
from ._events import (
    Appended,
    Batch,
    Committed,
    Condition,
    Event,
    Expected,
    Match,
    StoredEvent,
    decode,
    encode,
    encode_query,
    names,
)
from ._history import History, Loaded
from ._nodes import Nodes, Operation, backoff
from ._values import Duration, listed, set_duration, to_json


def segment(name: str) -> str:
    if not isinstance(name, str) or not name:
        raise ValueError(f"{name!r} cannot be a name: use a string that is not empty")
    return quote(name, safe="") if name.strip(".") else "%2E" * len(name)


def stream_query(start: int | None, types: Sequence[str], backward: bool = False) -> str:
    return urlencode(
        {"from": [] if start is None else start, "type": names(types), "direction": ["backward"] * backward}, doseq=True
    )


def topic_query(query: Sequence[Match], prefix: str, after: str | None) -> str:
    encoded = encode_query(query or ())
    given = {"query": to_json(encoded) if encoded["items"] else None, "prefix": prefix, "after": after}
    if isinstance(prefix, (list, tuple, set)):
        raise TypeError("the prefix must be one string")
    return urlencode({name: value for name, value in given.items() if value not in (None, "")})


def create(
    nodes: Nodes, name: str, partitions: int | None, configs: Mapping[str, str] | None, retention: Duration | None
) -> Operation[None]:
    configs = {**({"eventstore.enable": "true"} if retention is None else {}), **(configs or {})}
    set_duration(configs, "retention.ms", "retention", retention)
    if retention is not None and not retention:
        raise ValueError("a retention of 0 would delete each job at once: leave it out to keep all records")
    return create_topic(nodes, name, partitions, configs)


def create_topic(nodes: Nodes, name: str, partitions: int | None, configs: Mapping[str, str]) -> Operation[None]:
    try:
        yield from nodes._send("POST", "/topics", {"name": name, "partitions": partitions, "configs": configs})
    except RejectedError as error:
        if error.status == 403:  # A program that may use a topic may also describe it.
            try:
                yield from nodes._send("GET", "/topics/" + segment(name))
            except RejectedError:
                raise error from None
        elif error.kind != "topic-exists":
            raise


def _expectation(expected: Expected) -> str:
    if expected is None or isinstance(expected, (bool, list, tuple, dict)):
        raise TypeError(f'the expected version must be a number, "none", "exists" or "any", not {type(expected).__name__}')
    return "none" if expected == -1 else str(expected)


def _identified(nodes: Nodes, events: Iterable[Event]) -> list[Event]:
    return [
        replace(event, id=str(uuid4()) if event.id in ("", None) else event.id, source=event.source or nodes._source)
        for event in listed("the events", events, Event)
    ]


def _is_version(expected: Expected | None) -> bool:
    return expected == "none" or isinstance(expected, int)


def _store(
    nodes: Nodes, path: str, events: list[Event], body: object, headers: Mapping[str, str], *, is_conditional: bool
) -> Operation[httpx.Response]:
    # Without a condition, the cluster may not recognize a repeat in a busy stream.
    try:
        return (yield from nodes._send("POST", path, body, headers, write="repeatable" if is_conditional else "once"))
    except OutcomeUnknownError as error:
        error.events = events
        raise


def append(nodes: Nodes, path: str, expected: Expected, events: Iterable[Event]) -> Operation[Appended]:
    events = _identified(nodes, events)
    if any(event.key and not isinstance(event, StoredEvent) and not path.endswith("/" + segment(event.key)) for event in events):
        raise ValueError("an event has another key: use Topic.append")
    body, headers = [encode(event, nodes._encoder) for event in events], {"expected-version": _expectation(expected)}
    response = yield from _store(nodes, path, events, body, headers, is_conditional=_is_version(expected))
    return Appended(response.json()["lastVersion"], response.status_code == 200 and bool(events))


def commit(
    nodes: Nodes, path: str, events: Iterable[Event], expected: Mapping[str, Expected] | None, condition: Condition | None
) -> Operation[Committed]:
    events = _identified(nodes, events)
    body: dict[str, Any] = {"events": [{**encode(event, nodes._encoder), "partitionkey": event.key} for event in events]}
    if expected is not None:
        body["expected"] = {key: _expectation(version) for key, version in expected.items()}
    if condition is not None:
        body["condition"] = {"failIfEventsMatch": encode_query(condition.query), "after": condition.after}
    is_conditional = condition is not None or any(_is_version((expected or {}).get(event.key or "")) for event in events)
    response = yield from _store(nodes, path + "/append", events, body, {}, is_conditional=is_conditional)
    result = response.json()
    return Committed(result["versions"], result["cursor"], response.status_code == 200)


class Pages:
    """A read of a topic, or with a key of a stream. It is complete when `query` is empty."""

    def __init__(self, nodes: Nodes, path: str, query: str, key: str = "") -> None:
        self.nodes, self.path, self.query, self.key = nodes, path, f"limit=1000&{query}".rstrip("&"), key

    def fetch(self) -> Operation[httpx.Response]:
        query, self.query = self.query, ""
        response = yield from self.nodes._send("GET", f"{self.path}?{query}")
        # Only the link's query counts, because a proxy may serve the API below another path.
        self.query = response.links.get("next", {}).get("url", "").partition("?")[2]
        return response

    def next(self) -> Operation[Batch]:
        try:
            response = yield from self.fetch()
        except RejectedError as error:
            if error.kind != "no-stream":
                raise
            return Batch([], "")
        return Batch([decode(event, self.key) for event in response.json()], response.headers.get("cursor", ""))


def load(nodes: Nodes, path: str, key: str, command: str) -> Operation[Loaded]:
    """Returns a whole stream, and reads only the events that the cache lacks."""
    cache, deadline = nodes._cache(), time.monotonic() + nodes._timeout
    known = cache.get(path)
    while (read := (yield from _read_rest(nodes, path, key, known))) is None:
        if not known.size and time.monotonic() > deadline:
            raise UnavailableError(f"stream {key} was truncated during each read, or a proxy changes its ETag")
        cache.forget(path)
        known = History()
    return cache.extend(path, *read, command)


def _read_rest(nodes: Nodes, path: str, key: str, known: History) -> Operation[tuple[History, list[StoredEvent]] | None]:
    """Returns a history and the events from its end to the stream's. It returns None if the events in hand are outdated."""
    origin, events = known.origin, list[StoredEvent]()
    pages = Pages(nodes, path, f"from={known.version + 1}" if known.size else "")
    while pages.query:
        try:
            response = yield from pages.fetch()
        except RejectedError as error:
            if known.size or events and error.kind == "stream-truncated":
                return None
            if error.kind != "no-stream":
                raise
            return History(), []
        # The tag is the version, a hyphen, and the topic's ID with its history. Some proxies add the encoding.
        tag = re.sub('(-(gzip|br|zstd))?"$', "", response.headers.get("etag", "").partition("-")[2])
        previous, origin = origin, tag and f"{tag} {response.headers.get('stream-start', '0')}"
        if (known.size or events) and origin != previous:
            return None
        events += (decode(event, key) for event in response.json())
    return known if known.size else History(origin), events


class Command:
    """The steps before and after a decision. Each returns the command's result, once there is one."""

    def __init__(self, nodes: Nodes, path: str, key: str, id: str, allow_truncated: bool) -> None:
        if not isinstance(id, str) or not id:
            raise ValueError("a command needs a string as its id, which stays the same when it is repeated")
        self.nodes, self.path, self.key, self.id, self.allow_truncated = nodes, path, key, id, allow_truncated
        self.deadline, self.version, self.conflicts = time.monotonic() + nodes._timeout, -1, 0
        self._line: Line[Any] | None = None

    def waits(self, line: Line[Any]) -> Iterator[float]:
        """Yields how long to wait for a turn. A command keeps waiting while those ahead of it make progress."""
        self._line = line
        began = time.monotonic()
        while (left := max(began, line.moved) + self.nodes._timeout - time.monotonic()) > 0:
            yield left

    def begin_turn(self) -> None:
        """The time behind other commands of this process does not count towards the timeout."""
        self.deadline = time.monotonic() + self.nodes._timeout

    def find(self, history: Loaded) -> Appended | None:
        if self._line:
            self._line.moved = time.monotonic()
        if history.handled is not None:
            return Appended(history.handled, True)
        if history.start and not self.allow_truncated:
            title = f"stream {self.key} is truncated: pass allow_truncated to decide on the rest"
            raise RejectedError(410, {"type": PROBLEM + "stream-truncated", "title": title})
        self.version = history.version
        return None

    def store(self, events: Iterable[Event]) -> Operation[Appended | None]:
        events = listed("the result of decide", events, Event)
        if any(event.id for event in events):
            raise TypeError("decide must return a list of events without ids")
        if not events:
            return Appended(self.version, False)
        events = [replace(event, id=f"{self.id}/{i}") for i, event in enumerate(events)]
        try:
            return (yield from append(self.nodes, self.path, self.version, events))
        except ConflictError:
            if self.conflicts and time.monotonic() > self.deadline:
                raise
        yield backoff(self.conflicts)
        self.conflicts += 1
        return None
