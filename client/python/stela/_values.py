"""Converts the program's values, or raises before anything is sent."""

import json
import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields, is_dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from . import _models

Duration = float | timedelta
Encoder = Callable[[Any], object]

BINARY = (bytes, bytearray, memoryview)
to_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def plain(value: object, encoder: Encoder | None) -> Any:
    """Returns a copy that consists of JSON's types. The hook of the module json would not get the keys of dictionaries."""

    def copy(value: object) -> Any:
        if value is None or isinstance(value, (str, int, float)):
            return value
        if isinstance(value, (list, tuple)):
            return list(map(copy, value))
        if not isinstance(value, dict):
            return copy(_replacement(value, encoder))
        members = {key if isinstance(key, str) else name(copy(key)): copy(member) for key, member in value.items()}
        if len(members) < len(value):
            raise ValueError("two keys of a dictionary are the same in JSON: use strings as keys")
        return members

    def name(key: object) -> str:
        if isinstance(key, (list, dict)):
            raise TypeError(f"{key!r} cannot be a key in JSON: use a string")
        return key if isinstance(key, str) else to_json(key)

    try:
        return copy(value)
    except RecursionError:
        raise ValueError("the data contains itself, or is nested too deeply") from None


def _replacement(value: Any, encoder: Encoder | None) -> object:
    declined = None
    if encoder:
        try:
            # A function that has no case for a value returns None, which must not be stored in the value's place.
            if (result := encoder(value)) is not None and result is not NotImplemented and result is not value:
                return result
        except TypeError as error:
            declined = error
    if isinstance(value, Decimal) and not value.is_finite() or isinstance(value, date) and value != value:  # pandas has NaT.
        raise ValueError(f"{value!r} cannot be stored: use None for a missing value")
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if hasattr(type(value), "model_dump"):
        return _checked(value, _models.dump(value), encoder)
    if is_dataclass(type(value)):
        return _checked(value, {field.name: getattr(value, field.name) for field in fields(value)}, encoder)
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON: convert it, or give the client an encoder") from declined


def _checked(record: object, members: object, encoder: Encoder | None) -> object:
    if _models.is_validated(record):
        members = plain(members, encoder)
        _models.check(record, json.loads(to_json(members)))  # A validator may change what it gets.
    return members


def listed[T](name: str, values: Iterable[T], kind: type[T]) -> list[T]:
    """Reads any iterable exactly once."""
    if isinstance(values, Iterable) and not isinstance(values, (str, Mapping)):
        items = list(values)
        if all(isinstance(item, kind) for item in items):
            return items
    raise TypeError(f"{name} must be a list of {kind.__name__}")


def seconds(name: str, duration: Duration) -> float:
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {type(value).__name__}")
    if not value >= 0:
        raise ValueError(f"{name} must be at least 0, not {value}")
    return value


def milliseconds(name: str, duration: Duration) -> int:
    if math.isinf(value := seconds(name, duration)):
        raise ValueError(f"{name} must be finite")
    return max(1, round(value * 1000)) if value else 0


def set_duration(configs: dict[str, str], config: str, option: str, duration: Duration | None) -> None:
    """Adds the config for which an option stands."""
    if duration is not None:
        if config in configs:
            raise ValueError(f"give either {option} or the config {config}")
        configs[config] = str(milliseconds(option, duration))
