"""Runs operations on bounded pools of connections.

Each connection has a transport of httpx to itself. A shared transport scans all its connections for each waiting request,
and keeps a connection for ever if its first request is cancelled at the wrong moment.
"""

import asyncio
import encodings.idna  # noqa: F401
import math
import ssl
import threading
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import suppress
from socket import SHUT_RDWR, socket
from typing import Any
from weakref import WeakValueDictionary

import anyio

# The first request would import this module and the encoding above. A fork during that import would deadlock the child.
import httpcore  # noqa: F401
import httpx

from ._errors import ClosedError
from ._nodes import Nodes, Operation

MAX_IDLE = 5.0
BUSY = "all connections are waiting for this node"
BROKEN = (httpx.TransportError, ssl.SSLError)  # With asyncio, httpx lets some errors of TLS through.


class Line[T]:
    """The commands that have conflicted on a stream. `moved` is when one of them has last read the stream."""

    def __init__(self, turn: T) -> None:
        self.turn, self.moved = turn, -math.inf


class Pool[Connection: (httpx.HTTPTransport, httpx.AsyncHTTPTransport)]:
    """Keeps track of connections, without doing any I/O. A connection that is not idle belongs to one request."""

    def __init__(self, nodes: Nodes, create: Callable[..., Connection]) -> None:
        self.closed, self._tls, self._lock = False, nodes._tls, threading.Lock()
        self._create: Callable[..., Connection] = create
        self._open: set[Connection] = set()
        self._idle: list[deque[tuple[float, Connection]]] = [deque() for _ in nodes._urls]  # The oldest comes first.
        self._served = [-math.inf] * len(nodes._urls)  # This is when each node has last served a request.

    def waits(self, request: httpx.Request) -> Iterator[float]:
        """Yields how long to wait for a connection. A request keeps waiting while the node serves those ahead of it."""
        began = time.monotonic()
        while (
            left := max(began, self._served[request.extensions["node"]])
            + request.extensions["timeout"]["pool"]
            - time.monotonic()
        ) > 0:
            yield left

    def queued(self, request: httpx.Request, since: float) -> None:
        """Notes the part of a wait that does not count towards the call's timeout."""
        request.extensions["queued"] = max(0, self._served[request.extensions["node"]] - since)

    def take(self, node: int) -> Connection:
        with self._lock:
            if self.closed:
                raise ClosedError
            if self._idle[node]:
                return self._idle[node].pop()[1]
            self._open.add(connection := self._create(verify=self._tls, trust_env=False))
            return connection

    def put(self, node: int, connection: Connection, status: int) -> Connection | None:
        """Takes a connection back, and returns one that the caller must discard."""
        with self._lock:
            if self.closed:
                return connection
            self._idle[node].append((now := time.monotonic(), connection))
            if status < 429:
                self._served[node] = now
            return next((idle.popleft()[1] for idle in self._idle if idle and now - idle[0][0] > MAX_IDLE), None)

    def forget(self, connection: Connection) -> None:
        with self._lock:
            self._open.discard(connection)

    def close(self) -> list[Connection]:
        with self._lock:
            self.closed = True
            return list(self._open)


