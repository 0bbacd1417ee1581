"""Writes `docs/reference/api.md` from the code: the fixtures, and what `tests/manual/reference_contents.py` selects.

It also writes the pages that `tests/manual/command_reference.py` and `tests/manual/finding_reference.py` render.

    python -m tests.manual.reference

It reads the source rather than the objects, so that types are shown as they are written.
"""

from __future__ import annotations

import ast
import functools
import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest_swarm
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.plugin import fixtures
from pytest_swarm.watch.url_workload import WatchOptions
from tests.manual import command_reference, finding_reference
from tests.manual import reference_contents as contents

PAGE = Path(__file__).parents[2] / "docs/reference/api.md"
_SCOPES = ("session", "module", "function")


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
    exceptions = [cls for cls in public if issubclass(cls, BaseException)]
    parts = [contents.INTRODUCTION, "## Fixtures", *_fixtures_by_scope()]
    for cls in contents.MEMBERS:
        parts += _section(cls)
    parts += ["## Other types", "\n".join(map(_brief, contents.BRIEF_MEMBERS))]
    parts.append(_remaining([cls.__name__ for cls in public if cls not in exceptions], "\n".join(parts)))
    parts += ["## Exceptions", "\n".join(map(_exception, exceptions))]
    return "\n\n".join(parts) + "\n"


def fixture_types() -> dict[str, str]:
    """The type of each of the plugin's fixtures, as it is written."""
    return dict(fixture.code.split(": ") for _, fixture in _fixtures())


def _fixtures() -> Iterator[tuple[str, Member]]:
    """Each fixture, after its scope."""
    for node in ast.parse(inspect.getsource(fixtures)).body:
        if not isinstance(node, ast.FunctionDef) or not _is_public(node.name) or node.returns is None:
            continue
        decorators = " ".join(map(ast.unparse, node.decorator_list))
        if "pytest.fixture" not in decorators:
            continue
        scope = next((scope for scope in _SCOPES if f"scope='{scope}'" in decorators), "function")
        given = node.returns
        if isinstance(given, ast.Subscript) and ast.unparse(given.value) == "Iterator":
            given = given.slice
        yield scope, Member(f"{node.name}: {ast.unparse(given)}", _first_paragraph(node))


def _fixtures_by_scope() -> Iterator[str]:
    # `swarm` comes first: those with an underscore are for special needs.
    found = sorted(_fixtures(), key=lambda scoped: "_" in scoped[1].name)
    for wanted in _SCOPES:
        yield f"With {wanted} scope:"
        yield "\n".join(_item(*fixture) for scope, fixture in found if scope == wanted)


def _section(cls: type) -> Iterator[str]:
    members = members_of(cls)
    yield f"## {cls.__name__}"
    description = _first_paragraph(_definition(cls))
    if not re.match(r"The `\w+` fixture:", description):  # the list of fixtures has that
        yield f"{description} {contents.NOTES.get(cls, '')}".strip()
    yield "\n".join(_item(*members[name]) for name in contents.MEMBERS[cls].split())
    if cls is pytest_swarm.Cluster:
        yield "These methods [inject faults](../guide/scaling-dns-failover.md#inject-other-faults):"
        yield "\n".join(_item(members[name].code, "") for name in contents.FAULTS.split())
        settings = _definition(pytest_swarm.ServiceOptions)
        yield "### Service settings"
        yield f"`deploy` and `Service.update` take these keywords. {_first_paragraph(settings)}"
        yield _table((f"`{ast.unparse(field.target)}`", text) for field, text in _fields(settings))
    if cls is pytest_swarm.Load:
        yield "### Load settings"
        yield _settings_table(contents.LOAD_SETTINGS, LoadSettings())
        yield "Both `load` and `watch` take these:"
        yield _settings_table(contents.SHARED_SETTINGS, LoadSettings())
    if cls is pytest_swarm.Watch:
        yield _settings_table(contents.WATCH_SETTINGS, WatchOptions())
    if cls is pytest_swarm.Result:
        audits = [member.code.partition(" | None")[0] for member in _field_members(pytest_swarm.Audits)]
        yield f"`Audits` has the fields of `audits` in `summary.json`: {_codes(audits)}."


def _settings_table(rows: Mapping[str, str], defaults: object) -> str:
    def keyword(name: str) -> str:
        default = getattr(defaults, name, None)  # `json` becomes `body`
        return f"{name}={default!r}" if default and isinstance(default, str | int | float) else name

    return _table((_codes(map(keyword, names.split())), text) for names, text in rows.items())


def _brief(cls: type) -> str:
    members = members_of(cls)
    return _item(cls.__name__, f"{_codes(members[name].code for name in contents.BRIEF_MEMBERS[cls].split())}.")


def _remaining(names: list[str], text: str) -> str:
    """Name the exported classes that the text does not."""
    missing = [name for name in names if not re.search(rf"\b{name}\b", text)]
    return f"Every type above can be imported for annotations, as can {_codes(missing)}."


def _field_members(cls: type) -> list[Member]:
    return [Member(_declared(field), text) for field, text in _fields(_definition(cls))]


@functools.cache
def members_of(cls: type) -> dict[str, Member]:
    """The public members of a class, by name."""
    definition = _definition(cls)
    fields = list(_fields(definition))
    found = []
    if any("dataclass" in ast.unparse(decorator) for decorator in definition.decorator_list):
        found.append((f"{cls.__name__}({', '.join(_argument(field) for field, _ in fields)})", ""))
    found += [(_declared(field), text) for field, text in fields]
    found += [*_assigned(definition), *_properties(definition), *_methods(definition, _constants(cls))]
    members: dict[str, Member] = {}
    # An attribute that is declared for the type checker is also assigned in `__init__`: the declaration wins.
    for member in map(Member._make, found):
        members.setdefault(member.name, member)
    return members


def _constants(cls: type) -> dict[str, object]:
    """What the modules of a class and its bases define."""
    return {name: value for base in reversed(cls.__mro__) for name, value in vars(inspect.getmodule(base)).items()}


def _exception(cls: type) -> str:
    known = [base for base in cls.__mro__[1:] if base.__module__ == "builtins" or base.__name__ in pytest_swarm.__all__]
    implied = {ancestor for base in known for ancestor in base.__mro__[1:]}
    bases = ", ".join(base.__name__ for base in known if base not in implied)
    # A reader who meets the exception sees its message.
    meaning = re.sub(r"[.;] [Tt]he (one-line )?message .*", ".", _first_paragraph(_definition(cls)))
    return _item(f"{cls.__name__}({bases})", meaning)


def _definition(cls: type) -> ast.ClassDef:
    """The class as it is written, followed by what it inherits from this package's classes."""
    (definition,) = ast.parse(textwrap.dedent(inspect.getsource(cls))).body
    assert isinstance(definition, ast.ClassDef)
    for base in cls.__bases__:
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
        returns = f" -> {ast.unparse(node.returns)}".removesuffix(" -> None")
        yield f"{name}({ast.unparse(arguments)}){returns}", _first_paragraph(node)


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


def _codes(codes: Iterable[str]) -> str:
    return ", ".join(f"`{code}`" for code in codes)


def _table(rows: Iterable[tuple[str, str]]) -> str:
    return "\n".join(["| keyword | description |", "|---|---|", *(f"| {keyword} | {text} |" for keyword, text in rows)])


def _item(code: str, text: str) -> str:
    return f"- `{code}`: {text}" if text else f"- `{code}`"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
    command_reference.PAGE.write_text(command_reference.page(), encoding="utf-8")
    finding_reference.PAGE.write_text(finding_reference.page(), encoding="utf-8")
