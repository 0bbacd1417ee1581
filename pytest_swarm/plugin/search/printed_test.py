"""Writes a history as a test of its own: the user's function with fixed steps, and what it needs of its module."""

from __future__ import annotations

import ast
import inspect
import itertools
import textwrap
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.cluster.planned_steps import Disturbances
from pytest_swarm.plans.scripts import PlanScript
from pytest_swarm.plugin.markers import DISTURBANCES, LOSS_BUDGET

_IMPORTS = ("import pytest", "from pytest_swarm import Steps")
_INDENT = "    "
_Definition = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


class Replay(NamedTuple):
    """What the test must do, and need."""

    script: PlanScript
    service_name: str
    is_of_service: bool
    """Whether the update is certainly a method of that service, and not of a stack or a release."""
    budget: Budget
    fixtures: Collection[str]


def printed_test(item: pytest.Function, disturbances: Disturbances, budget: Budget, command: str) -> str:
    """Return the code of a whole file or, if the test does not pass the fixture on by itself, only the arguments."""
    script = disturbances._script
    service = disturbances._service
    if script is None or service is None:
        return "# The test failed before its update."
    is_of_service = not service.deployment.stack
    replay = Replay(script, service.name, is_of_service, budget, item.fixturenames)
    try:
        source = inspect.getsource(item.module)
    except (OSError, TypeError):
        source = ""
    code = as_own_test(source, item.originalname, replay) if item.cls is None else None
    if code is None:
        arguments = _arguments(replay, _looked_up(replay), has_moment=False)
        code = f"# In place of during={DISTURBANCES}, with Steps from pytest_swarm:\n" + ",\n".join(arguments)
    return f"# {command}\n{code}"


def as_own_test(source: str, name: str, replay: Replay) -> str | None:
    """Return the module's test of this name with the steps. None if it does not pass the fixture to one call."""
    module = ast.parse(source)
    functions = [node for node in module.body if isinstance(node, ast.FunctionDef) and node.name == name]
    uses = [node for function in functions[-1:] for node in ast.walk(function) if _is_fixture(node)]
    calls = [node for function in functions[-1:] for node in ast.walk(function) if _passes_fixture(node)]
    if len(uses) != 1 or len(calls) != 1 or not isinstance(calls[0], ast.Call):
        return None
    lines = source.splitlines()
    needed = list(_needed(module.body, functions[-1], replay.fixtures))
    imports = [_text(node, lines) for node in needed if isinstance(node, ast.Import | ast.ImportFrom)]
    others = [node for node in needed if not isinstance(node, ast.Import | ast.ImportFrom)]
    blocks = ["\n".join(dict.fromkeys([*imports, *_IMPORTS]))]
    for is_definition, nodes in itertools.groupby(others, lambda node: isinstance(node, _Definition)):
        texts = [_text(node, lines) for node in nodes]
        blocks += texts if is_definition else ["\n".join(texts)]
    return "\n\n\n".join([*blocks, _rewritten(functions[-1], calls[0], source, replay)])


def _is_fixture(node: ast.AST) -> bool:
    return isinstance(node, ast.Name) and node.id == DISTURBANCES


def _passes_fixture(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and any(
        each.arg == "during" and _is_fixture(each.value) for each in node.keywords
    )


def _needed(body: Sequence[ast.stmt], test: ast.FunctionDef, fixtures: Collection[str]) -> Iterator[ast.stmt]:
    """Yield the statements that define the test's fixtures and the names that it uses, also indirectly."""
    names = {*fixtures, "pytestmark", *_used_names(test)} - {DISTURBANCES}
    needed: set[ast.stmt] = set()
    while found := [node for node in body if node is not test and node not in needed and _defined_names(node) & names]:
        needed.update(found)
        names.update(*map(_used_names, found))
    for node in body:
        if node in needed or (isinstance(node, ast.ImportFrom) and node.module == "__future__"):
            yield node


def _used_names(statement: ast.stmt) -> set[str]:
    return {node.id for node in ast.walk(statement) if isinstance(node, ast.Name)}


def _defined_names(statement: ast.stmt) -> set[str]:
    if isinstance(statement, _Definition):
        return {statement.name}
    nodes = list(ast.walk(statement))
    imported = {(node.asname or node.name).partition(".")[0] for node in nodes if isinstance(node, ast.alias)}
    return imported | {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}


def _text(statement: ast.stmt, lines: Sequence[str]) -> str:
    first = min([statement, *getattr(statement, "decorator_list", ())], key=lambda node: node.lineno)
    return "\n".join(lines[first.lineno - 1 : statement.end_lineno])


def _rewritten(test: ast.FunctionDef, call: ast.Call, source: str, replay: Replay) -> str:
    def code(node: ast.AST) -> str:
        return ast.get_source_segment(source, node) or ""

    lines = source.splitlines()
    decorators = [f"@{code(each)}" for each in test.decorator_list if f"mark.{DISTURBANCES}" not in code(each)]
    if replay.budget.limits:
        decorators.append(f"@pytest.mark.{LOSS_BUDGET}({replay.budget.as_keywords()})")
    parameters = [each.arg for each in (*test.args.args, *test.args.kwonlyargs) if each.arg != DISTURBANCES]
    signature = f"def {test.name}({', '.join(dict.fromkeys(['swarm', *parameters]))}):"

    kept = [code(each) for each in (*call.args, *call.keywords) if getattr(each, "arg", None) != "during"]
    service = _looked_up(replay)
    if replay.is_of_service and isinstance(call.func, ast.Attribute) and isinstance(call.func.value, ast.Name):
        service = call.func.value.id
    has_moment = any(keyword.arg == "when" for keyword in call.keywords)
    arguments = "".join(f"{each},\n" for each in (*kept, *_arguments(replay, service, has_moment=has_moment)))
    first_line = lines[call.lineno - 1]
    indent = first_line.removesuffix(first_line.lstrip())
    new_call = f"{code(call.func)}(\n{textwrap.indent(arguments, indent + _INDENT)}{indent})"
    body = "\n".join(lines[test.body[0].lineno - 1 : test.end_lineno])
    return "\n".join([*decorators, signature, body.replace(code(call), new_call, 1)])


def _arguments(replay: Replay, service: str, *, has_moment: bool) -> list[str]:
    during = f"during={replay.script.as_code(service)}"
    if has_moment or replay.script.moment == "submitted":
        return [during]
    return [f'when="{replay.script.moment}"', during]


def _looked_up(replay: Replay) -> str:
    return f'swarm.service("{replay.service_name}")'
