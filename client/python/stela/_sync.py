import asyncio
import inspect
import threading
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial

import httpx

from . import _async
from . import _operations as operations
from ._events import Appended, Batch, Committed, Condition, Event, Expected, Match, StoredEvent
from ._nodes import Nodes, Operation, T
from ._subscription import Subscription
from ._worker import Message, Worker


class Client(Nodes):
    """A client of one cluster. Threads may share it."""

    def _connect(self) -> None:
        self._http: httpx.Client = httpx.Client(**self._http_options())

    def topic(self, name: str) -> "Topic":
        return Topic(self, name)

    def close(self) -> None:
        """Closes the connections, which ends the subscriptions. Stop the workers first."""
        self._http.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, operation: Operation[T]) -> T:
        result: httpx.Response | Exception | None = None
        while True:
            try:
                step = operation.send(result)
            except StopIteration as end:
                value: T = end.value
                return value
            if not isinstance(step, httpx.Request):
                time.sleep(step)
                continue
            try:
                result = self._http.send(step, stream=step.extensions["live"])
                if not result.is_success:
                    result.read()
            except httpx.TransportError as error:
                result = error

    def _follow(self, subscription: Subscription) -> Generator[Batch, None, None]:
        while not self._http.is_closed:
            with closing(self._run(subscription.connect())) as response, suppress(httpx.TransportError):
                for chunk in response.iter_bytes():
                    yield from subscription.feed(chunk)


class Topic:
    """A topic with its streams and queues."""

    def __init__(self, client: Client, name: str) -> None:
        self.name, self._client, self._path = name, client, "/topics/" + operations.segment(name)

    def stream(self, key: str) -> "Stream":
        return Stream(self._client, self._path, key)

    def create(self, *, partitions: int | None = None, configs: Mapping[str, str] | None = None) -> None:
        """Creates the topic, by default as an event store. An existing one stays as it is."""
        self._client._run(operations.create(self._client, self.name, partitions, configs))

    def append(
        self, events: Sequence[Event], *, expected: Mapping[str, Expected] | None = None, condition: Condition | None = None
    ) -> Committed:
        """Stores all events or none, each in the stream of its key. The topic must have one partition."""
        return self._client._run(operations.commit(self._client, self._path, events, expected, condition))

    def read(self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None) -> Generator[Batch, None, None]:
        """Yields the stored events of all streams in at least one batch. The last cursor suits a Condition."""
        pages = operations.Pages(self._client, self._path + "/events", operations.topic_query(query, prefix, after))
        while pages.query:
            yield self._client._run(pages.next())

    def subscribe(
        self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None
    ) -> Generator[Batch, None, None]:
        """Yields stored events and then new ones, each once. `after` is a cursor, or "end"."""
        return self._client._follow(Subscription(self._client, self._path, operations.topic_query(query, prefix, after)))

    def send(self, value: object, key: str | None = None) -> None:
        """Writes one record, such as a job: bytes as they are, and anything else as JSON. It has no id, so it is sent once."""
        self._client._run(operations.send(self._client, self._path, value, key))

    def work(
        self,
        queue: str,
        handler: Callable[[Message], object],
        *,
        stop: threading.Event | None = None,
        concurrency: int = 16,
        drain_timeout: float = 30,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Declares a queue on this topic, and calls the handler in threads until `stop` is set or Ctrl-C.

        A handler accepts its message by returning, and has it delivered again by raising. The worker finishes its
        messages before it returns. After `drain_timeout` it sets their `cancelled`, and hands them back.
        """
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise TypeError("the handler must be a plain function; use AsyncClient for a coroutine")

        def call(message: Message) -> None:
            try:
                if inspect.isawaitable(handler(message)):
                    raise TypeError("the handler has returned a coroutine; use AsyncClient")
            except StopIteration as error:  # A future cannot carry it.
                raise RuntimeError("the handler raised StopIteration") from error
            except SystemExit as error:  # The other handlers finish first.
                exits.append(error)
                raise RuntimeError("the handler has ended the program") from error

        async def call_in_thread(message: Message) -> None:
            running = asyncio.wrap_future(threads.submit(call, message))
            with suppress(asyncio.CancelledError):  # A thread cannot be cancelled, so it keeps its place until it ends.
                await asyncio.wait([running])
            await running

        async def work() -> None:
            async with httpx.AsyncClient(**self._client._http_options()) as http:
                worker = Worker(
                    self._client,
                    partial(_async.run, http),
                    call_in_thread,
                    lambda: ended or bool(exits or stop and stop.is_set()),
                )
                await worker.work(self.name, queue, concurrency, drain_timeout, configs)

        ended = False
        exits: list[SystemExit] = []
        # The event loop has a thread of its own, so that Ctrl-C interrupts only this wait.
        with ThreadPoolExecutor(concurrency) as threads, ThreadPoolExecutor(1) as loop:
            try:
                loop.submit(asyncio.run, work()).result()
            finally:
                ended = True
        if exits:
            raise exits[0]


class Stream:
    """The events of one key."""

    def __init__(self, client: Client, topic_path: str, key: str) -> None:
        self.key, self._client, self._topic = key, client, topic_path
        self._path = f"{topic_path}/streams/{operations.segment(key)}"

    def append(self, expected: Expected, events: Sequence[Event]) -> Appended:
        """Stores all events, or raises ConflictError if the stream is at another version."""
        return self._client._run(operations.append(self._client, self._path, expected, events))

    def read(
        self, start: int | None = None, *, types: Sequence[str] = (), backward: bool = False
    ) -> Generator[StoredEvent, None, None]:
        """Yields the events from a version on, including all that were acknowledged before the call."""
        pages = operations.Pages(self._client, self._path, operations.stream_query(start, types, backward), self.key)
        while pages.query:
            yield from self._client._run(pages.next()).events

    def subscribe(self, start: int | None = None, *, types: Sequence[str] = ()) -> Generator[StoredEvent, None, None]:
        """Yields stored events and then new ones, each once."""
        for batch in self._client._follow(
            Subscription(self._client, self._topic, operations.stream_query(start, types), self.key)
        ):
            yield from batch.events

    def handle(
        self, id: str, decide: Callable[[list[StoredEvent]], Sequence[Event]], *, allow_truncated: bool = False
    ) -> Appended:
        """Loads the stream, and appends what `decide` returns. After a conflict it decides again.

        The events get the ids `id/0`, `id/1` and so on, so a command takes effect once in a stream, whoever repeats it.
        A truncated stream has forgotten its earlier commands, and needs `allow_truncated`.
        """
        command = operations.Command(self._client, self._path, id, allow_truncated)
        while True:
            history = list(self.read())
            if result := command.find(history) or self._client._run(command.store(decide(history))):
                return result
