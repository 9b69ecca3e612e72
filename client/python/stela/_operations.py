"""The requests that both clients make."""

import re
import time
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import quote, urlencode
from uuid import uuid4

import httpx

from ._errors import PROBLEM, ConflictError, OutcomeUnknownError, RejectedError
from ._events import (
    BINARY,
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
    to_json,
)
from ._nodes import Nodes, Operation, backoff


def segment(name: str) -> str:
    if not isinstance(name, str) or not name:
        raise ValueError(f"{name!r} cannot be a name: use a string that is not empty")
    return quote(name, safe="") if name.strip(".") else "%2E" * len(name)


def stream_query(start: int | None, types: Sequence[str], backward: bool = False) -> str:
    return urlencode(
        {"from": [] if start is None else start, "type": names(types), "direction": ["backward"] * backward}, doseq=True
    )


def topic_query(query: Sequence[Match], prefix: str, after: str | None) -> str:
    given = {"query": query and to_json(encode_query(query)), "prefix": prefix, "after": after}
    return urlencode({name: value for name, value in given.items() if value})


def create(nodes: Nodes, name: str, partitions: int | None, configs: Mapping[str, str] | None) -> Operation[None]:
    body = {"name": name, "partitions": partitions, "configs": {"eventstore.enable": "true", **(configs or {})}}
    try:
        yield from nodes._send("POST", "/topics", body)
    except RejectedError as error:
        if error.kind != "topic-exists":
            raise


def send(nodes: Nodes, path: str, value: object, key: str | None) -> Operation[None]:
    body = {"key": key, "valueBase64": b64encode(value if isinstance(value, BINARY) else to_json(value).encode()).decode()}
    yield from nodes._send("POST", path + "/records", body, {"content-type": "application/jsonl"}, write="once")


def _expectation(expected: Expected) -> str:
    return "none" if expected == -1 else str(expected)


def _identified(nodes: Nodes, events: Sequence[Event]) -> list[Event]:
    return [replace(event, id=event.id or str(uuid4()), source=event.source or nodes._source) for event in events]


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


def append(nodes: Nodes, path: str, expected: Expected, events: Sequence[Event]) -> Operation[Appended]:
    if any(event.key and not isinstance(event, StoredEvent) and not path.endswith("/" + segment(event.key)) for event in events):
        raise ValueError("an event has another key: use Topic.append")
    events = _identified(nodes, events)
    headers = {"expected-version": _expectation(expected)}
    response = yield from _store(nodes, path, events, list(map(encode, events)), headers, is_conditional=_is_version(expected))
    return Appended(response.json()["lastVersion"], response.status_code == 200 and bool(events))


def commit(
    nodes: Nodes, path: str, events: Sequence[Event], expected: Mapping[str, Expected] | None, condition: Condition | None
) -> Operation[Committed]:
    events = _identified(nodes, events)
    body: dict[str, Any] = {"events": [{**encode(event), "partitionkey": event.key} for event in events]}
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

    def next(self) -> Operation[Batch]:
        query, self.query = self.query, ""
        try:
            response = yield from self.nodes._send("GET", f"{self.path}?{query}")
        except RejectedError as error:
            if error.kind != "no-stream":
                raise
            return Batch([], "")
        # Only the link's query counts, because a proxy may serve the API below another path.
        self.query = response.links.get("next", {}).get("url", "").partition("?")[2]
        return Batch([decode(event, self.key) for event in response.json()], response.headers.get("cursor", ""))


class Command:
    """The steps before and after a decision. Each returns the command's result, once there is one."""

    def __init__(self, nodes: Nodes, path: str, id: str, allow_truncated: bool) -> None:
        if not isinstance(id, str) or not id:
            raise ValueError("a command needs a string as its id, which stays the same when it is repeated")
        self.nodes, self.path, self.id, self.allow_truncated = nodes, path, id, allow_truncated
        self.deadline, self.version, self.conflicts = time.monotonic() + nodes._timeout, -1, 0

    def find(self, history: list[StoredEvent]) -> Appended | None:
        for event in reversed(history):
            if event.id.startswith(self.id) and re.fullmatch("/[0-9]+", event.id[len(self.id) :]):
                return Appended(event.version, True)
        if history and history[0].version and not self.allow_truncated:
            title = f"stream {history[0].key} is truncated: pass allow_truncated to decide on the rest"
            raise RejectedError(410, {"type": PROBLEM + "stream-truncated", "title": title})
        self.version = history[-1].version if history else -1
        return None

    def store(self, events: Sequence[Event]) -> Operation[Appended | None]:
        if not isinstance(events, Sequence) or any(event.id for event in events):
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
