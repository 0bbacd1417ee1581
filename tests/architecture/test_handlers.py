"""No handler treats a mistake in the code as a failure of the engine: a typo would silently remove evidence."""

import ast
from collections.abc import Iterator

import pytest

from tests.architecture.imports import ROOT

ENGINE_ERRORS = {
    "engine_errors",
    "api_errors",
    "read_errors",
    "inspection_errors",
    "DockerException",
    "APIError",
    "NotFound",
}
MISTAKES = {
    "AttributeError",
    "LookupError",
    "KeyError",
    "IndexError",
    "StopIteration",
    "TypeError",
    "NameError",
    "AssertionError",
}


def mixed_lines(source: str) -> Iterator[int]:
    """Yield the line of each tuple or call that lists both kinds, wherever it is then caught."""
    if not any(name in source for name in ENGINE_ERRORS):
        return
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Tuple):
            names = set(map(name_of, node.elts))
        elif isinstance(node, ast.Call):
            names = set(map(name_of, [node.func, *node.args]))
        else:
            continue
        if names & ENGINE_ERRORS and names & MISTAKES:
            yield node.lineno


def name_of(node: ast.expr) -> str:
    match node:
        case ast.Starred(value=inner) | ast.Call(func=inner):
            return name_of(inner)
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name
    return ""


@pytest.mark.integration
def test_the_errors_of_the_engine_are_not_caught_together_with_mistakes() -> None:
    paths = sorted((ROOT / "pytest_swarm").rglob("*.py"))
    mixed = [f"{path.relative_to(ROOT)}:{line}" for path in paths for line in mixed_lines(path.read_text("utf-8"))]

    assert not mixed, "test for the missing key or item instead:\n" + "\n".join(mixed)


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ("contextlib.suppress(*engine_errors(), KeyError)", [1]),
        ("errors = (docker.errors.APIError, LookupError)", [1]),
        ("api_errors(StopIteration)", [1]),
        ("suppress(*engine_errors(), RuntimeError); suppress(KeyError)", []),
    ],
)
def test_each_spelling_is_noticed(source: str, lines: list[int]) -> None:
    assert list(mixed_lines(source)) == lines
