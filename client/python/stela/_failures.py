"""Looks into the error with which a handler has failed."""

from collections.abc import Iterator
from concurrent.futures import Executor
from contextlib import suppress
from traceback import walk_tb

MAX_REASON = 1000  # A dead letter keeps no more.
MAX_LINKS = 8


def members(error: BaseException) -> list[BaseException]:
    """Returns the errors in a task group's error, or else the error itself."""
    if isinstance(error, BaseExceptionGroup):
        return [member for inner in error.exceptions for member in members(inner)]
    return [error]


def causes(error: BaseException, *, handled: bool = False) -> Iterator[BaseException]:
    """Yields an error and its causes. With `handled`, it includes the errors during whose handling they were raised."""
    seen, waiting = set(), [error]
    while waiting:
        if id(link := waiting.pop()) in seen:
            continue
        seen.add(id(link))
        if (earlier := link.__context__ if handled and not link.__suppress_context__ else link.__cause__) is not None:
            waiting.append(earlier)
        if (inner := members(link))[0] is link:
            yield link
        else:
            waiting += reversed(inner)


def describe(error: BaseException) -> str:
    """Words an error for a dead letter. Its repr may lack the message, and may hold a job's data or a request's credentials."""
    parts = list(dict.fromkeys(map(_words, causes(error, handled=True))))
    parts[MAX_LINKS - 1 : -1] = []
    if len(": ".join(parts)) > MAX_REASON:  # A long message must not push its cause out.
        parts = [part[: MAX_REASON // len(parts) - 2] for part in parts]
    return ": ".join(parts)


def _words(error: BaseException) -> str:
    text = ""
    with suppress(Exception):
        text = str(error).encode(errors="backslashreplace").decode()
    return ": ".join(filter(None, (type(error).__name__, text)))


def is_from_submit(error: BaseException) -> bool:
    """Reports whether a pool has rejected a call, because it is broken or shut down. It will reject all later ones too."""
    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    if not isinstance(error, RuntimeError) or not frames:
        return False
    return frames[-1].f_code.co_name == "submit" and isinstance(frames[-1].f_locals.get("self"), Executor)
