"""Renders docs/reference/api.md: griffe reads the docstrings that the outline names, and griffe2md formats them."""

from __future__ import annotations

import functools
import inspect
import re
import sys
from pathlib import Path

import griffe
import griffe2md
import jinja2

import pytest_swarm
from tests.manual.api import ENTRY, LISTED_FIXTURES, OUTLINE, fixture_functions

_WIDTH = 100
_EXAMPLE_HEADING = "**Examples:**"
_CONFIG: griffe2md.ConfigDict = {"show_signature_annotations": True}
_PARAMETERS = """\
**{{ section.title or ("Keywords" if section.kind.value == "other parameters" else "Parameters") }}:**
{% for parameter in section.value %}
- `{{ parameter.name }}`: {{ parameter.description | indent(2) }}
{%- endfor %}"""
_RAISES = """\
**Raises:**
{% for error in section.value %}
- `{{ error.annotation }}`: {{ error.description | indent(2) }}
{%- endfor %}"""
_TEMPLATES = {
    # griffe2md would link each type to an anchor that this page lacks, and repeat the signature's types in the lists.
    "docstring/raises.md.jinja": _RAISES,
    "docstring/returns.md.jinja": '**Returns:** {{ section.value | map(attribute="description") | join(" ") }}',
    "docstring/parameters.md.jinja": _PARAMETERS,
    "docstring/other_parameters.md.jinja": _PARAMETERS,
}


def page() -> str:
    first_with_example: dict[str, str] = {}

    def render(entry: re.Match[str]) -> str:
        text, heading, example = _entry(entry[1]).partition(_EXAMPLE_HEADING)
        title = _title(entry[1])
        if first := first_with_example.get(example):
            anchor = re.sub(r"[^\w -]", "", first).lower().replace(" ", "-")
            return f"{text}**Example:** see [{first}](#{anchor}).\n\n"
        if example and title:
            first_with_example[example] = title
        return f"{text}{heading}{example}\n\n"

    # The examples keep their two blank lines.
    parts = re.split(r"(^```.+?^```$)", ENTRY.sub(render, OUTLINE), flags=re.M | re.S)
    return "".join(each if each.startswith("```") else re.sub(r"\n{3,}", "\n\n", each) for each in parts).strip() + "\n"


def _title(name: str) -> str:
    """A call, and a class with a section of its own, stand under a heading of the outline."""
    if name.endswith(".__call__") or f"\n## {name}\n" in OUTLINE:
        return ""
    return f"`{name}` fixture" if name in LISTED_FIXTURES else f"`{name}`"


def _entry(name: str) -> str:
    documented = _find(name)
    owner, _, member = name.partition(".")
    parts = [f"### {title}"] if (title := _title(name)) else []
    if member and (declaration := _declaration(documented, owner.lower() if member == "__call__" else member)):
        parts.append(f"```python\n{declaration}\n```")
    if documented.docstring:
        parts.append(_render("docstring", documented, docstring_sections=documented.docstring.parsed))
    return "\n\n".join(parts)


def _declaration(documented: griffe.Object, name: str) -> str:
    if isinstance(documented, griffe.Attribute) and documented.annotation:
        return f"{name}: {documented.annotation}"
    if not isinstance(documented, griffe.Function):
        return ""
    signature = _render("signature", documented)
    if len(name + signature) <= _WIDTH:
        return name + signature
    parameters, _, result = signature.removeprefix("(").rpartition(") -> ")
    lines = re.split(r", (?=[*/]|\w+: )", parameters)
    return f"{name}(\n" + "".join(f"    {line},\n" for line in lines) + f") -> {result}"


def _render(template: str, documented: griffe.Object, **values: object) -> str:
    context = griffe2md.prepare_context(documented, _CONFIG)
    return _environment().get_template(f"{template}.md.jinja").render(**context, **values).strip()


@functools.cache
def _environment() -> jinja2.Environment:
    environment: jinja2.Environment = griffe2md.prepare_env()
    assert environment.loader is not None
    environment.loader = jinja2.ChoiceLoader([jinja2.DictLoader(_TEMPLATES), environment.loader])
    return environment


def _find(name: str) -> griffe.Object:
    """Return a fixture, a class, or a member from the first base class that defines it."""
    if name in LISTED_FIXTURES:
        return _module(fixture_functions()[name].__module__).functions[name]
    owner, _, member = name.partition(".")
    bases = [base for base in getattr(pytest_swarm, owner).__mro__ if base.__module__.startswith("pytest_swarm.")]
    classes = (_module(base.__module__).classes[base.__name__] for base in bases)
    return next(each[member] if member else each for each in classes if not member or member in each.members)


@functools.cache
def _module(name: str) -> griffe.Module:
    """Parse only this file: loading the whole package would take seconds, in every run of the gate."""
    file = Path(inspect.getfile(sys.modules[name]))
    # Keywords and fields are not in a signature. test_api_docs.py checks that the docstrings explain the right names.
    options: griffe.GoogleOptions = {"warn_missing_types": False, "warn_unknown_params": False}
    return griffe.visit(name, file, file.read_text("utf-8"), docstring_parser="google", docstring_options=options)
