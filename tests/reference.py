"""Writes `docs/reference.md` from the code: the fixtures, and what `from pytest_swarm import ...` gives.

It also writes `docs/reference-commands.md`, which `tests/command_reference.py` renders.

    python -m tests.reference

It reads the source rather than the objects, so that types are shown as they are written.
"""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest_swarm
from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.cluster.service_options import ServiceOptions
from pytest_swarm.plugin import fixtures
from tests import command_reference

PAGE = Path(__file__).parents[1] / "docs" / "reference.md"
INTRODUCTION = """\
# Reference

This page begins with what most tests need, and ends with [the rest of the API](#the-rest-of-the-api). Fixtures need no
import; import the classes as in `from pytest_swarm import Cluster`. Times are in seconds. An argument may also be
a duration such as `"30s"`, one item for a list, or `KEY=VALUE` texts for a dict. A method raises `BadArgument` (a load:
`BadLoad`) at once for any other type, and for a misspelt keyword.
Other pages list [every option of the commands](reference-commands.md) and [the checks' rules](reference-rules.md).

Everything on this page keeps working in later versions, and so do the options, commands, labels, routes and file
formats that the manual names. Other names in modules are internal and may change.
`make reference` generates this page."""
REST = "Few tests need these. Their docstrings explain them: use `help()` or your editor."

COMMON: dict[type, str] = {
    pytest_swarm.Cluster: """deploy create_network deploy_stack service dns nodes leader node node_of client api
        load_images drain activate kill_task kill kill_leader wait_for_leader failover_seconds heal""",
    pytest_swarm.Service: "update rollback scale check_shutdown remove tasks nodes logs inspect",
    pytest_swarm.Load: "load",
    pytest_swarm.LoadRun: "lost duplicates versions longest_gap update_seconds writes gaps ledger result explain",
    pytest_swarm.Watch: "watch",
    pytest_swarm.Stack: "release prepare_release rollback remove",
    pytest_swarm.Release: "migrate update rollback",
    pytest_swarm.ComposeSwitch: "serve",
    pytest_swarm.VersionSwitch: "serve",
    pytest_swarm.Record: "record",
    pytest_swarm.Recording: "base_url replay",
    pytest_swarm.Result: "status findings audits",
    pytest_swarm.ShutdownAudit: "abandoned fault not_tested stops explain",
    pytest_swarm.Ledger: "sent lost losses counts kinds percentile",
    pytest_swarm.DnsLedger: "changes stale_seconds stale_answers wrong_answers incomplete_answers gaps explain",
    pytest_swarm.Fault: "node seconds heal",
    pytest_swarm.Healthcheck: "Healthcheck",
}
"""The classes and members that most tests need, in the order of the page. Only these are explained."""

LIKE: dict[type, type] = {pytest_swarm.ExistingSwarm: pytest_swarm.Cluster, pytest_swarm.Run: pytest_swarm.LoadRun}
"""For a class that shares many members with another: those are listed by name only."""


class Member(NamedTuple):
    """A constructor, attribute or method: its signature, and the first paragraph of its docstring."""

    code: str
    text: str

    @property
    def name(self) -> str:
        return re.split(r"[:(]", self.code)[0]


def page() -> str:
    """The text of the page."""
    public = [getattr(pytest_swarm, name) for name in pytest_swarm.__all__]
    exceptions = [each for each in public if issubclass(each, BaseException)]
    parts = [INTRODUCTION, "## Fixtures", "\n".join(_item(*fixture) for fixture in _fixtures())]
    parts += [part for each in COMMON for part in _common(each)]
    parts += ["## Exceptions", "\n".join(_exception(each) for each in exceptions)]
    parts += ["## The rest of the API", REST, *filter(None, (_rest(each) for each in public if each not in exceptions))]
    return "\n\n".join(parts) + "\n"


def fixture_types() -> dict[str, str]:
    """The type of each of the plugin's fixtures, as it is written."""
    return dict(fixture.code.split(": ") for fixture in _fixtures())


