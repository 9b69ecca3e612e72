"""The client for asyncio. Its methods are described in the synchronous one."""

import asyncio
import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, aclosing, suppress
from typing import Literal
from uuid import UUID

import anyio

from . import _operations as operations
from ._connections import BROKEN, AsyncConnections, Line, acquire, running_loop
from ._errors import ClosedError
from ._events import Appended, Batch, Committed, Condition, Event, Expected, Match, StoredEvent
from ._handlers import InTasks
from ._jobs import Headers, Key, Message, send
from ._nodes import Nodes, Operation
from ._queue import Queue
from ._subscription import Subscription
from ._values import Duration
from ._worker import Worker


class AsyncClient(Nodes):
    """Like Client, for any number of event loops. A write that you cancel may still be stored."""

    def _connect(self) -> None:
        self._loops: dict[tuple[int, asyncio.AbstractEventLoop], AsyncConnections] = {}  # The number is the process id.

    def _connections(self) -> AsyncConnections:
        if self._closed:
            raise ClosedError
        here = os.getpid(), running_loop()
        if here not in self._loops or self._loops[here].pool.closed:
            for pid, loop in self._loops.copy():
                if loop.is_closed():
                    self._loops.pop((pid, loop), None)
            self._loops[here] = AsyncConnections(self)
        return self._loops[here]

    def topic(self, name: str) -> AsyncTopic:
        return AsyncTopic(self, name)

    async def close(self) -> None:
        self._closed = True  # Other loops close their connections when they end.
        if connections := self._loops.get((os.getpid(), running_loop())):
            await connections.close()

    async def __aenter__(self) -> AsyncClient:
        self._closed = False
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _run[T](self, operation: Operation[T]) -> T:
        return await self._connections().run(operation)

    async def _follow(self, subscription: Subscription) -> AsyncGenerator[Batch]:
        while not self._closed:
            connections = self._connections()
            response = await connections.run(subscription.connect())
            try:
                with suppress(*BROKEN):
                    async for chunk in response.aiter_bytes():
                        if self._closed:
                            return
                        for batch in subscription.feed(chunk):
                            yield batch
            finally:
                await connections.discard(response.extensions["connection"])


class AsyncTopic:
    """Like Topic, for asyncio."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self.name, self._client, self._path = name, client, "/topics/" + operations.segment(name)

    def stream(self, key: str) -> AsyncStream:
        return AsyncStream(self._client, self._path, key)

    async def create(
        self, *, partitions: int | None = None, configs: Mapping[str, str] | None = None, retention: Duration | None = None
    ) -> None:
        await self._client._run(operations.create(self._client, self.name, partitions, configs, retention))

    async def append(
        self, events: Iterable[Event], *, expected: Mapping[str, Expected] | None = None, condition: Condition | None = None
    ) -> Committed:
        return await self._client._run(operations.commit(self._client, self._path, events, expected, condition))

    async def read(self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None) -> AsyncGenerator[Batch]:
        pages = operations.Pages(self._client, self._path + "/events", operations.topic_query(query, prefix, after))
        while pages.query:
            yield await self._client._run(pages.next())

    def subscribe(self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None) -> AsyncGenerator[Batch]:
        return self._client._follow(Subscription(self._client, self._path, operations.topic_query(query, prefix, after)))

    async def send(
        self,
        value: object,
        key: Key | None = None,
        *,
        delay: Duration | None = None,
        headers: Headers | None = None,
        id: str | UUID | None = None,
    ) -> str:
        return await self._client._run(send(self._client, self._path, value, key, delay, headers, id))

    async def work(
        self,
        queue: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        stop: asyncio.Event | None = None,
        concurrency: int = 16,
        drain_timeout: Duration = 30,
        handler_timeout: Duration | None = None,
        configs: Mapping[str, str] | None = None,
        backoff: Duration | None = None,
        max_backoff: Duration | None = None,
        dead_letters: str | Literal[False] | None = None,
    ) -> None:
        """Works until `stop` is set or the task is cancelled, and then finishes its messages."""
        declared, handlers = Queue(self.name, queue, configs, backoff, max_backoff, dead_letters), InTasks(handler)
        worker = Worker(self._client, declared, handlers, stop, concurrency, drain_timeout, handler_timeout)
        task = asyncio.create_task(handlers.supervise(worker.start, worker.stop))
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            worker.stop()
            # A cancelled scope of anyio cancels the task again at each await, and other callers may repeat it too.
            with anyio.CancelScope(shield=True):
                while not task.done():
                    with suppress(asyncio.CancelledError):
                        await asyncio.wait([task])
            raise


class AsyncStream:
    """Like Stream, for asyncio."""

    def __init__(self, client: AsyncClient, topic_path: str, key: str) -> None:
        self.key, self._client, self._topic = key, client, topic_path
        self._path = f"{topic_path}/streams/{operations.segment(key)}"

    async def append(self, expected: Expected, events: Iterable[Event]) -> Appended:
        return await self._client._run(operations.append(self._client, self._path, expected, events))

    async def read(
        self, start: int | None = None, *, types: Sequence[str] = (), backward: bool = False
    ) -> AsyncGenerator[StoredEvent]:
        pages = operations.Pages(self._client, self._path, operations.stream_query(start, types, backward), self.key)
        while pages.query:
            for event in (await self._client._run(pages.next())).events:
                yield event

    async def subscribe(self, start: int | None = None, *, types: Sequence[str] = ()) -> AsyncGenerator[StoredEvent]:
        subscription = Subscription(self._client, self._topic, operations.stream_query(start, types), self.key)
        async with aclosing(self._client._follow(subscription)) as batches:
            async for batch in batches:
                for event in batch.events:
                    yield event

    async def handle(
        self,
        id: str,
        decide: Callable[[list[StoredEvent]], Iterable[Event] | Awaitable[Iterable[Event]]],
        *,
        allow_truncated: bool = False,
    ) -> Appended:
        command = operations.Command(self._client, self._path, self.key, id, allow_truncated)
        with ExitStack() as held:
            while True:
                history = await self._client._run(operations.load(self._client, self._path, self.key, id))
                if result := command.find(history):
                    return result
                events = decide(history.events)
                if result := await self._client._run(command.store(await events if isinstance(events, Awaitable) else events)):
                    return result
                if command.conflicts == 1:
                    line = self._client._connections().lines.setdefault(self._path, Line(anyio.Semaphore(1)))
                    for wait in command.waits(line):
                        if await acquire(line.turn, wait):
                            held.callback(line.turn.release)
                            command.begin_turn()
                            break
