"""Receives jobs, renews their locks and acknowledges them.

A worker has its own thread, event loop and connections, so neither a blocking handler nor a burst of calls delays that work.
"""

import asyncio
import atexit
import math
import os
import threading
import time
from concurrent.futures import BrokenExecutor, Future
from contextlib import closing, suppress
from contextvars import copy_context
from typing import Any

from ._connections import Connections
from ._errors import ClosedError, RejectedError, StelaError, UnavailableError
from ._failures import causes, describe, is_from_submit, members
from ._handlers import Handlers, Interrupted, Job, Outcome
from ._jobs import Reject, is_early
from ._nodes import Nodes, Operation, logger
from ._outcomes import Outcomes
from ._queue import Queue
from ._threads import Threads, check_real_threads
from ._values import Duration, seconds

MAX_REQUESTS = 16
GRACE = 1  # This many seconds after its time limit, a handler is abandoned.


class HandlerTimeout(Exception):
    """A handler has run for longer than `handler_timeout`."""


class Worker:
    """Other threads only call `start` and `stop`, and set `_exiting`."""

    def __init__(
        self,
        nodes: Nodes,
        queue: Queue,
        handlers: Handlers,
        stop: threading.Event | asyncio.Event | None,
        concurrency: int,
        drain_timeout: Duration,
        handler_timeout: Duration | None,
    ) -> None:
        check_real_threads()
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError("the concurrency must be a whole number from 1")
        if stop is not None and not hasattr(stop, "is_set"):
            raise TypeError("stop must be an Event of threading, asyncio or multiprocessing")
        if nodes._closed:
            raise ClosedError
        self._nodes, self._queue, self._handlers, self._stop = nodes, queue, handlers, stop
        self._concurrency, self._drain_timeout = concurrency, seconds("drain_timeout", drain_timeout)
        self._time_limit = math.inf if handler_timeout is None else seconds("handler_timeout", handler_timeout)
        if not self._time_limit:
            raise ValueError("a handler_timeout of 0 would fail every job: use None for no limit")
        # The requests block threads, because asyncio cannot resolve host names once the main thread has ended.
        self._connections, self._requests, self._context = Connections(nodes, MAX_REQUESTS), Threads(MAX_REQUESTS), copy_context()
        self._jobs: dict[asyncio.Task[None], Job] = {}
        self._path, self._lock, self._outcomes = queue.path, 0.0, Outcomes(self._acknowledge)
        self._stopping = self._exiting = self._has_warned = False
        self._first_return = self._last_return = -math.inf

    def start(self) -> Future[None]:
        def finish() -> None:
            if os.getpid() == pid:  # A forked child inherits this hook, but not the thread.
                self._stopping = self._exiting = True
                ended.exception()

        with closing(Threads(1)) as thread:
            pid, ended = os.getpid(), thread.submit(lambda: asyncio.run(self._work()))
        atexit.register(finish)
        ended.add_done_callback(lambda _: None if self._exiting else atexit.unregister(finish))
        return ended

    def stop(self) -> None:
        self._stopping = True

    def _is_told_to_stop(self) -> bool:
        return self._stopping or bool(self._stop and self._stop.is_set())

    def _stopped(self) -> bool:
        return self._is_told_to_stop() or self._nodes._closed or bool(self._handlers.fatal) or self._handlers.are_gone()

    async def _run[T](self, operation: Operation[T]) -> T:
        return await asyncio.wrap_future(
            self._requests.submit(lambda: self._context.copy().run(self._connections.run, operation))
        )

    async def _work(self) -> None:
        with closing(self._connections), closing(self._requests), closing(self._handlers):
            await self._run(self._queue.declare(self._nodes, self._stopped))
            try:
                while not self._stopped():
                    if self._handlers.are_paused():
                        await asyncio.sleep(0.05)
                    elif await self._await_at_most(self._concurrency - 1, 0.25) and not self._stopped():
                        await self._receive(min(1000, self._concurrency - len(self._jobs)))
            finally:
                await self._drain()
        if self._handlers.fatal:
            raise self._handlers.fatal
        if self._nodes._closed and not self._is_told_to_stop():
            raise ClosedError

    async def _drain(self) -> None:
        await self._await_at_most(0, self._drain_timeout)
        for job in self._jobs.values():
            self._handlers.cancel(job)
        if not await self._await_at_most(0, 2):
            logger.warning("a worker is waiting for %d handlers that ignore their cancellation", len(self._jobs))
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
                await self._outcomes.settle(wire["receipt"], "return")
            elif wire.get("alone"):
                await self._start_alone(wire, busy)
            else:
                self._start(wire)

    def _start(self, wire: dict[str, Any]) -> None:
        job = Job(self._queue.topic, wire)
        if not self._has_warned and is_early(job.message):
            self._has_warned = True
            logger.warning("a delayed job has come early: run `stela queue alter %s --delays`", self._queue.name)
        task = asyncio.create_task(self._process(job))
        self._jobs[task], self._handlers.renewals[job] = job, job.started + self._lock / 3
        task.add_done_callback(self._jobs.pop)

    async def _start_alone(self, wire: dict[str, Any], busy: bool) -> None:
        """Keeps a message that may crash a process apart from others, unless the queue has a spare attempt."""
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
                return await self._outcomes.settle(receipt, "return", retryAfter=2)
            await self._outcomes.settle(receipt, "return")
            while self._jobs and not self._stopped() and time.monotonic() < now + patience:
                await self._await_at_most(0, 0.25)

    async def _process(self, job: Job) -> None:
        renewal: asyncio.Handle | asyncio.Task[None]

        def begin_renewals() -> None:
            nonlocal renewal
            renewal = asyncio.create_task(self._renew(job, ends))

        # Most jobs end before their first renewal, and a timer costs less than a task.
        ends, wait = job.started + self._lock, self._handlers.renewals[job] - time.monotonic()
        renewal = asyncio.get_running_loop().call_later(wait, begin_renewals)
        try:
            if (error := await self._handle(job)) is None:
                await self._outcomes.settle(job.receipt, "accept")
            else:
                await self._fail(job, error)
        finally:
            renewal.cancel()
            del self._handlers.renewals[job]

    async def _fail(self, job: Job, error: BaseException) -> None:
        """Uses an attempt only if the job may be at fault."""
        errors, receipt = members(error), job.receipt
        is_rejected = any(isinstance(member, Reject) for member in errors)
        if not is_rejected:
            if unusable := next(filter(is_from_submit, causes(error)), None):
                self._handlers.fatal = unusable
            # A handler also fails when its program closes the client or exits, which says nothing about the job.
            is_closed = self._nodes._closed and any(isinstance(cause, ClosedError) for cause in causes(error))
            is_cut = isinstance(error, Interrupted) or job.cancellation.seen or is_closed or self._exiting
            if unusable or is_cut and not isinstance(error, HandlerTimeout):
                return await self._outcomes.settle(receipt, "return")
        logger.warning("message %s failed", job, exc_info=error)
        if all(isinstance(member, UnavailableError) and member._client_id == id(self._nodes) for member in errors):
            return await self._outcomes.settle(receipt, "return", retryAfter=2)  # An outage is not the job's fault.
        # Any other error after a close may be its cause or its effect, so the queue repeats the attempt, but not for ever.
        is_closing = self._nodes._closed and not isinstance(error, HandlerTimeout)
        if not is_rejected and (is_closing or await self._shares_breakage(job, error)):
            # The error makes the queue deliver each job alone, so that one that kills its process can be told from the others.
            return await self._outcomes.settle(receipt, "return", errors=describe(error))
        await self._outcomes.settle(receipt, "reject" if is_rejected else "release", errors=describe(error))

    async def _shares_breakage(self, job: Job, error: BaseException) -> bool:
        """A pool that loses a process fails all its calls, and does not say which of them that process had."""
        job.has_lost_pool = any(isinstance(cause, BrokenExecutor) for cause in causes(error))
        if not job.has_lost_pool:
            return False
        others = [other for other in self._jobs.values() if other is not job]
        await asyncio.sleep(1)  # Meanwhile the other handlers get the error, and then wait here too.
        return any(other.has_lost_pool for other in others)

    async def _handle(self, job: Job) -> Outcome:
        try:
            outcome = asyncio.wrap_future(self._handlers.start(job))
        except RuntimeError as error:  # No thread can start, or the program's event loop is closed.
            self._handlers.fatal = error
            return Interrupted()
        long, is_running_in_pool = self._lock, False
        while not outcome.done() and (left := job.began + self._time_limit - time.monotonic()) > 0:
            if self._handlers.are_gone() or self._exiting and (job.cancellation.requested or self._handlers.are_paused()):
                outcome.cancel()
                return Interrupted()
            if (age := time.monotonic() - job.started) >= long:
                logger.warning("message %s is still running after %d s; if its handler hangs, set handler_timeout", job, age)
                long = 2 * age
            await asyncio.wait([outcome], timeout=min(1, left, self._time_limit))
            if not is_running_in_pool and job.future and job.future.running():  # Its wait for a busy pool does not count.
                is_running_in_pool, job.began = True, time.monotonic()
        return outcome.result() if outcome.done() else await self._time_out(job, outcome)

    async def _time_out(self, job: Job, outcome: asyncio.Future[Outcome]) -> Outcome:
        """Cancels a handler, and abandons it if it goes on, because the worker would otherwise renew its lock for ever."""
        self._handlers.cancel(job)
        if job.future and job.future.cancelled():  # The job has only waited for a pool that is busy with others.
            return Interrupted()
        complaint = f"the handler timed out after {self._time_limit:g} s"
        if not (await asyncio.wait([outcome], timeout=GRACE))[0]:
            outcome.cancel()
            self._handlers.abandon()
            return HandlerTimeout(complaint + ", and is still running")
        if (error := outcome.result()) is None or any(isinstance(member, Reject) for member in members(error)):
            return error
        timeout = HandlerTimeout(complaint)
        timeout.__cause__ = None if isinstance(error, Interrupted) else error  # Its traceback shows where the handler was.
        return timeout

    async def _renew(self, job: Job, ends: float) -> None:
        """Asks at least once, because only the queue knows whether a late renewal is too late."""
        renewals = self._handlers.renewals
        while True:
            sent = time.monotonic()
            try:
                await self._acknowledge({"renew": [job.receipt]}, max(0.1, ends - sent))
                ends = sent + self._lock
            except Exception as error:
                if isinstance(error, RejectedError) and error.kind == "stale-receipt":
                    break
            renewals[job] = (now := time.monotonic()) + self._lock / 3
            if now >= ends:
                break
            await asyncio.sleep(min(renewals[job], ends) - now)
        renewals[job] = math.inf
        self._handlers.cancel(job)

    async def _acknowledge(self, body: object, timeout: float | None = None) -> None:
        response = await self._run(self._nodes._send("POST", self._path + "/acknowledge", body, timeout=timeout))
        self._lock = response.json()["lockMs"] / 1000
