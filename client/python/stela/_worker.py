import asyncio
import json
import math
import threading
import time
from base64 import b64decode
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import httpx

from ._errors import RejectedError, StelaError, UnavailableError
from ._nodes import Nodes, Operation, logger
from ._operations import segment


class Reject(Exception):
    """A handler raises it to give up a message at once, without further attempts."""


@dataclass
class Message:
    """A record of a queue. A handler may get it twice."""

    key: bytes | None
    value: bytes | None
    headers: dict[str, bytes | None]
    partition: int
    offset: int
    deliveries: int
    """The number of this attempt, from 1."""
    transaction: str | None
    cancelled: threading.Event = field(default_factory=threading.Event)
    """Is set when the lock is lost, or a shutdown has run out of time. An asynchronous handler is cancelled too."""

    def json(self) -> Any:
        return json.loads(self.value or "null")


def _bytes(wire: dict[str, Any], name: str) -> bytes | None:
    if name + "Base64" in wire:
        return b64decode(wire[name + "Base64"])
    return None if wire.get(name) is None else str(wire[name]).encode()


class Job:
    def __init__(self, wire: dict[str, Any], handler: Callable[[Message], Awaitable[object]]) -> None:
        headers = {header.get("name", ""): _bytes(header, "value") for header in wire["headers"]}
        place = wire["partition"], wire["offset"]
        self.message = Message(
            _bytes(wire, "key"), _bytes(wire, "value"), headers, *place, wire["deliveries"], wire.get("transaction")
        )
        self.receipt, self.alone, self.started = wire["receipt"], wire.get("alone"), time.monotonic()
        self.handling = asyncio.create_task(self._call(handler))

    async def _call(self, handler: Callable[[Message], Awaitable[object]]) -> None:
        await handler(self.message)
        if self.message.cancelled.is_set():  # The handler may have returned early.
            raise asyncio.CancelledError

    def cancel(self) -> None:
        if not self.message.cancelled.is_set():
            self.message.cancelled.set()
            self.handling.cancel()


