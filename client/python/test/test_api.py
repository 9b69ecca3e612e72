"""api.txt lists the names and signatures. Changing a released one needs an upgrade step."""

import inspect
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import stela


def parameters(name: str, function: Any) -> Iterator[str]:
    required = []
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.default is parameter.empty:
            required.append(parameter.name)
        else:
            place = "by name" if parameter.kind == parameter.KEYWORD_ONLY else f"at {position}"
            yield f"{name} takes {parameter.name}={parameter.default!r} {place}"
    yield f"{name}({', '.join(required)}){' is async' * inspect.iscoroutinefunction(function)}"


def surface() -> Iterator[str]:
    for name in stela.__all__:
        yield name
        if not inspect.isclass(kind := getattr(stela, name)):
            continue
        yield from (f"{name} is a {base.__name__}" for base in kind.__mro__[1:] if base.__name__ in (*stela.__all__, "Exception"))
        if issubclass(kind, tuple) or inspect.isfunction(kind.__init__):
            yield from parameters(name, kind)
        yield from (f"{name}.{field}" for field in inspect.get_annotations(kind) if not field.startswith("_"))
        for method, function in inspect.getmembers(kind, inspect.isfunction):
            if not method.startswith("_") or method.endswith(("enter__", "exit__")):
                yield from parameters(f"{name}.{method}", function)


class API(unittest.TestCase):
    def test_surface(self) -> None:
        self.assertEqual(set(Path(__file__).with_name("api.txt").read_text().splitlines()), set(surface()))

    def test_members_of_instances(self) -> None:
        error = stela.ConflictError(409, problem := {"type": "urn:stela:problem:k", "stream": "a", "actual": 1})
        self.assertEqual((error.status, error.problem, error.kind, error.key, error.actual), (409, problem, "k", "a", 1))
        for topic in stela.Client().topic("t"), stela.AsyncClient().topic("t"):
            self.assertEqual((topic.name, topic.stream("a").key), ("t", "a"))
