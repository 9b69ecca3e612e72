import os
import threading
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Literal
from uuid import UUID

from . import _operations as operations
from ._connections import BROKEN, Connections, Line
from ._errors import ClosedError
from ._events import Appended, Batch, Committed, Condition, Event, Expected, Match, StoredEvent
from ._handlers import InThreads
from ._jobs import Headers, Key, Message, send
from ._nodes import Nodes, Operation
from ._queue import Queue
from ._subscription import Subscription
from ._values import Duration
from ._worker import Worker


class Client(Nodes):
    """A client of one cluster. Threads and forked processes may share it."""

    def _connect(self) -> None:
        self._processes: dict[int, Connections] = {}  # A forked child never touches the entry of its parent.

    def _connections(self) -> Connections:
        if self._closed:
            raise ClosedError
        return self._processes.get(pid := os.getpid()) or self._processes.setdefault(
            pid, Connections(self, self._connection_limit)
        )

    def topic(self, name: str) -> Topic:
        return Topic(self, name)

    def close(self) -> None:
        """Closes the connections, which ends the subscriptions. Stop the workers first."""
        self._closed = True
        if connections := self._processes.pop(os.getpid(), None):
            connections.close()

    def __enter__(self) -> Client:
        self._closed = False
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run[T](self, operation: Operation[T]) -> T:
        return self._connections().run(operation)

    def _follow(self, subscription: Subscription) -> Generator[Batch]:
        while not self._closed:
            pid, connections = os.getpid(), self._connections()
            response = connections.run(subscription.connect())
            chunks = response.iter_bytes()  # Without this reference, the socket would be closed before it is discarded.
            try:
                with suppress(*BROKEN):
                    for chunk in chunks:
                        yield from subscription.feed(chunk)
                        if os.getpid() != pid:  # A forked child resumes on a connection of its own.
                            break
            finally:
                if os.getpid() == pid:
                    connections.discard(response.extensions["connection"])


class Topic:
    """A topic with its streams and queues."""

    def __init__(self, client: Client, name: str) -> None:
        self.name, self._client, self._path = name, client, "/topics/" + operations.segment(name)

    def stream(self, key: str) -> Stream:
        return Stream(self._client, self._path, key)

    def create(
        self, *, partitions: int | None = None, configs: Mapping[str, str] | None = None, retention: Duration | None = None
    ) -> None:
        """Creates an event store, or with `retention` a topic whose finished jobs expire. An existing topic stays as it is."""
        self._client._run(operations.create(self._client, self.name, partitions, configs, retention))

    def append(
        self, events: Iterable[Event], *, expected: Mapping[str, Expected] | None = None, condition: Condition | None = None
    ) -> Committed:
        """Stores all events or none, each in the stream of its key. The topic must have one partition."""
        return self._client._run(operations.commit(self._client, self._path, events, expected, condition))

    def read(self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None) -> Generator[Batch]:
        """Yields the stored events of all streams in at least one batch. The last cursor suits a Condition."""
        pages = operations.Pages(self._client, self._path + "/events", operations.topic_query(query, prefix, after))
        while pages.query:
            yield self._client._run(pages.next())

    def subscribe(self, query: Sequence[Match] = (), *, prefix: str = "", after: str | None = None) -> Generator[Batch]:
        """Yields stored events and then new ones, each once. `after` is a cursor, or "end"."""
        return self._client._follow(Subscription(self._client, self._path, operations.topic_query(query, prefix, after)))

    def send(
        self,
        value: object,
        key: Key | None = None,
        *,
        delay: Duration | None = None,
        headers: Headers | None = None,
        id: str | UUID | None = None,
    ) -> str:
        """Writes one record, such as a job: bytes as they are, and anything else as JSON.

        It returns the id, by default a random one, which the handler gets as `message.id`. The client does not repeat a
        record that may have been stored. `delay` is in seconds, and needs a queue that has delays turned on.
        """
        return self._client._run(send(self._client, self._path, value, key, delay, headers, id))

    def work(
        self,
        queue: str,
        handler: Callable[[Message], object],
        *,
        stop: threading.Event | None = None,
        concurrency: int = 16,
        drain_timeout: Duration = 30,
        handler_timeout: Duration | None = None,
        configs: Mapping[str, str] | None = None,
        backoff: Duration | None = None,
        max_backoff: Duration | None = None,
        dead_letters: str | Literal[False] | None = None,
    ) -> None:
        """Declares a queue on this topic, and calls the handler in threads until `stop` is set or Ctrl-C.

        A handler accepts its message by returning, and has it delivered again by raising. The worker finishes its
        messages before it returns. After `drain_timeout` it sets their `cancelled`, and hands back those whose
        handlers have seen that. A handler that runs for `handler_timeout` is cancelled too, and its attempt fails.

        A failed message waits for `backoff` seconds, which double up to `max_backoff`. After its last attempt it goes to
        the topic `dead_letters`, or with False nowhere.
        """
        declared = Queue(self.name, queue, configs, backoff, max_backoff, dead_letters)
        worker = Worker(
            self._client, declared, InThreads(handler, concurrency), stop, concurrency, drain_timeout, handler_timeout
        )
        finished = threading.Lock()  # Unlike a wait for a future, a wait for a plain lock can be interrupted at any point.
        finished.acquire()
        ended = worker.start()
        ended.add_done_callback(lambda _: finished.release())
        try:
            # Any thread may receive a signal, but Python runs its handler only when the main thread wakes up.
            while not finished.acquire(timeout=0.1):
                pass
            ended.result()
        finally:  # Ctrl-C interrupts only the wait above.
            worker.stop()
            ended.exception()