class Connections:
    """The connections of one process.

    A subscription counts towards the limit only until its response begins, or subscriptions would block all other calls.
    The subscriber must discard the connection, which is in the response's extensions.
    """

    def __init__(self, nodes: Nodes, limit: int) -> None:
        self.pool = Pool(nodes, httpx.HTTPTransport)
        self.lines: WeakValueDictionary[str, Line[threading.Semaphore]] = WeakValueDictionary()  # See Stream.handle.
        self._sockets: dict[httpx.HTTPTransport, socket] = {}
        self._slots = [threading.Semaphore(limit) for _ in nodes._urls]

    def run[T](self, operation: Operation[T]) -> T:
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
            slots, began = self._slots[step.extensions["node"]], time.monotonic()
            for wait in self.pool.waits(step):
                if slots.acquire(timeout=wait):
                    self.pool.queued(step, began)
                    break
            else:
                result = httpx.PoolTimeout(BUSY)
                continue
            try:
                result = self._exchange(step)
            except (*BROKEN, ClosedError) as error:
                result = error
            finally:
                slots.release()

    def _exchange(self, request: httpx.Request) -> httpx.Response:
        connection = self.pool.take(node := request.extensions["node"])
        try:
            response = connection.handle_request(request)
            self._sockets[connection] = response.extensions["network_stream"].get_extra_info("socket")
            response.request, response.extensions["connection"] = request, connection
            if request.extensions["live"] and response.is_success:
                return response
            response.read()
        except BaseException:
            self.discard(connection)
            raise
        if surplus := self.pool.put(node, connection, response.status_code):
            self.discard(surplus)
        return response

    def discard(self, connection: httpx.HTTPTransport) -> None:
        self.pool.forget(connection)
        with suppress(KeyError, OSError):  # Closing alone would not end a connection that a forked child has inherited.
            self._sockets.pop(connection).shutdown(SHUT_RDWR)
        connection.close()

    def close(self) -> None:
        for connection in self.pool.close():
            self.discard(connection)


class AsyncConnections:
    """Like Connections, for one event loop."""

    def __init__(self, nodes: Nodes) -> None:
        self.pool = Pool(nodes, httpx.AsyncHTTPTransport)
        self.lines: WeakValueDictionary[str, Line[anyio.Semaphore]] = WeakValueDictionary()
        self._slots = [anyio.Semaphore(nodes._connection_limit) for _ in nodes._urls]
        # An event loop has no hook for its end, except that it closes the generators that have started on it.
        self._closer = _close_finally(self.pool)
        with suppress(StopIteration):
            self._closer.asend(None).send(None)

    async def run[T](self, operation: Operation[T]) -> T:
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
            slots, began = self._slots[step.extensions["node"]], time.monotonic()
            for wait in self.pool.waits(step):
                if await acquire(slots, wait):
                    self.pool.queued(step, began)
                    break
            else:
                result = httpx.PoolTimeout(BUSY)
                continue
            try:
                result = await self._exchange(step)
            except (*BROKEN, ClosedError) as error:
                result = error
            finally:
                slots.release()

    async def _exchange(self, request: httpx.Request) -> httpx.Response:
        streams = []

        async def trace(event: str, details: dict[str, Any]) -> None:
            if event == "connection.connect_tcp.complete":  # The transport knows its socket only after the TLS handshake.
                streams.append(details["return_value"])

        request.extensions["trace"] = trace
        connection = self.pool.take(node := request.extensions["node"])
        try:
            response = await connection.handle_async_request(request)
            response.request, response.extensions["connection"] = request, connection
            if request.extensions["live"] and response.is_success:
                return response
            await response.aread()
        except BaseException:
            await self.discard(connection)
            for stream in streams:
                await stream.aclose()
            raise
        if surplus := self.pool.put(node, connection, response.status_code):
            await self.discard(surplus)
        return response

    async def discard(self, connection: httpx.AsyncHTTPTransport) -> None:
        self.pool.forget(connection)
        await connection.aclose()

    async def close(self) -> None:
        if not self.pool.closed:
            await self._closer.aclose()


async def _close_finally(pool: Pool[httpx.AsyncHTTPTransport]) -> AsyncGenerator[None]:
    try:
        yield
    finally:
        for connection in pool.close():
            await connection.aclose()


def running_loop() -> asyncio.AbstractEventLoop:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise RuntimeError("AsyncClient needs asyncio: under trio or another event loop, call Client in a thread") from None


async def acquire(semaphore: anyio.Semaphore, timeout: float) -> bool:
    with suppress(anyio.WouldBlock):
        semaphore.acquire_nowait()
        return True
    with anyio.move_on_after(timeout):
        await semaphore.acquire()
        return True
    return False
