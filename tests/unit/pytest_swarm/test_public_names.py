"""The names that `pytest_swarm` exports, and the cost of importing them."""

from __future__ import annotations

import ast
import importlib.metadata
import inspect
import subprocess
import sys

import pytest

import pytest_swarm


@pytest.mark.parametrize("name", pytest_swarm.__all__)
def test_each_public_name_is_what_it_says(name: str) -> None:
    assert getattr(pytest_swarm, name).__name__ == name


def test_type_checkers_see_the_same_names_from_the_same_modules() -> None:
    imports = [
        node for node in ast.walk(ast.parse(inspect.getsource(pytest_swarm))) if isinstance(node, ast.ImportFrom)
    ]
    exported = {alias.name: node.module for node in imports for alias in node.names if alias.asname == alias.name}

    assert exported == {name: f"pytest_swarm.{module}" for name, module in pytest_swarm._MODULE_OF.items()}


@pytest.mark.integration
def test_the_version_is_read_from_the_metadata_on_first_use() -> None:
    program = "import sys, pytest_swarm; print('importlib.metadata' in sys.modules, pytest_swarm.__version__)"

    printed = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)

    assert printed.stdout.split() == ["False", importlib.metadata.version("pytest-swarm-rollout")]


def test_a_checkout_that_is_not_installed_has_no_version(monkeypatch: pytest.MonkeyPatch) -> None:
    def version(name: str) -> str:
        raise importlib.metadata.PackageNotFoundError(name)

    monkeypatch.setattr(importlib.metadata, "version", version)

    assert not hasattr(pytest_swarm, "__version__")


def test_an_unknown_name_is_refused() -> None:
    with pytest.raises(ImportError, match="cannot import name 'Swarm'"):
        from pytest_swarm import Swarm  # noqa: F401