def _fixtures() -> list[Member]:
    found = {}
    for node in ast.parse(inspect.getsource(fixtures)).body:
        if not isinstance(node, ast.FunctionDef) or not _is_public(node.name) or node.returns is None:
            continue
        decorators = " ".join(map(ast.unparse, node.decorator_list))
        if "pytest.fixture" not in decorators:
            continue
        scope = next((each for each in ("session", "module") if f"scope='{each}'" in decorators), "function")
        given = node.returns
        if isinstance(given, ast.Subscript) and ast.unparse(given.value) == "Iterator":
            given = given.slice
        found[node.name] = Member(f"{node.name}: {ast.unparse(given)}", f"{_first_paragraph(node)} Scope: {scope}.")
    # `swarm` and `load` come first: those with an underscore are for special needs.
    return [found[name] for name in sorted(found, key=lambda name: "_" in name)]


def _common(each: type) -> Iterator[str]:
    """The section of a class, with the members that most tests need."""
    members = _members(each)
    yield f"## {each.__name__}"
    yield _first_paragraph(_definition(each))
    yield "\n".join(_item(*members[name]) for name in COMMON[each].split())
    if each is pytest_swarm.Cluster:
        yield "### Service settings"
        yield f"`deploy` and `Service.update` take these keywords. {_first_paragraph(_definition(ServiceOptions))}"
        rows = (f"| `{ast.unparse(field.target)}` | {text} |" for field, text in _fields(_definition(ServiceOptions)))
        yield "\n".join(["| keyword | description |", "|---|---|", *rows])
    if each is pytest_swarm.Load:
        declared = (_declared(field) for field, _ in _fields(_definition(LoadSettings)))
        settings = ", ".join(f"`{each}`" for each in declared if each.partition(":")[0] in LoadOptions.__annotations__)
        yield f"The settings, which [Write a test](first-test.md#loads) explains: {settings}."


def _rest(each: type) -> str:
    """One paragraph with the signatures that no section shows; empty if there are none."""
    members = _members(each)
    alike = {member.code for member in _members(LIKE[each]).values()} if each in LIKE else set()
    shared = sorted(name for name, member in members.items() if member.code in alike)
    shown = {*COMMON.get(each, "").split(), *shared}
    codes = ", ".join(f"`{member.code}`" for name, member in members.items() if name not in shown)
    if each in COMMON:
        return codes and f"**{each.__name__}** also has {codes}."
    sentences = [f"**{each.__name__}.** {_first_paragraph(_definition(each))}"]
    if shared:
        sentences.append(f"Like `{LIKE[each].__name__}`, it has {', '.join(f'`{name}`' for name in shared)}.")
    if codes:
        sentences.append(f"It {'also ' if shared else ''}has {codes}.")
    return " ".join(sentences)


def _members(each: type) -> dict[str, Member]:
    """The public members of a class, by name."""
    definition = _definition(each)
    fields = list(_fields(definition))
    found = []
    if any("dataclass" in ast.unparse(decorator) for decorator in definition.decorator_list):
        found.append((f"{each.__name__}({', '.join(_argument(field) for field, _ in fields)})", ""))
    found += [(_declared(field), text) for field, text in fields]
    found += [*_assigned(definition), *_properties(definition), *_methods(definition, _constants(each))]
    members: dict[str, Member] = {}
    # An attribute that is declared for the type checker is also assigned in `__init__`: the declaration wins.
    for member in map(Member._make, found):
        members.setdefault(member.name, member)
    return members


def _constants(each: type) -> dict[str, object]:
    """What the modules of a class and its bases define."""
    return {name: value for base in reversed(each.__mro__) for name, value in vars(inspect.getmodule(base)).items()}


def _exception(each: type) -> str:
    standard = next(base for base in each.__mro__ if base.__module__ == "builtins")
    return _item(f"{each.__name__}({standard.__name__})", _first_paragraph(_definition(each)))


def _definition(each: type) -> ast.ClassDef:
    """The class as it is written, followed by what it inherits from this package's classes."""
    (definition,) = ast.parse(textwrap.dedent(inspect.getsource(each))).body
    assert isinstance(definition, ast.ClassDef)
    for base in each.__bases__:
        if base.__module__.startswith("pytest_swarm."):
            known = {_name(node) for node in definition.body} - {"__init__"}
            definition.body += [node for node in _definition(base).body if _name(node) not in known]
    return definition


def _name(node: ast.stmt) -> str:
    """The name that a statement of a class defines, or a unique placeholder."""
    if isinstance(node, ast.AnnAssign):
        return ast.unparse(node.target)
    return node.name if isinstance(node, ast.FunctionDef) else f"line {id(node)}"


