"""Remembers the events that commands have read."""

import threading
from collections import OrderedDict
from typing import NamedTuple

OVERHEAD = 400  # An entry takes about this many bytes besides its events.


class History(NamedTuple):
    """The first events of a stream. They stay encoded, so that a decision cannot change what the next one sees."""

    origin: str = ""
    """It changes with a truncation, an erasure, a restore or a new topic of the same name. It is empty if it is unknown."""
    events: bytes = b""
    """The elements of a JSON array."""
    version: int = -1


class Cache:
    """The histories of the streams that were used last, by path. Threads may share it."""

    def __init__(self, limit: int) -> None:
        self._limit, self._size, self._lock = limit, 0, threading.Lock()
        self._entries: OrderedDict[str, History] = OrderedDict()

    def get(self, path: str) -> History:
        with self._lock:
            return self._entries.get(path, History())

    def put(self, path: str, history: History) -> None:
        """Replaces the stream's entry, or removes it if the new one cannot be kept."""
        with self._lock:
            if old := self._entries.pop(path, None):
                self._size -= _size(path, old)
            if history.origin and history.events and _size(path, history) <= self._limit:
                self._entries[path] = history
                self._size += _size(path, history)
            while self._size > self._limit:
                self._size -= _size(*self._entries.popitem(last=False))


def _size(path: str, history: History) -> int:
    return OVERHEAD + len(path) + len(history.events)
