"""Writes `docs/reference.md` from the code: the fixtures, and what `from pytest_swarm import ...` gives.

    python -m tests.reference

It reads the source rather than the objects, so that types are shown as they are written.
"""

from __future__ import annotations

import ast
import inspect
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest_swarm
from pytest_swarm.load.settings import LoadOptions, LoadSettings
from pytest_swarm.plugin import fixtures

PAGE = Path(__file__).parents[1] / "docs" / "reference.md"
INTRODUCTION = """\
# Reference

`make reference` writes this page from the code. Fixtures need no import; import the rest as in
`from pytest_swarm import Cluster`. Fixtures and methods return the classes that are shown without arguments. Times are
seconds. Editors and type checkers know the types of all arguments.

What this page says goes on working in later versions, and so do the options, commands, labels, routes and file formats
that the manual names. Other names inside modules may change, and get no alias."""

LIKE = {pytest_swarm.ExistingSwarm: pytest_swarm.Cluster}
"""A class that can do much of what another can: that is explained once."""


def page() -> str:
    """The text of the page."""
    public = [getattr(pytest_swarm, name) for name in pytest_swarm.__all__]
    exceptions = [each for each in public if issubclass(each, BaseException)]
    classes = [each for each in public if each not in exceptions]
    parts = [INTRODUCTION, "## Fixtures", "\n".join(_fixtures())]
    parts += [part for each in classes for part in _class(each)]
    parts += ["## Exceptions", "\n".join(_exception(each) for each in exceptions)]
    return "\n\n".join(parts) + "\n"


def _fixtures() -> list[str]:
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
        found[node.name] = _item(f"{node.name}: {ast.unparse(given)}", f"{_first_paragraph(node)} Scope: {scope}.")
    # Those with an underscore are for special needs: `swarm` and `load` come first.
    return [found[name] for name in sorted(found, key=lambda name: "_" in name)]


def _class(each: type) -> Iterator[str]:
    definition = _definition(each)
    fields = list(_fields(definition))
    yield f"## {each.__name__}"
    if any("dataclass" in ast.unparse(decorator) for decorator in definition.decorator_list):
        yield f"`{each.__name__}({', '.join(_argument(field) for field, _ in fields)})`"
    yield _first_paragraph(definition)
    attributes = [(_declared(field), text) for field, text in fields]
    attributes += [*_assigned(definition), *_properties(definition)]
    # What a class declares for the eyes of the type checker is set in its `__init__` too.
    attributes = list({code.partition(":")[0]: (code, text) for code, text in reversed(attributes)}.values())[::-1]
    if other := LIKE.get(each):
        shared = _names(definition) & _names(_definition(other))
        definition.body = [node for node in definition.body if _name(node) not in shared]
        attributes = [(code, text) for code, text in attributes if code.partition(":")[0] not in shared]
        names = ", ".join(f"`{name}`" for name in sorted(shared))
        yield f"It has these as [`{other.__name__}`](#{other.__name__.lower()}) has them: {names}."
    if explained := [_item(code, text) for code, text in attributes if text]:
        yield "\n".join(["Attributes:", "", *explained])
    if others := [f"`{code}`" for code, text in attributes if not text]:
        yield f"{'Other attributes' if explained else 'Attributes'}: {', '.join(others)}."
    if methods := list(_methods(definition, _constants(each))):
        yield "\n".join(["Methods:", "", *methods])
    if each is pytest_swarm.Load:
        declared = (_declared(field) for field, _ in _fields(_definition(LoadSettings)))
        settings = ", ".join(f"`{each}`" for each in declared if each.partition(":")[0] in LoadOptions.__annotations__)
        yield f"The settings, which [Write a test](first-test.md#loads) explains: {settings}."


def _constants(each: type) -> dict[str, object]:
    """What the modules of a class and its bases define."""
    return {name: value for base in reversed(each.__mro__) for name, value in vars(inspect.getmodule(base)).items()}


def _exception(each: type) -> str:
    standard = next(base for base in each.__mro__ if base.__module__ == "builtins")
    return _item(f"{each.__name__}({standard.__name__})", _first_paragraph(_definition(each)))


def _definition(each: type) -> ast.ClassDef:
    """The class as it is written, with what it inherits from others of ours below."""
    (definition,) = ast.parse(textwrap.dedent(inspect.getsource(each))).body
    assert isinstance(definition, ast.ClassDef)
    for base in each.__bases__:
        if base.__module__.startswith("pytest_swarm."):
            known = {_name(node) for node in definition.body} - {"__init__"}
            definition.body += [node for node in _definition(base).body if _name(node) not in known]
    return definition


def _names(definition: ast.ClassDef) -> set[str]:
    """The public members that are explained where a class defines them."""
    return {_name(node) for node in definition.body if isinstance(node, ast.FunctionDef) and _is_public(node.name)}


def _name(node: ast.stmt) -> str:
    """What a statement of a class defines; nothing has a name of its own."""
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


def _methods(definition: ast.ClassDef, constants: dict[str, object]) -> Iterator[str]:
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
        yield _item(f"{name}({ast.unparse(arguments)}) -> {ast.unparse(node.returns)}", _first_paragraph(node))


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