def _fields(definition: ast.ClassDef) -> Iterator[tuple[ast.AnnAssign, str]]:
    """The attributes that a class declares, each with the string below it."""
    for node, following in zip(definition.body, [*definition.body[1:], ast.Pass()], strict=True):
        if isinstance(node, ast.AnnAssign) and _is_public(ast.unparse(node.target)):
            yield node, _string(following)


def _assigned(definition: ast.ClassDef) -> Iterator[tuple[str, str]]:
    """The attributes that `__init__` sets, with the type of the argument that each is set to."""
    for method in definition.body:
        if not isinstance(method, ast.FunctionDef) or method.name != "__init__":
            continue
        arguments = [*method.args.args, *method.args.kwonlyargs]
        types = {each.arg: ast.unparse(each.annotation) for each in arguments if each.annotation}
        for node, following in zip(method.body, [*method.body[1:], ast.Pass()], strict=True):
            if not isinstance(node, ast.Assign | ast.AnnAssign) or node.value is None:
                continue
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Attribute) and _is_public(target.attr):
                annotation = node.annotation if isinstance(node, ast.AnnAssign) else None
                known = ast.unparse(annotation) if annotation else types.get(ast.unparse(node.value))
                yield f"{target.attr}: {known}" if known else target.attr, _string(following)


def _properties(definition: ast.ClassDef) -> Iterator[tuple[str, str]]:
    for node in definition.body:
        if isinstance(node, ast.FunctionDef) and _is_property(node) and _is_public(node.name) and node.returns:
            yield f"{node.name}: {ast.unparse(node.returns)}", _first_paragraph(node)


def _methods(definition: ast.ClassDef, constants: dict[str, object]) -> Iterator[tuple[str, str]]:
    for node in definition.body:
        if not isinstance(node, ast.FunctionDef) or _is_property(node) or node.returns is None:
            continue
        if not _is_public(node.name) and node.name != "__call__":
            continue
        # A fixture that is called has the name of its class.
        name = definition.name.lower() if node.name == "__call__" else node.name
        if any(ast.unparse(each) == "classmethod" for each in node.decorator_list):
            name = f"{definition.name}.{name}"
        arguments = node.args
        del arguments.args[0]
        arguments.defaults = [_value(each, constants) for each in arguments.defaults]
        arguments.kw_defaults = [each and _value(each, constants) for each in arguments.kw_defaults]
        for argument in filter(None, [*arguments.args, *arguments.kwonlyargs, arguments.kwarg]):
            argument.annotation = None
        yield f"{name}({ast.unparse(arguments)}) -> {ast.unparse(node.returns)}", _first_paragraph(node)


def _value(default: ast.expr, constants: dict[str, object]) -> ast.expr:
    """A default that has a name, as the number that it stands for."""
    value = constants.get(default.id) if isinstance(default, ast.Name) else None
    return ast.Constant(value) if isinstance(value, int | float) else default


def _argument(field: ast.AnnAssign) -> str:
    """A field as an argument: `retries=3`, or `env=...` for a default that is no plain value."""
    name = ast.unparse(field.target)
    if field.value is None:
        return name
    return f"{name}={ast.unparse(field.value)}" if _is_plain(field.value) else f"{name}=..."


def _declared(field: ast.AnnAssign) -> str:
    """A field with its type, and with its default where that is a plain value."""
    is_whole = field.value is not None and _is_plain(field.value)
    return ast.unparse(field) if is_whole else f"{ast.unparse(field.target)}: {ast.unparse(field.annotation)}"


def _is_plain(value: ast.expr) -> bool:
    return isinstance(value, ast.Constant | ast.Tuple)


def _is_property(node: ast.FunctionDef) -> bool:
    return any(ast.unparse(each) in ("property", "functools.cached_property") for each in node.decorator_list)


def _is_public(name: str) -> bool:
    return not name.startswith("_")


def _string(node: ast.stmt) -> str:
    """The text of a string that stands by itself, as below an attribute."""
    value = node.value if isinstance(node, ast.Expr) else None
    text = value.value if isinstance(value, ast.Constant) else None
    return _in_one_line(text) if isinstance(text, str) else ""


def _first_paragraph(node: ast.FunctionDef | ast.ClassDef) -> str:
    return _in_one_line((ast.get_docstring(node) or "").partition("\n\n")[0])


def _in_one_line(text: str) -> str:
    return " ".join(text.split())


def _item(code: str, text: str) -> str:
    return f"- `{code}`: {text}" if text else f"- `{code}`"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
    command_reference.PAGE.write_text(command_reference.page(), encoding="utf-8")
