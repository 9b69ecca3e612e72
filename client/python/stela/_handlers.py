"""Calls the program's handler for a worker: in threads, or in tasks of the program's event loop."""

import asyncio
import inspect
import math
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from multiprocessing.pool import AsyncResult
from typing import Any

from ._connections import running_loop
from ._jobs import Message, message
from ._threads import Threads

MAX_PAUSES = 400  # They add up to two seconds, so that a node that does not respond cannot stop the handlers.
POLL = 0.02  # An AsyncResult takes no callback once it exists, and never gets ready if its process dies.


class Cancellation(threading.Event):
    """A handler that has seen this event may have returned early. One that has not seen it has done its whole job."""

    requested = seen = False

    def set(self) -> None:
        self.requested = True
        super().set()

    def is_set(self) -> bool:
        return self.wait(0)

    def wait(self, timeout: float | None = None) -> bool:
        if result := super().wait(timeout):
            self.seen = True
        return result


class Interrupted(Exception):
    """A job has not run to its end, for a reason that must not cost it an attempt."""


Outcome = BaseException | None


class Job:
    def __init__(self, topic: str, wire: dict[str, Any]) -> None:
        self.cancellation = Cancellation()
        self.topic, self.message = topic, message(topic, wire, self.cancellation)
        self.receipt, self.alone, self.started = wire["receipt"], wire.get("alone"), time.monotonic()
        self.began = math.inf
        """When the handler was called, which may be long after the start if the event loop is blocked."""
        self.future: Future[object] | None = None
        """The call in a pool that the handler has returned."""
        self.has_lost_pool = False
        """Its pool has broken while the job was in it."""

    def __str__(self) -> str:
        """Begins with the position in the form that `stela queue` takes."""
        position = f"{self.topic}/{self.message.partition}/{self.message.offset}"
        return f"{position} (id {self.message.id!r}, attempt {self.message.deliveries})"


class Handlers:
    """The worker's thread calls these methods."""

    def __init__(self, handler: Callable[[Message], object]) -> None:
        if not callable(handler) or inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("the handler must be a function without yield")
        try:
            with suppress(ValueError):  # Some built-in functions have no signature.
                inspect.signature(handler, follow_wrapped=False).bind(None)
        except TypeError as error:
            raise TypeError(f"the handler must take a message as its one argument: {error}") from None
        self._handler, self._context = handler, copy_context()  # Each job gets its own copy of the context.
        self.fatal: BaseException | None = None
        """It stops the worker, which raises it once the other handlers have finished."""
        self.renewals: dict[Job, float] = {}
        """When each unsettled job needs its next renewal. Only the worker's thread changes it."""

    def start(self, job: Job) -> Future[Outcome]:
        raise NotImplementedError

    def cancel(self, job: Job) -> None:
        job.cancellation.set()
        if job.future:
            job.future.cancel()  # This succeeds only if the call is still waiting in its pool.

    def abandon(self) -> None:
        """Makes room for another handler in place of one that may never return."""

    def are_paused(self) -> bool:
        return False

    def are_gone(self) -> bool:
        return False

    def close(self) -> None:
        pass

    def _pauses(self) -> Iterator[float]:
        """Lets the worker catch up before a handler starts, because native code can keep all other threads from running."""
        for _ in range(MAX_PAUSES):
            now = time.monotonic()
            if min(self.renewals.copy().values(), default=now) >= now:
                return
            yield 0.005

    def _outcome(self, job: Job, result: object) -> Outcome:
        if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            return self._misused(f"the handler has returned its work undone ({type(result).__name__}); await or iterate it")
        return Interrupted() if job.cancellation.seen else None

    def _failure(self, job: Job, error: BaseException) -> Outcome:
        return Interrupted() if job.future and job.future.cancelled() else error

    def _misused(self, complaint: str) -> Outcome:
        self.fatal = TypeError(complaint)  # Every other job would fail in the same way.
        return Interrupted()


