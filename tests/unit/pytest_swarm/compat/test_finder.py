"""An installed package keeps the old import paths with one hook, and leaves a user's own packages alone."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.wheel import unpack_wheel

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_wheel(tmp_path_factory.mktemp("wheel"))


def run(source: str, installed: Path, project: Path) -> list[str]:
    """Run the source with the wheel and the standard library alone, and return the words that it prints."""
    command, environment = [sys.executable, "-S", "-c", source], {"PYTHONPATH": str(installed)}
    done = subprocess.run(
        command, cwd=project, env=environment, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def test_importing_the_plugin_adds_one_hook_and_imports_no_alias(installed: Path, tmp_path: Path) -> None:
    source = """
import sys
hooks = len(sys.meta_path) + len(sys.path_hooks)
import pytest_swarm
print(len(sys.meta_path) + len(sys.path_hooks) - hooks)
print(*sorted(name for name in sys.modules if name.startswith(("pytest_swarm.", "orchestrator", "workloads"))))
"""
    hooks, *modules = run(source, installed, tmp_path)

    assert hooks == "1"
    assert modules == [f"pytest_swarm.{each}" for each in ("compat", "compat.finder", "compat.tables", "sources")]


def test_no_installed_alias_points_into_tests(installed: Path, tmp_path: Path) -> None:
    words = run("from pytest_swarm.compat.tables import *; print(MOVED, RENAMED)", installed, tmp_path)

    assert "'pytest_swarm.waiting':" in words
    assert [word for word in words if "'tests." in word] == []


def test_old_paths_and_names_work_from_a_wheel(installed: Path, tmp_path: Path) -> None:
    source = """
import pytest_swarm.waiting, pytest_swarm.runtime.waiting, orchestrator
from workloads.blocking.server import LONGEST_HEAD, MAX_HEAD_BYTES
print(pytest_swarm.waiting is pytest_swarm.runtime.waiting, LONGEST_HEAD == MAX_HEAD_BYTES, orchestrator.__file__)
"""
    shipped = installed / "pytest_swarm/shipped/orchestrator/__init__.py"

    assert run(source, installed, tmp_path) == ["True", "True", str(shipped)]


@pytest.mark.parametrize("first", ["pytest_swarm", "orchestrator.network.gossip"])
def test_a_users_own_package_of_the_same_name_is_untouched(installed: Path, tmp_path: Path, first: str) -> None:
    (tmp_path / "orchestrator/network").mkdir(parents=True)
    (tmp_path / "orchestrator/network/gossip.py").write_text("OWNER = 'user'")
    source = f"""
import {first}, pytest_swarm, importlib.util
from orchestrator.network import gossip
print(gossip.OWNER, hasattr(gossip, "__getattr__"), importlib.util.find_spec("orchestrator.backoff"))
"""

    assert run(source, installed, tmp_path) == ["user", "False", "None"]
