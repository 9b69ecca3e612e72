"""A stream's events as the cache keeps them, and as a decision gets them."""

import marshal
import re
from collections import UserList
from collections.abc import Iterator
from copy import deepcopy
from typing import Any, NamedTuple, cast

from ._events import StoredEvent

COMMAND_EVENT = re.compile("(.+)/[0-9]+", re.DOTALL)
ROW_OVERHEAD, COMMAND_OVERHEAD = 45, 110  # Python needs about this many bytes besides the content.


class Loaded(NamedTuple):
    """What one attempt of a command knows about its stream."""

    events: list[StoredEvent]
    start: int
    version: int
    handled: int | None
    """The version of the command's last event, if the stream has one."""


class History:
    """The first events of a stream. They stay encoded, so that a decision cannot change what the next one sees.

    It only grows, so commands share it without a copy. The cache's lock guards the calls of its methods.
    """

    def __init__(self, origin: str = "") -> None:
        self.origin = origin
        """It changes with a truncation, an erasure, a restore or a new topic of the same name. It is empty if it is unknown."""
        self.start, self.version, self.size = 0, -1, 0
        self._rows: list[bytes] = []
        self._commands: dict[str, int] = {}

    def extend(self, events: list[StoredEvent]) -> dict[int, StoredEvent]:
        """Adds the events that no other command has added meanwhile, and returns them by their positions."""
        added = dict(enumerate((event for event in events if event.version > self.version), len(self._rows)))
        rows = list(map(_pack, added.values()))
        if not rows:
            return added
        commands = {match[1]: event.version for event in added.values() if (match := COMMAND_EVENT.fullmatch(event.id))}
        size = sum(map(len, rows)) + ROW_OVERHEAD * len(rows) + sum(map(len, commands)) + COMMAND_OVERHEAD * len(commands)
        start = self.start if self._rows else added[0].version
        # Ctrl-C can interrupt a call, so none lies between these changes.
        self._rows += rows
        self._commands |= commands
        self.start, self.version, self.size = start, events[-1].version, self.size + size
        return added

    def view(self, command: str, decoded: dict[int, StoredEvent]) -> Loaded:
        events = cast(list[StoredEvent], LazyEvents(self._rows, decoded))
        return Loaded(events, self.start, self.version, self._commands.get(command))


def _pack(e: StoredEvent) -> bytes:
    row: tuple[Any, ...] = e.type, e.data, e.id, e.source, e.tags, e.key, e.attributes, e.version, e.offset
    return marshal.dumps(row)  # The rows never leave this process, and marshal reads them faster than JSON.


def _unpack(row: bytes) -> StoredEvent:
    e = StoredEvent.__new__(StoredEvent)
    e.type, e.data, e.id, e.source, e.tags, e.key, e.attributes, e.version, e.offset = marshal.loads(row)
    return e


class LazyEvents(UserList[StoredEvent]):
    """A decision's own list, which decodes an event when it is first used.

    It does not inherit from list, because native code would bypass its methods and find it empty.
    """

    def __new__(cls, rows: Any, decoded: object = None) -> Any:
        """Returns a plain list to code that copies a list by calling its type, as dataclasses.astuple does."""
        return list(rows) if decoded is None else super().__new__(cls)

    def __init__(self, rows: list[bytes], decoded: dict[int, StoredEvent]) -> None:
        self._rows, self._positions, self._decoded = rows, range(len(rows)), decoded
        self._all: list[StoredEvent] | None = None
        """It takes over once an inherited method needs all events, as each change does."""

    @property
    def data(self) -> list[StoredEvent]:
        if self._all is None:
            self._all = list(map(self._event, self._positions))
        return self._all

    @data.setter
    def data(self, events: list[StoredEvent]) -> None:
        self._all = events

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        """Satisfies isinstance, and makes the inherited operators return plain lists."""
        return list

    def __reduce_ex__(self, _: object) -> Any:
        return list, (self.data,)

    def __copy__(self) -> Any:
        return list(self)

    def __deepcopy__(self, memo: dict[int, Any]) -> Any:
        return deepcopy(self.data, memo)

    def __len__(self) -> int:
        return len(self._positions if self._all is None else self._all)

    def __getitem__(self, index: Any) -> Any:
        if self._all is not None:
            return self._all[index]
        found = self._positions[index]
        return list(map(self._event, found)) if isinstance(found, range) else self._event(found)

    def __iter__(self) -> Iterator[StoredEvent]:
        position = 0
        while self._all is None and position < len(self._positions):
            yield self._event(position)
            position += 1
        while position < len(self):  # The loop's body may change the list.
            yield self[position]
            position += 1

    def _event(self, position: int) -> StoredEvent:
        return self._decoded.get(position) or self._decoded.setdefault(position, _unpack(self._rows[position]))
