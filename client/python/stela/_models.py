"""Converts pydantic's models, and raises unless they would read back as they are."""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

MASK = "**********"  # This is what pydantic writes in place of a SecretStr.
SEQUENCES = (list, tuple, deque)
SCALARS = frozenset((str, int, float, bool, type(None), Decimal, UUID, date, datetime))
MISSING = object()


def dump(model: Any) -> Any:
    dumped = model.model_dump(mode="json", by_alias=True)  # By default, pydantic validates a field under its alias.
    if MASK in repr(dumped) and _is_masked(model.model_dump(by_alias=True), dumped):
        raise TypeError(f"a secret in {type(model).__name__} would be stored as {MASK}: exclude it, or give it a serializer")
    return dumped


def _is_masked(original: object, dumped: object) -> bool:
    if isinstance(original, dict) and isinstance(dumped, dict):
        return any(map(_is_masked, original.values(), dumped.values(), strict=False))
    if isinstance(original, Iterable) and isinstance(dumped, list):
        return any(map(_is_masked, original, dumped, strict=False))
    return hasattr(original, "get_secret_value") and dumped == MASK


def is_validated(value: object) -> bool:
    """Reports whether the value is one of pydantic's models or dataclasses."""
    return hasattr(type(value), "__pydantic_validator__")


def check(model: Any, stored: object) -> None:
    """Validates what is about to be stored, as a reader will. The errors quote no values, which may be secret."""
    kind = type(model)
    problem = _problem(model, kind, stored)
    # The reader of an Envelope(data=Order()) names the types that the writer has left open, as in Envelope[Order].
    if problem and (parameters := getattr(kind, "__pydantic_generic_metadata__", {}).get("parameters")):
        problem = _problem(model, kind[(Any,) * len(parameters)], dump(model))
    if problem:
        raise ValueError(f"{problem}: correct the model's types, aliases or serializers, or pass a dictionary instead")


def _problem(model: Any, kind: Any, stored: object) -> str:
    from pydantic_core import ValidationError  # The client does not depend on pydantic, but this program does.

    name = type(model).__name__
    try:
        # A strict model takes its own JSON form only from text, which loses nothing.
        read = getattr(kind, "model_validate", kind.__pydantic_validator__.validate_python)(stored, strict=False)
    except ValidationError as error:
        first = error.errors()[0]
        return f"{'.'.join(map(str, (name, *first['loc'])))} would not read back ({first['type']})"
    except Exception as error:
        return f"{name} would not read back (a validator raises {type(error).__name__})"
    return next(_losses(name, model, read), "")


def _losses(path: str, given: Any, read: Any) -> Iterator[str]:
    if type(given) in SCALARS and type(read) in SCALARS and given == read:  # Most values end here, which saves time.
        return
    if _is_record(given) and _is_record(read):
        if _class(given) is not _class(read):
            yield f"{path} is a {_class(given).__name__}, but would read back as a {_class(read).__name__}"
        members = _members(read)
        for name, member in _members(given).items():
            yield from _losses(f"{path}.{name}", member, members.get(name, MISSING))
    elif isinstance(given, Mapping) and isinstance(read, Mapping):
        if len(read) != len(given):
            yield f"{path} would read back with other keys"
        for (key, member), (read_key, read_member) in zip(given.items(), read.items(), strict=False):
            # A TypedDict is read in the order of its fields, and JSON turns keys without a declared type into strings.
            yield from _losses(f"{path}[{key!r}]", member, read[key] if key in read else read_member)
            if key not in read and _json({key: 0}) != _json({read_key: 0}):
                yield f"{path} would read back with other keys"
    elif isinstance(given, SEQUENCES) and isinstance(read, SEQUENCES) and len(given) == len(read):
        for index, pair in enumerate(zip(given, read, strict=True)):
            yield from _losses(f"{path}[{index}]", *pair)
    elif hasattr(type(given), "model_dump") and dump(given) == read:  # The field has the type Any.
        check(given, read)
    elif read is MISSING or (given == read) is False and not _is_equivalent(given, read):  # The == of an array is no bool.
        yield f"{path} would read back with another value"


def _is_equivalent(given: object, read: object) -> bool:
    from pydantic import TypeAdapter

    if isinstance(given, Set) and isinstance(read, Set):
        return sorted(repr(_json(member)) for member in given) == sorted(repr(_json(member)) for member in read)
    if _json(given) == _json(read):
        return True
    # Pydantic converts neither a default nor an assigned value, so a Decimal field may hold 0.19 until it is read.
    if type(given) in (str, int, float) and type(read) is not type(given):
        with suppress(Exception):
            return TypeAdapter(type(read)).validate_python(given) == read
    return False


def _is_record(value: object) -> bool:
    return is_validated(value) or is_dataclass(type(value))


def _class(record: object) -> type:
    """Box and Box[int] are the same class, as they are for pydantic's ==."""
    return getattr(type(record), "__pydantic_generic_metadata__", {}).get("origin") or type(record)


def _members(record: Any) -> dict[str, object]:
    """Leaves out the fields that the program has excluded on purpose."""
    declared = getattr(type(record), "__pydantic_fields__", None) or getattr(type(record), "model_fields", {})
    names = [field.name for field in fields(record)] if is_dataclass(type(record)) else declared
    members = {name: getattr(record, name, None) for name in names if not getattr(declared.get(name), "exclude", False)}
    return members | (getattr(record, "__pydantic_extra__", None) or {})


def _json(value: object) -> object:
    """Two values with the same JSON form count as equal, such as a datetime in a field of type Any and its string."""
    from pydantic_core import to_jsonable_python

    try:
        return to_jsonable_python(value, fallback=lambda unknown: getattr(unknown, "__dict__", None) or str(unknown))
    except ValueError:
        return object()
