"""Runs the steps of tests/clients/polyglot, one for each line of standard input. The argument is sync or asyncio."""

import asyncio
import inspect
import json
import math
import sys
import threading
import time
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import AsyncIterator
from dataclasses import asdict
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx

import stela

IS_ASYNC = sys.argv[1] == "asyncio"
Step = defaultdict[str, Any]


async def done(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def each(source: Any) -> AsyncIterator[Any]:
    if IS_ASYNC:
        async for item in source:
            yield item
    else:
        for item in source:
            yield item


def event_of(fields: dict[str, Any]) -> stela.Event:
    if "bytes" in fields:
        fields["data"] = b64decode(fields.pop("bytes"))
    return stela.Event(**fields)


def shown(event: stela.StoredEvent) -> dict[str, Any]:
    fields = asdict(event)
    if isinstance(event.data, bytes):
        fields["bytes"] = b64encode(fields.pop("data")).decode()
    return fields


def next_token(tokens: list[str]) -> str:
    if token := tokens.pop(0) if len(tokens) > 1 else tokens[0]:
        return token
    raise OSError("the issuer is down")


async def audit(topic: Any, count: int) -> dict[str, int]:
    expected: dict[str, int] = {}
    result = {"events": 0, "misplaced": 0}
    async for events, _ in each(topic.subscribe()):
        for event in events:
            result["misplaced"] += event.version != expected.get(event.key, 0)
            expected[event.key] = event.version + 1
        result["events"] += len(events)
        status = Path("/proc/self/status").read_text()
        result["early" if result["events"] < count / 4 else "late"] = int(status.partition("VmHWM:")[2].split()[0])
        if result["events"] >= count:
            break
    return result


async def send(topic: Any, step: Step) -> None:
    await done(topic.send(step["id"]))


async def work(topic: Any, step: Step) -> list[str]:
    stop, busy = asyncio.Event() if IS_ASYNC else threading.Event(), (step["busy"] or 0) / 1000
    seen: list[str] = []

    def handle(message: stela.Message) -> object:
        seen.append(f"{message.json()} {message.deliveries}")
        if len(seen) >= step["count"]:
            stop.set()
        if message.json() == "bad":
            raise stela.Reject
        if message.json() == "flaky" and message.deliveries == 1:
            raise RuntimeError("failed")
        return asyncio.sleep(busy) if IS_ASYNC else message.cancelled.wait(busy)  # An early return must not accept the job.

    await done(topic.work(step["topic"], handle, stop=stop, drain_timeout=(step["drain"] or 30_000) / 1000))
    return sorted(seen)


async def append_many(topic: Any, step: Step, http: httpx.Client | httpx.AsyncClient) -> float:
    async def write() -> None:
        key, data = str(uuid4()), {"text": "x" * 300}
        url = f"http://{step['nodes'][0]}/v1/topics/{step['topic']}/streams/{key}"
        for version in range(-1, step["count"] // 8 - 1):
            if not step["bare"]:
                await done(topic.stream(key).append(version, [stela.Event("t", data)]))
                continue
            event = {"specversion": "1.0", "id": str(uuid4()), "source": "/test", "type": "t", "data": data}
            response = await done(
                http.post(url, json=[event], headers={"expected-version": "none" if version < 0 else str(version)})
            )
            response.raise_for_status().json()

    start = time.process_time()
    await asyncio.gather(*(write() for _ in range(8)))
    return time.process_time() - start


class Driver:
    def __init__(self) -> None:
        self.client: Any = stela.Client()
        self.bare = httpx.AsyncClient(trust_env=False) if IS_ASYNC else httpx.Client(trust_env=False)
        self.cursor = ""

    async def collect(self, source: Any, count: float = math.inf) -> list[Any]:
        events: list[stela.StoredEvent] = []
        async for item in each(source):
            if isinstance(item, stela.Batch):
                self.cursor = item.cursor
            events += item.events if isinstance(item, stela.Batch) else [item]
            if len(events) >= count:
                break
        return list(map(shown, events))

    async def connect(self, step: Step) -> None:
        await done(self.client.close())
        login = {name: step[name] for name in ("ca", "cert", "user", "password")}
        if step["tokens"]:
            login["token"] = lambda: next_token(step["tokens"])
        self.client = (stela.AsyncClient if IS_ASYNC else stela.Client)(
            step["nodes"], source="/test", timeout=step["timeout"] / 1000, **login
        )

    def start(self, step: Step) -> Any:
        topic, after, types = self.client.topic(step["topic"]), self.cursor if step["resume"] else None, step["types"] or ()
        stream, events = topic.stream(step["key"]), list(map(event_of, step["events"] or ()))
        query = [stela.Match(**match) for match in step["query"] or ()]
        match step["op"]:
            case "connect":
                return self.connect(step)
            case "append":
                return stream.append(step["expected"], events)
            case "atomic":
                return topic.append(events, expected=step["versions"], condition=stela.Condition(query, after) if query else None)
            case "read":
                return self.collect(stream.read(step["from"], types=types, backward=bool(step["backward"])))
            case "follow":
                return self.collect(stream.subscribe(step["from"], types=types), step["count"])
            case "query":
                return self.collect(topic.read(query, after=after))
            case "subscribe":
                return self.collect(topic.subscribe(query, after=after), step["count"])
            case "increment":
                return stream.handle(step["id"], lambda history: [stela.Event("t", history[-1].data + 1 if history else 1)])
            case "audit":
                return audit(topic, step["count"])
            case "send":
                return send(topic, step)
            case "work":
                return work(topic, step)
            case "appendMany":
                return append_many(topic, step, self.bare)
        raise ValueError(f"unknown step {step['op']}")

    async def run(self) -> None:
        while line := await asyncio.to_thread(sys.stdin.buffer.readline):
            try:
                result = await done(self.start(defaultdict(lambda: None, json.loads(line))))
            except stela.ConflictError as error:
                result = {"error": "conflict", "actual": error.actual}
            except stela.RejectedError as error:
                result = {"error": error.kind, "message": str(error)}
            except stela.OutcomeUnknownError as error:
                result = {"error": "unknown", "message": str(error)}
            except stela.UnavailableError as error:
                result = {"error": "unavailable", "message": str(error)}
            print(json.dumps({} if result is None else result._asdict() if hasattr(result, "_asdict") else result), flush=True)
        await done(self.client.close())


asyncio.run(Driver().run())