class Worker:
    def __init__(
        self,
        nodes: Nodes,
        run: Callable[[Operation[httpx.Response]], Awaitable[httpx.Response]],
        handler: Callable[[Message], Awaitable[object]],
        stopped: Callable[[], bool],
    ) -> None:
        self._nodes, self._run, self._handler, self._stopped = nodes, run, handler, stopped
        self._jobs: dict[asyncio.Task[None], Job] = {}
        self._path, self._lock, self._out_of_time = "", 0.0, False
        self._first_return = self._last_return = -math.inf

    async def work(
        self, topic: str, queue: str, concurrency: int, drain_timeout: float, configs: Mapping[str, str] | None
    ) -> None:
        if not callable(self._handler) or concurrency < 1:
            raise ValueError("a worker needs a handler, and a concurrency from 1")
        self._path, body = (
            f"/topics/{segment(topic)}/queues/{segment(queue)}",
            {"topics": [topic], "configs": dict(configs or {})},
        )
        declared = await self._run(self._nodes._send("PUT", f"/queues/{segment(queue)}", body, stopped=self._stopped))
        for warning in declared.json().get("warnings") or ():
            logger.warning("%s", warning)
        try:
            while not self._stopped():
                if await self._await_at_most(concurrency - 1, 0.25):
                    await self._receive(min(1000, concurrency - len(self._jobs)))
        finally:
            await self._await_at_most(0, drain_timeout)
            self._out_of_time = True
            for job in self._jobs.values():
                job.cancel()
            await self._await_at_most(0, math.inf)

    async def _await_at_most(self, jobs: int, limit: float) -> bool:
        deadline = time.monotonic() + limit
        while len(self._jobs) > jobs and (left := deadline - time.monotonic()) > 0:
            await asyncio.wait(self._jobs, timeout=min(left, 60), return_when=asyncio.FIRST_COMPLETED)
        return len(self._jobs) <= jobs

    async def _receive(self, limit: int) -> None:
        # A shutdown lets this short wait end, or the messages in its response would stay locked.
        busy, path = bool(self._jobs), f"{self._path}/receive?limit={limit}&wait=1"
        try:
            response = await self._run(
                self._nodes._send("POST", path, {}, {"worker-busy": str(busy)}, timeout=30, stopped=self._stopped)
            )
        except UnavailableError as error:
            logger.warning("a worker is waiting: %s", error)
            return await asyncio.sleep(1)
        received = response.json()
        self._lock = received["lockMs"] / 1000
        for wire in received["messages"]:
            if self._stopped():
                await self._settle(wire["receipt"], "return")
            elif wire.get("alone"):
                await self._start_alone(wire, busy)
            else:
                self._start(wire)

    def _start(self, wire: dict[str, Any]) -> None:
        job = Job(wire, self._handler)
        task = asyncio.create_task(self._process(job))
        self._jobs[task] = job
        task.add_done_callback(self._jobs.pop)

    async def _start_alone(self, wire: dict[str, Any], busy: bool) -> None:
        """Keeps the last attempt of a message that may crash the process apart from others, unless the queue has a spare one."""
        receipt, now = wire["receipt"], time.monotonic()
        if not busy:
            self._last_return = -math.inf
            self._start(wire)
            while not await self._await_at_most(0, 1) and not self._stopped():
                if wire.get("spare"):
                    with suppress(StelaError):
                        return await self._acknowledge({"renew": [receipt]})
        elif wire.get("spare") and not any(job.alone for job in self._jobs.values()):
            self._start(wire)
        else:
            # The patience grows, or steady work would starve the message.
            self._first_return, self._last_return = now if now - self._last_return > 3600 else self._first_return, now
            patience = 1 + (now - self._first_return) / 4
            if any(now - job.started > patience for job in self._jobs.values()):
                return await self._settle(receipt, "return", retryAfter={receipt: 2})
            await self._settle(receipt, "return")
            while self._jobs and not self._stopped() and time.monotonic() < now + patience:
                await self._await_at_most(0, 0.25)

    async def _process(self, job: Job) -> None:
        renewal = asyncio.create_task(self._renew(job))
        try:
            try:
                await asyncio.wait([job.handling])
            except asyncio.CancelledError:  # The event loop is closing, and has cancelled the handler too.
                self._out_of_time = True
                raise
            job.handling.result()
        except (Exception, asyncio.CancelledError) as error:
            if self._out_of_time:
                return await self._settle(job.receipt, "return")
            logger.warning("message %d/%d failed", job.message.partition, job.message.offset, exc_info=error)
            await self._settle(
                job.receipt, "reject" if isinstance(error, Reject) else "release", errors={job.receipt: repr(error)[:1000]}
            )
        else:
            await self._settle(job.receipt, "accept")
        finally:
            renewal.cancel()

    async def _renew(self, job: Job) -> None:
        ends = job.started + self._lock
        while (left := ends - time.monotonic()) > 0 and not self._out_of_time:
            await asyncio.sleep(min(self._lock / 3, left))
            sent = time.monotonic()
            try:
                await self._acknowledge({"renew": [job.receipt]}, max(0.1, ends - sent))
                ends = sent + self._lock
            except Exception as error:
                if isinstance(error, RejectedError) and error.kind == "stale-receipt":
                    break
        job.cancel()

    async def _settle(self, receipt: str, outcome: str, **details: object) -> None:
        try:
            try:
                await self._acknowledge({outcome: [receipt], **details})
            except RejectedError as error:
                if error.status not in (400, 501):
                    raise
                # An earlier release takes nothing else.
                await self._acknowledge({"release" if outcome == "return" else outcome: [receipt]})
        except StelaError as error:
            logger.warning("a message may be delivered again: %s", error)

    async def _acknowledge(self, body: object, timeout: float | None = None) -> None:
        response = await self._run(self._nodes._send("POST", self._path + "/acknowledge", body, timeout=timeout))
        self._lock = response.json()["lockMs"] / 1000
