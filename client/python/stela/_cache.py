"""Remembers the events that commands have read."""

import threading
from collections import OrderedDict

from ._events import StoredEvent
from ._history import History, Loaded

OVERHEAD = 700  # An entry takes about this many bytes besides its events.


class Cache:
    """The histories of the streams that were used last, by path. Threads may share it."""

    def __init__(self, limit: int) -> None:
        self._limit, self._size, self._lock = limit, 0, threading.Lock()
        self._entries: OrderedDict[str, tuple[History, int]] = OrderedDict()  # Each has its share of the size.

    def get(self, path: str) -> History:
        with self._lock:
            return self._entries[path][0] if path in self._entries else History()

    def forget(self, path: str) -> None:
        with self._lock:
            self._remove(path)

    def extend(self, path: str, history: History, events: list[StoredEvent], command: str) -> Loaded:
        """Adds events to a history, which replaces the stream's entry. If it cannot be kept, the entry is removed."""
        with self._lock:
            loaded = history.view(command, history.extend(events))
            self._remove(path)
            if history.origin and history.size and (size := OVERHEAD + len(path) + history.size) <= self._limit:
                self._entries[path] = history, size
                self._size += size
            while self._size > self._limit:
                self._remove(next(iter(self._entries)))
            return loaded

    def _remove(self, path: str) -> None:
        if entry := self._entries.pop(path, None):
            self._size -= entry[1]