class InThreads(Handlers):
    def __init__(self, handler: Callable[[Message], object], concurrency: int) -> None:
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler must be a plain function; use AsyncClient for a coroutine")
        super().__init__(handler)
        self._threads = Threads(concurrency)

    def start(self, job: Job) -> Future[Outcome]:
        return self._threads.submit(lambda: self._context.copy().run(self._call, job))

    def abandon(self) -> None:
        self._threads.grow()

    def close(self) -> None:
        self._threads.close()

    def _call(self, job: Job) -> Outcome:
        for pause in self._pauses():
            time.sleep(pause)
        if job.cancellation.is_set():
            return Interrupted()
        job.began = time.monotonic()
        try:
            if inspect.isawaitable(result := self._handler(job.message)):
                return self._misused("the handler has returned a coroutine; use AsyncClient")
            if isinstance(result, Future):
                job.future = result
                result = result.result()
            elif isinstance(result, AsyncResult):
                while not result.ready():
                    if job.cancellation.is_set():
                        return Interrupted()
                    result.wait(POLL)
                result = result.get()
            return self._outcome(job, result)
        except BaseException as error:
            if isinstance(error, (SystemExit, KeyboardInterrupt)):
                self.fatal = error
            return self._failure(job, error)


class InTasks(Handlers):
    def __init__(self, handler: Callable[[Message], object]) -> None:
        super().__init__(handler)
        self._loop = running_loop()
        self._tasks: dict[Job, asyncio.Task[None]] = {}  # Only the loop's thread uses it.
        self._watch: asyncio.Future[None] = self._loop.create_future()

    async def supervise(self, start: Callable[[], Future[None]], stop: Callable[[], None]) -> None:
        """Runs the worker. Only a closing loop cancels this task, which shows in `_watch` before any handler resumes."""
        self._watch = asyncio.wrap_future(ended := start())
        try:
            await self._watch
        except asyncio.CancelledError:
            stop()
            await asyncio.wrap_future(ended)
            raise

    def start(self, job: Job) -> Future[Outcome]:
        outcome: Future[Outcome] = Future()
        outcome.set_running_or_notify_cancel()

        def begin() -> None:
            self._tasks[job] = self._loop.create_task(self._call(job, outcome))
            self._tasks[job].add_done_callback(end)

        def end(_: object) -> None:
            del self._tasks[job]
            if not outcome.done():
                outcome.set_result(Interrupted())

        self._loop.call_soon_threadsafe(begin, context=self._context)
        return outcome

    def cancel(self, job: Job) -> None:
        def interrupt() -> None:
            if task := self._tasks.get(job):
                job.cancellation.seen = True
                task.cancel()

        if not job.cancellation.requested:
            super().cancel(job)
            with suppress(RuntimeError):  # The loop is closed.
                self._loop.call_soon_threadsafe(interrupt)

    def are_paused(self) -> bool:
        return not self._loop.is_running()

    def are_gone(self) -> bool:
        return self._loop.is_closed()

    async def _call(self, job: Job, outcome: Future[Outcome]) -> None:
        """Reports the outcome in the handler's last step, because the next task may block the loop."""
        for pause in self._pauses():
            await asyncio.sleep(pause)
        if job.cancellation.requested or self._watch.cancelled():
            return
        job.began = time.monotonic()
        try:
            result = self._handler(job.message)
            result = await result if inspect.isawaitable(result) else result
            if isinstance(result, (Future, asyncio.Future)):  # The job is still running in an executor or another task.
                job.future = result if isinstance(result, Future) else None
                result = await asyncio.wrap_future(result)
            elif isinstance(result, AsyncResult):
                while not result.ready():
                    await asyncio.sleep(POLL)
                result = result.get()
            failure = self._outcome(job, result)
        except SystemExit, KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as error:  # A task group's error need not be an Exception.
            failure = self._failure(job, error)
        outcome.set_result(Interrupted() if self._watch.cancelled() else failure)
