"""Whatever an earlier `docs/reference.md` listed still exists, and takes the same arguments."""

from __future__ import annotations

import ast
import builtins
import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import pytest_swarm
from tests.manual.api import attribute_names, fixture_types, parameters
from tests.support.archives import extract
from tests.support.earlier_code import LAST_GENERATED, REFERENCES, source_at

Parameter = inspect.Parameter


@pytest.fixture(params=[*REFERENCES, LAST_GENERATED], ids=lambda commit: commit[:7])
def sections(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, str]:
    """The text of the earlier page, by heading."""
    extract(source_at(request.param, "docs", "reference.md"), tmp_path)
    parts = re.split(r"^##+ (.+)\n", (tmp_path / "reference.md").read_text("utf-8"), flags=re.M)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


@pytest.mark.integration
def test_every_fixture_exists_with_its_type(sections: dict[str, str]) -> None:
    promised = dict(code.split(": ") for code in _items(sections["Fixtures"]))

    assert len(promised) > 10
    assert promised.items() <= fixture_types().items()


@pytest.mark.integration
def test_every_exception_exists_with_its_base_classes(sections: dict[str, str]) -> None:
    promised = dict(code.rstrip(")").split("(") for code in _items(sections["Exceptions"]))

    assert len(promised) > 10
    for name, bases in promised.items():
        for base in bases.split(", "):
            assert issubclass(getattr(pytest_swarm, name), getattr(builtins, base, None) or getattr(pytest_swarm, base))


@pytest.mark.integration
def test_every_setting_exists(sections: dict[str, str]) -> None:
    of_load = set(re.findall(r"`(\w+): ", sections["Load"].partition("The settings")[2]))
    of_load |= _keywords_in_table(sections.get("Load settings", ""))
    of_services = _keywords_in_table(sections.get("Service settings", ""))

    assert len(of_load) > 30
    assert of_load <= set(pytest_swarm.LoadOptions.__annotations__)
    assert of_services <= set(pytest_swarm.ServiceOptions.__annotations__)
    assert _keywords_in_table(sections["Watch"]) <= set(pytest_swarm.WatchKeywords.__annotations__)


@pytest.mark.integration
def test_every_member_exists_and_takes_its_arguments(sections: dict[str, str]) -> None:
    promised = list(_members(sections))

    assert len(promised) > 100
    assert [f"{cls.__name__}: {code}: {fault}" for cls, code in promised if (fault := _fault(cls, code))] == []


@pytest.mark.parametrize(
    "code",
    ["nonsense: int", "nonsense()", "kill(node, *, nonsense=1)", "deploy(image, *, nonsense=1)", "partition(b, a)"],
)
def test_a_broken_promise_would_be_noticed(code: str) -> None:
    assert _fault(pytest_swarm.Cluster, code)


def _items(section: str) -> list[str]:
    return re.findall(r"^- `([^`]+)`", section, re.M)


def _keywords_in_table(section: str) -> set[str]:
    first_cells = re.findall(r"^\| (`.+?) \|", section, re.M)
    return set(re.findall(r"`(\w+)[=`]", " ".join(first_cells)))


def _members(sections: dict[str, str]) -> Iterator[tuple[type, str]]:
    """Each class with the code of each of its members, such as `lost: int` or `heal() -> None`."""
    for heading, text in sections.items():
        if heading in pytest_swarm.__all__:
            yield from ((getattr(pytest_swarm, heading), code) for code in _items(text))
    for name, text in re.findall(r"^\*\*(\w+)\.?\*\*(.*)", sections.get("The rest of the API", ""), re.M):
        listed = re.split(r" has (?=`)", text, maxsplit=1)[1]  # after the description
        yield from ((getattr(pytest_swarm, name), code) for code in re.findall(r"`([^`]+)`", listed))
    for name, listed in re.findall(r"^- `(\w+)`: (.*)", sections.get("Other types", ""), re.M):
        yield from ((getattr(pytest_swarm, name), code) for code in re.findall(r"`([^`]+)`", listed))


def _fault(cls: type, code: str) -> str:
    """Return how the class breaks the promise, if it does."""
    name, parenthesis, rest = re.match(r"(?:\w+\.(?=\w+\())?(\w+)(\(?)(.*)", code).groups()
    name = getattr(cls, "_aliases", {}).get(name, name)
    if not parenthesis:
        return "" if name in attribute_names(cls) else "missing"
    # A fixture that is called has the name of its class.
    function = {cls.__name__: cls, cls.__name__.lower(): cls.__call__}.get(name) or getattr(cls, name, None)
    if not callable(function):
        return "missing"
    listed = rest.partition(" -> ")[0].removesuffix(")")
    arguments = [re.split("[=:]", argument)[0] for argument in listed.split(", ")]
    then = ast.parse(f"def then({', '.join(arguments)}): ...").body[0].args
    now = [parameter for parameter in inspect.signature(function).parameters.values() if parameter.name != "self"]
    positional = [parameter.name for parameter in now if parameter.kind is Parameter.POSITIONAL_OR_KEYWORD]
    if positional[: len(then.args)] != [argument.arg for argument in then.args]:
        return f"its positional arguments are {positional}"
    if lost := {argument.arg for argument in then.kwonlyargs} - set(parameters(function)):
        return f"it lacks {sorted(lost)}"
    return ""
