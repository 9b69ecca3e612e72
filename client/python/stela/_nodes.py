"""Chooses the node for each attempt, without doing any I/O.

An operation is a generator. It yields requests and pauses, and gets the responses, so that both clients can run it.
"""

import inspect
import logging
import os
import random
import re
import ssl
import time
from base64 import b64encode
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import Any, Literal

import httpx

from ._cache import Cache
from ._errors import ClosedError, ConflictError, OutcomeUnknownError, RejectedError, UnavailableError, rejection
from ._events import names
from ._values import Duration, Encoder, seconds, to_json

type Operation[T] = Generator[httpx.Request | float, Any, T]

EVENT_STREAM = "text/event-stream"
MAX_SILENCE = 15.0  # A node sends a heartbeat every three seconds.
UNSENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
ASYNC_TOKEN = "the token function must return a string and cannot be async: refresh the token in a task, and return the latest"

logger = logging.getLogger("stela")


def backoff(failures: float) -> float:
    return random.uniform(0, min(1, 0.01 * 2 ** min(failures, 7)))


class TokenError(Exception):
    """The token function has raised an exception, so the attempt was not sent."""


class Nodes:
    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        *,
        source: str = "/stela-client",
        timeout: Duration = 30,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        user: str | None = None,
        password: str | None = None,
        token: str | Callable[[], str] | None = None,
        encoder: Encoder | None = None,
        cache_bytes: int = 32 << 20,
        connections: int = 32,
    ) -> None:
        """Creates a client, which connects when it is first used.

        Args:
            nodes: The HTTP addresses of the nodes, as host:port or as URLs. Default: the local node.
            source: Names this program in its events.
            timeout: For how many seconds a call tries the nodes.
            ca: A PEM file with the cluster's authority.
            cert: A PEM file with a client's certificate and key.
            token: An OpenID token, or a function that is asked for one before each request. The function cannot be async.
                If it raises an exception, the call retries until its timeout.
            encoder: Returns what to store for a value that JSON lacks. It leaves a value to the client's own
                conversions by returning None or raising TypeError.
            cache_bytes: How much of the streams `handle` keeps in each process. 0 turns the cache off.
            connections: How many requests each process or event loop sends to a node at once.
        """
        if bool(user) != bool(password) or (user and token):
            raise ValueError("give either a user with a password, or a token")
        if inspect.iscoroutinefunction(token):
            raise TypeError(ASYNC_TOKEN)
        if not (timeout := seconds("timeout", timeout)):
            raise ValueError("the timeout must be a positive number of seconds")
        if encoder is not None and (
            not callable(encoder) or hasattr(encoder, "iterencode") or inspect.iscoroutinefunction(encoder)
        ):
            raise TypeError("the encoder must be a plain function of one value, such as the method default of a JSONEncoder")
        if type(cache_bytes) is not int or cache_bytes < 0:
            raise ValueError("cache_bytes must be a whole number from 0")
        if type(connections) is not int or connections < 1:
            raise ValueError("connections must be a whole number from 1")
        self._encoder, self._cache_bytes, self._connection_limit, self._closed = encoder, cache_bytes, connections, False
        self._caches: dict[int, Cache] = {}  # Each process has its own, because a fork may copy a lock that is held.
        self._urls: list[str] = []
        for node in map(str.strip, ",".join(names("127.0.0.1:9644" if nodes is None else nodes)).split(",")):
            try:
                url = httpx.URL(node if "://" in node else f"{'https' if ca or cert else 'http'}://{node}")
            except httpx.InvalidURL:
                if "@" not in node:
                    raise
                url = httpx.URL()  # The error may quote a password.
            if not url.host or url.userinfo or url.scheme not in ("http", "https"):
                raise ValueError("an address must be host:port, or an HTTP URL without a login")
            if url.scheme == "http" and (
                ca or cert or (user or token) and not re.fullmatch(r"localhost|127\.[\d.]+|::1", url.host)
            ):
                raise ValueError(f"{url} is not encrypted: use https://")
            self._urls.append(str(url).rstrip("/"))
        self._tls = ssl.create_default_context(cafile=ca)
        if cert:
            self._tls.load_cert_chain(cert)
        self._source, self._timeout, self._token, self._node = source, timeout, token, 0
        self._headers = {"content-type": "application/json"}
        if user:
            self._headers["authorization"] = "Basic " + b64encode(f"{user}:{password}".encode()).decode()
        self._connect()

    def _connect(self) -> None:
        raise NotImplementedError

    def _cache(self) -> Cache:
        return self._caches.get(pid := os.getpid()) or self._caches.setdefault(pid, Cache(self._cache_bytes))

    def _avoid(self, request: httpx.Request) -> None:
        """Sends later requests to the next node."""
        if request.extensions["node"] == self._node:
            self._node = (self._node + 1) % len(self._urls)

    def _current_token(self) -> str:
        try:
            token = self._token() if callable(self._token) else self._token
        except Exception as error:
            if self._closed:  # Otherwise a closed client would keep retrying.
                raise ClosedError from error
            raise TokenError(f"the token function failed: {type(error).__name__}: {error}") from error
        if not isinstance(token, str):
            raise TypeError(ASYNC_TOKEN)
        return token.strip()

    def _request(self, method: str, path: str, content: bytes | None, extra: Mapping[str, str], limit: float) -> httpx.Request:
        headers, node = {**self._headers, **extra}, self._node
        if self._token:
            headers["authorization"] = "Bearer " + self._current_token()
            if re.search("[^ -~]", headers["authorization"]):
                raise ValueError("the token must be one line of ASCII")
        live = headers.get("accept") == EVENT_STREAM
        timeout = {"connect": limit, "write": limit, "pool": limit, "read": limit}
        extensions = {"timeout": timeout, "node": node, "live": live}
        return httpx.Request(method, f"{self._urls[node]}/v1{path}", content=content, headers=headers, extensions=extensions)

    def _send(
        self,
        method: str,
        path: str,
        body: object = None,
        headers: Mapping[str, str] | None = None,
        *,
        write: Literal["repeatable", "once"] | None = None,
        timeout: float | None = None,
        stopped: Callable[[], bool] = lambda: False,
    ) -> Operation[httpx.Response]:
        """Tries the nodes. `write` says that the request stores something, and whether the cluster recognizes a repeat."""
        content, timeout = None if body is None else to_json(body).encode(), timeout or self._timeout
        deadline, may_be_stored, failures, bad_handshakes = time.monotonic() + timeout, False, 0, 0

        def may_retry(wait: float) -> bool:
            return not stopped() and time.monotonic() + 2 * wait + 0.05 <= deadline

        def failure(reason: str) -> Exception:
            if write and may_be_stored:
                return OutcomeUnknownError(f"the write may have been stored: {reason}")
            unavailable = UnavailableError(f"no node has served the request: {reason}")
            unavailable._client_id = id(self)
            return unavailable

        while True:
            limit = max(0.05, min(deadline - time.monotonic(), timeout / min(3, len(self._urls))))
            try:
                request = self._request(method, path, content, headers or {}, limit)
            except Exception as unsent:
                failures += 1
                wait = backoff(failures)
                if isinstance(unsent, TokenError) and may_retry(wait):
                    yield wait
                    continue
                if isinstance(unsent, TokenError) or write and may_be_stored:
                    raise failure(str(unsent)) from unsent
                raise
            result: httpx.Response | Exception = yield request
            deadline += request.extensions.get("queued", 0)
            if isinstance(result, ClosedError):
                raise failure(str(result)) if write and may_be_stored else result
            if isinstance(result, httpx.Response) and result.is_success:
                if path.startswith("/topics/") and not request.extensions["live"]:
                    # The program's versions are counted in this history. A restore begins another one.
                    self._headers.setdefault("stela-history", result.headers.get("stela-history", "0"))
                request.extensions["timeout"]["read"] = MAX_SILENCE  # This concerns only the body of a subscription.
                return result
            if isinstance(result, httpx.RemoteProtocolError) and "bytearray(" in str(result):
                # The parser and its causes quote a malformed response, which may repeat the login.
                result = httpx.RemoteProtocolError(str(result).partition("bytearray(")[0] + "(hidden)")
            error, failures = rejection(result, request) if isinstance(result, httpx.Response) else result, failures + 1
            is_final, wait = False, backoff(failures / len(self._urls))
            if isinstance(error, RejectedError):
                is_final = error.status not in (408, 429, 502, 503, 504)
                # A proxy's 503 may follow a request that it has passed on.
                may_be_stored |= error.status >= 500 and not (error.kind and error.status in (501, 503))
                wait = 1 if error.status == 429 else wait
            elif re.search("CERTIFICATE|WRONG_VERSION|UNKNOWN_CA", str(error)):
                bad_handshakes += 1
            else:
                may_be_stored |= not isinstance(error, UNSENT)
            # The cluster looks for a repeat before it reports a conflict or a reused id.
            is_settled = isinstance(error, ConflictError) or isinstance(error, RejectedError) and error.kind == "reused-id"
            if is_settled or is_final and not (write and may_be_stored):
                raise error
            self._avoid(request)
            is_final |= bad_handshakes >= len(self._urls) or may_be_stored and write == "once"
            if is_final or not may_retry(wait):
                reason = f"{request.url.netloc.decode()}: {str(error) or type(error).__name__}"
                if "stela-history" not in self._headers and not isinstance(error, RejectedError):
                    reason += "; check the HTTP port, and whether it needs TLS"
                raise failure(reason) from error
            yield wait