class Stream:
    """The events of one key."""

    def __init__(self, client: Client, topic_path: str, key: str) -> None:
        self.key, self._client, self._topic = key, client, topic_path
        self._path = f"{topic_path}/streams/{operations.segment(key)}"

    def append(self, expected: Expected, events: Iterable[Event]) -> Appended:
        """Stores all events, or raises ConflictError if the stream is at another version."""
        return self._client._run(operations.append(self._client, self._path, expected, events))

    def read(self, start: int | None = None, *, types: Sequence[str] = (), backward: bool = False) -> Generator[StoredEvent]:
        """Yields the events from a version on, including all that were acknowledged before the call."""
        pages = operations.Pages(self._client, self._path, operations.stream_query(start, types, backward), self.key)
        while pages.query:
            yield from self._client._run(pages.next()).events

    def subscribe(self, start: int | None = None, *, types: Sequence[str] = ()) -> Generator[StoredEvent]:
        """Yields stored events and then new ones, each once."""
        for batch in self._client._follow(
            Subscription(self._client, self._topic, operations.stream_query(start, types), self.key)
        ):
            yield from batch.events

    def handle(
        self, id: str, decide: Callable[[list[StoredEvent]], Iterable[Event]], *, allow_truncated: bool = False
    ) -> Appended:
        """Loads the stream, and appends what `decide` returns. After a conflict it decides again.

        The events get the ids `id/0`, `id/1` and so on, so a command takes effect once in a stream, whoever repeats it.
        A truncated stream has forgotten its earlier commands, and needs `allow_truncated`.
        """
        command = operations.Command(self._client, self._path, self.key, id, allow_truncated)
        with ExitStack() as held:
            while True:
                history = self._client._run(operations.load(self._client, self._path, self.key, id))
                if result := command.find(history) or self._client._run(command.store(decide(history.events))):
                    return result
                if command.conflicts == 1:  # Competing commands take turns, or each round would have only one winner.
                    line = self._client._connections().lines.setdefault(self._path, Line(threading.Semaphore()))
                    for wait in command.waits(line):
                        if line.turn.acquire(timeout=wait):
                            held.callback(line.turn.release)
                            command.begin_turn()
                            break
