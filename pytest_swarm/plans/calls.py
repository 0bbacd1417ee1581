"""Calls of the public API as data, so that a search prints exactly the code that it has run. Pure."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Mapping
from typing import Any


@dataclasses.dataclass(frozen=True)
class Variable:
    name: str


@dataclasses.dataclass(frozen=True)
class Attribute:
    owner: Variable
    name: str


@dataclasses.dataclass(frozen=True)
class MethodCall:
    """Each argument is a literal, an attribute or another call."""

    owner: Variable
    name: str
    arguments: tuple[object, ...] = ()
    keywords: Mapping[str, object] = dataclasses.field(default_factory=dict)


def evaluate(expression: object, variables: Mapping[Variable, object]) -> Any:
    """Return the value of an expression. Raises whatever its calls raise."""
    if isinstance(expression, Attribute):
        return getattr(variables[expression.owner], expression.name)
    if not isinstance(expression, MethodCall):
        return expression
    arguments = [evaluate(argument, variables) for argument in expression.arguments]
    keywords = {name: evaluate(value, variables) for name, value in expression.keywords.items()}
    return getattr(variables[expression.owner], expression.name)(*arguments, **keywords)


def owners_in(expression: object) -> set[Variable]:
    """Return the variables whose methods an expression calls."""
    if not isinstance(expression, MethodCall):
        return set()
    return {expression.owner}.union(*map(owners_in, (*expression.arguments, *expression.keywords.values())))


def source_code(expression: object, variables: Mapping[Variable, str]) -> str:
    """Return an expression as Python. `variables` has the code of each variable."""
    if isinstance(expression, Attribute):
        return f"{variables[expression.owner]}.{expression.name}"
    if isinstance(expression, str | dict):
        return json.dumps(expression)
    if not isinstance(expression, MethodCall):
        return repr(expression)
    arguments = [source_code(argument, variables) for argument in expression.arguments]
    arguments += [f"{name}={source_code(value, variables)}" for name, value in expression.keywords.items()]
    return f"{variables[expression.owner]}.{expression.name}({', '.join(arguments)})"
