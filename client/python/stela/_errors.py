import json
from collections.abc import Sequence
from typing import Any

import httpx

from ._events import Event

PROBLEM = "urn:stela:problem:"


class StelaError(Exception):
    """The base of the client's errors."""


class UnavailableError(StelaError):
    """No node has served the request in time. Nothing was stored."""

    _client_id = 0  # It lets a worker tell the failures of its own client from those of another cluster.


class OutcomeUnknownError(StelaError):
    """A write may have been stored.

    Repeat the command, or append `events` at the same version. Without one, first look for their ids in the stream.
    Send a job again with its `id`, by which a handler can recognize the resend.
    """

    events: Sequence[Event] = ()
    id: str | None = None


class ClosedError(RuntimeError):
    def __str__(self) -> str:
        return "the client is closed"


class RejectedError(StelaError):
    """The cluster has rejected the request. `kind` names the problem, and is empty if a proxy has responded."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.status, self.problem = status, problem
        self.kind = str(problem.get("type")).partition(PROBLEM)[2]

    def __str__(self) -> str:
        return ": ".join(str(part) for part in (self.status, self.problem.get("title"), self.problem.get("detail")) if part)


class ConflictError(RejectedError):
    """The stream `key` was at the version `actual`, or an event matched the condition. Read and decide again."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.key: str | None = problem.get("stream")
        self.actual: int | None = problem.get("actual")


def rejection(response: httpx.Response, request: httpx.Request) -> RejectedError:
    # A proxy may repeat the request in its error. A very short token would match other words.
    login = request.headers.get("authorization", "").partition(" ")[2]
    text = response.text.replace(login, "(hidden)") if len(login) >= 8 else response.text
    try:
        problem = dict(json.loads(text))
    except ValueError, TypeError:
        problem = {"title": " ".join(text.split())[:200]}
    is_conflict = problem.get("type") in (PROBLEM + "version-conflict", PROBLEM + "condition-failed")
    return (ConflictError if is_conflict else RejectedError)(response.status_code, problem)
