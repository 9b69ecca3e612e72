"""The client for asyncio. Its methods are described in the synchronous one."""

import asyncio
import inspect
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress

import httpx

from . import _operations as operations
from ._events import Appended, Batch, Committed, Condition, Event, Expected, Match, StoredEvent
from ._nodes import Nodes, Operation, T
from ._subscription import Subscription
from ._worker import Message, Worker

BROKEN = (httpx.TransportError, ssl.SSLError)  # With asyncio, httpx lets some errors of TLS through.


async def run(http: httpx.AsyncClient, operation: Operation[T]) -> T:
    result: httpx.Response | Exception | None = None
    while True:
        try:
            step = operation.send(result)
        except StopIteration as end:
            value: T = end.value
            return value
        if not isinstance(step, httpx.Request):
            await asyncio.sleep(step)
            continue
        try:
            result = await http.send(step, stream=step.extensions["live"])
            if not result.is_success:
                await result.aread()
        except BROKEN as error:
            result = error


class AsyncClient(Nodes):
    """Like Client, for asyncio. A write that you cancel may still be stored."""

    def _connect(self) -> None:
        self._http: httpx.AsyncClient = httpx.AsyncClient(**self._http_options())

    def topic(self, name: str) -> "AsyncTopic":
        return AsyncTopic(self, name)

    async def close(self) -> None:
        await self._http.aclose()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _run(self, operation: Operation[T]) -> T:
        return await run(self._http, operation)

    async def _follow(self, subscription: Subscription) -> AsyncGenerator[Batch, None]:
        while not self._http.is_closed:
            async with aclosing(await self._run(subscription.connect())) as response:
                with suppress(*BROKEN):
                    async for chunk in response.aiter_bytes():
                        for batch in subscription.feed(chunk):
                            yield batch


class AsyncTopic:
    """Like Topic, for asyncio."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        self.name, self._client, self._path = name, client, "/topics/" + operations.segment(name)

    def stream(self, key: str) -> "AsyncStream":
        return AsyncStream(self._client, self._path, key)

    async def create(self, *, partitions: int | None = None, configs: Mapping[str, str] | None = None) -> None:
        await self._client._run(operations.create(self._client, self.name, partitions, configs))

    async def append(
        self, events: Sequence[Event], *, expected: Mapping[str, Expected] | None = None, condition: Condition | None = None
    ) -> Committed:
        return await self._client._run(operations.commit(self._client, self._path, events, expected, condition))

    async def read(
        self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None
    ) -> AsyncGenerator[Batch, None]:
        pages = operations.Pages(self._client, self._path + "/events", operations.topic_query(query, prefix, after))
        while pages.query:
            yield await self._client._run(pages.next())

    def subscribe(
        self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None
    ) -> AsyncGenerator[Batch, None]:
        return self._client._follow(Subscription(self._client, self._path, operations.topic_query(query, prefix, after)))

    async def send(self, value: object, key: str | None = None) -> None:
        await self._client._run(operations.send(self._client, self._path, value, key))

    async def work(
        self,
        queue: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        stop: asyncio.Event | None = None,
        concurrency: int = 16,
        drain_timeout: float = 30,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Works until `stop` is set or the task is cancelled, and then finishes its messages."""

        async def call(message: Message) -> None:
            if inspect.isawaitable(result := handler(message)):
                await result

        if not callable(handler):
            raise TypeError("the handler must be a function")
        cancelled = False
        worker = Worker(self._client, self._client._run, call, lambda: cancelled or bool(stop and stop.is_set()))
        task = asyncio.create_task(worker.work(self.name, queue, concurrency, drain_timeout, configs))
        try:
            await asyncio.shield(task)
        except asyncio.CancelledError:
            cancelled = True
            await asyncio.wait([task])
            raise


class AsyncStream:
    """Like Stream, for asyncio."""

    def __init__(self, client: AsyncClient, topic_path: str, key: str) -> None:
        self.key, self._client, self._topic = key, client, topic_path
        self._path = f"{topic_path}/streams/{operations.segment(key)}"

    async def append(self, expected: Expected, events: Sequence[Event]) -> Appended:
        return await self._client._run(operations.append(self._client, self._path, expected, events))

    async def read(
        self, start: int | None = None, *, types: Sequence[str] = (), backward: bool = False
    ) -> AsyncGenerator[StoredEvent, None]:
        pages = operations.Pages(self._client, self._path, operations.stream_query(start, types, backward), self.key)
        while pages.query:
            for event in (await self._client._run(pages.next())).events:
                yield event

    async def subscribe(self, start: int | None = None, *, types: Sequence[str] = ()) -> AsyncGenerator[StoredEvent, None]:
        subscription = Subscription(self._client, self._topic, operations.stream_query(start, types), self.key)
        async with aclosing(self._client._follow(subscription)) as batches:
            async for batch in batches:
                for event in batch.events:
                    yield event

    async def handle(
        self,
        id: str,
        decide: Callable[[list[StoredEvent]], Sequence[Event] | Awaitable[Sequence[Event]]],
        *,
        allow_truncated: bool = False,
    ) -> Appended:
        command = operations.Command(self._client, self._path, id, allow_truncated)
        while True:
            history = [event async for event in self.read()]
            if result := command.find(history):
                return result
            events = decide(history)
            if result := await self._client._run(command.store(await events if isinstance(events, Awaitable) else events)):
                return result
