"""The public API as its reference page lists it, and the parameters and examples in its docstrings."""

from __future__ import annotations

import functools
import inspect
import re
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest_swarm
from pytest_swarm.plugin import fixtures, skew_fixtures
from tests.manual.documents import Example

OUTLINE = Path(__file__).with_name("api_outline.txt").read_text("utf-8")
"""The page's Markdown, in which a line `::: NAME` stands for the documentation of a fixture, a class or a member."""
ENTRY = re.compile(r"^::: (\S+)\n", re.M)
_LISTED = ENTRY.findall(OUTLINE)
LISTED_FIXTURES = [name for name in _LISTED if name.islower()]
LISTED_MEMBERS = [tuple(name.split(".")) for name in _LISTED if name.count(".") == 1]
"""The name of each member, after that of its class."""


@functools.cache
def fixture_functions() -> dict[str, Callable[..., object]]:
    """Return the function of each public fixture, by name."""
    names = re.findall(
        r"^@pytest\.fixture.*\ndef ([a-z]\w+)", inspect.getsource(fixtures) + inspect.getsource(skew_fixtures), re.M
    )
    return {name: inspect.unwrap(getattr(fixtures, name)) for name in names}


def fixture_types() -> dict[str, str]:
    """Return the type of each fixture's value, as it is written."""
    returned = {name: function.__annotations__["return"] for name, function in fixture_functions().items()}
    return {name: re.sub(r"^Iterator\[(.+)\]$", r"\1", annotation) for name, annotation in returned.items()}


def listed_callables() -> dict[str, Callable[..., object]]:
    """Return the listed methods and the one class that tests construct, by name."""
    found: dict[str, Callable[..., object]] = {"Healthcheck": pytest_swarm.Healthcheck}
    for owner, name in LISTED_MEMBERS:
        member = getattr(getattr(pytest_swarm, owner), name, None)
        if inspect.isfunction(member):
            found[f"{owner}.{name}"] = inspect.unwrap(member)
    return found


@functools.cache
def attribute_names(cls: type) -> frozenset[str]:
    """Return what an editor offers on an instance: the class's members and fields, and what its methods assign."""
    names = set(dir(cls))
    for base in cls.__mro__:
        if base.__module__.startswith("pytest_swarm."):
            names.update(inspect.get_annotations(base))
            names.update(re.findall(r"\bself\.(\w+)(?:: [^=\n]+)? = ", inspect.getsource(base)))
    return frozenset(names)


def parameters(function: Callable[..., object]) -> dict[str, object]:
    """Return the default of each parameter. The keywords of `**settings` count as parameters, without a default."""
    found: dict[str, object] = {}
    for name, parameter in inspect.signature(function).parameters.items():
        if unpacked := re.fullmatch(r"Unpack\[(\w+)\]", str(parameter.annotation)):
            found |= dict.fromkeys(getattr(pytest_swarm, unpacked[1]).__annotations__, parameter.empty)
        elif name != "self":
            found[name] = parameter.default
    return found


def explanations(function: Callable[..., object]) -> dict[str, str]:
    """Return the entries of a docstring's `Args:` and `Keyword Args:`, by name."""
    sections = re.findall(r"^(?:Keyword )?Args:.*\n((?: {4}.+\n)+)", f"{inspect.getdoc(function)}\n", re.M)
    entries = re.findall(r"^ {4}(\*{0,2}\w+): (.+\n(?: {8}.+\n)*)", "".join(sections), re.M)
    return {re.sub(r"^\*(?=\w)", "", name): " ".join(text.split()) for name, text in entries}


def docstring_example(function: Callable[..., object]) -> Example | None:
    """Return the file under a docstring's `Examples:`."""
    found = re.search(r"^Examples:\n {4}```python\n(.+?) {4}```", inspect.getdoc(function) or "", re.M | re.S)
    if found is None:
        return None
    _, line = inspect.getsourcelines(function)
    return Example(Path(inspect.getfile(function)), line, "python", textwrap.dedent(found[1]))


def docstring_examples() -> dict[str, Example]:
    """Return the distinct examples, each by the first fixture or method that has it, as in `Cluster_deploy`."""
    found: dict[str, Example] = {}
    for name, function in (fixture_functions() | listed_callables()).items():
        example = docstring_example(function)
        if example is not None and example.source not in (known.source for known in found.values()):
            found[re.sub(r"[._]+", "_", name).strip("_")] = example
    return found
