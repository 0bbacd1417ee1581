"""The Python examples of the docstrings and of today's and the last release's manual agree with the types."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.manual.api import docstring_examples, fixture_types
from tests.manual.documents import CHECKOUT, Example, examples, examples_at
from tests.support.earlier_code import RELEASED

pytestmark = pytest.mark.integration

ARGUMENT_TYPES = {
    **fixture_types(),
    "swarm": "Cluster",  # the examples are not written for an existing swarm
    "request": "pytest.FixtureRequest",
    "base_url": "str",
    "order": 'Literal["stop-first", "start-first"]',
    "policy": "dict[str, Any]",
    "shop": "Service",
    "web": "Service",
}
"""The plugin's fixtures, and the other names that examples take for granted."""
# Set per file, not on the command line, so that mypy can reuse its cache from the lint run.
PRELUDE = """\
# mypy: allow-untyped-defs, allow-incomplete-defs, allow-untyped-calls, check-untyped-defs, no-strict-optional
# mypy: disable-error-code="empty-body,no-untyped-def"
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal
import docker
import pytest
from pytest_swarm import Cluster, ComposeSwitch, Disturbances, Load, Record, Service, VersionSwitch, Watch
"""
MISTAKES = """\
from pytest_swarm import Klaster


def test_mistakes(swarm, load, watch, record):
    load("web", keep_alife=True)
    watch("http://localhost/", ratee=3)
    record(swarm.deploy_stack("compose.yml").prepare_release()).replay().result.audits.replay.hedline()
"""
MISSPELT = ["Klaster", "keep_alife", "ratee", "hedline"]


def test_the_examples_of_the_manuals_agree_with_the_types_of_the_plugin(tmp_path: Path) -> None:
    """One run of mypy, which is slow to start. The planted mistakes show that it sees the types."""
    manuals = {"today": examples("python"), "docstrings": list(docstring_examples().values())}
    manuals["released"] = examples_at(RELEASED, "python", tmp_path / "released")
    names = {annotated(Example(Path("mistakes"), 1, "python", MISTAKES)): "mistakes"}
    for version, found in manuals.items():
        assert len(found) > 5, version
        for example in found:
            names.setdefault(annotated(example), re.sub(r"\W", "_", f"{example.name}_{version}"))
    files = {tmp_path / f"{name}.py": source for source, name in names.items()}
    assert len(files) == len(names)
    for file, source in files.items():
        file.write_text(PRELUDE + source)

    command = [sys.executable, "-m", "mypy", "--config-file", CHECKOUT / "pyproject.toml", *files]
    result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, cwd=CHECKOUT)

    errors = [line for line in result.stdout.splitlines() if ": error: " in line]
    assert [error for error in errors if "mistakes.py:" not in error] == []
    assert [word for word in MISSPELT if f'"{word}"' not in "".join(errors)] == [], result.stdout + result.stderr


def annotated(example: Example) -> str:
    """Return the example as a module in which every argument has a type. Raises KeyError for an unknown one."""
    tree = ast.parse(example.source)
    if not example.is_module:
        tree = _as_test(tree)
    for function in tree.body:
        if isinstance(function, ast.FunctionDef):
            for argument in function.args.args:
                argument.annotation = argument.annotation or ast.Name(ARGUMENT_TYPES[argument.arg])
    return ast.unparse(tree) + "\n"


def _as_test(fragment: ast.Module) -> ast.Module:
    """Wrap statements in a function, whose arguments are the known names that they use without defining them."""
    names = [node for node in ast.walk(fragment) if isinstance(node, ast.Name)]
    defined = {name.id for name in names if isinstance(name.ctx, ast.Store)}
    arguments = sorted({name.id for name in names if name.id in ARGUMENT_TYPES} - defined)
    module = ast.parse(f"def test_fragment({', '.join(arguments)}): ...")
    module.body[0].body = fragment.body
    return module
