"""Programs import by the names of earlier versions, and a user's own packages of these names come first."""

from __future__ import annotations

import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_swarm.cluster.images import sample_service

CHECKOUT = Path(__file__).parents[3]


def python(directory: Path, source: str) -> str:
    """Return the output of a new interpreter whose path has the folder before the project's packages."""
    setting = os.pathsep.join([str(directory), str(CHECKOUT)])
    result = subprocess.run(
        [sys.executable, "-c", f"import pytest_swarm\n{source}"],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": setting},
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    return result.stdout.strip()


@pytest.mark.integration
@pytest.mark.parametrize("name", ["workloads.packing", "workloads.blocking.image"])
def test_a_moved_module_is_found_by_its_old_name(tmp_path: Path, name: str) -> None:
    assert python(tmp_path, f"import {name} as old; print(old.__name__)").startswith("pytest_swarm.cluster.images.")


def test_the_old_name_is_the_same_module() -> None:
    import workloads.packing

    assert workloads.packing is sample_service


@pytest.mark.integration
def test_packages_of_the_users_own_come_first(tmp_path: Path) -> None:
    for name in ("orchestrator", "workloads"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "__init__.py").write_text("NAME = 'mine'")

    assert python(tmp_path, "import orchestrator, workloads; print(orchestrator.NAME, workloads.NAME)") == "mine mine"
    missing = "try:\n import workloads.packing\nexcept ImportError as error:\n print(error)"
    assert python(tmp_path, missing) == "No module named 'workloads.packing'"


def test_the_empty_folder_of_an_old_package_hides_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """An updated checkout keeps it, with the compiled files of what was inside."""
    folder = CHECKOUT / "pytest_swarm" / "engines"
    was_there = folder.exists()
    (folder / "__pycache__").mkdir(parents=True, exist_ok=True)
    monkeypatch.delitem(sys.modules, "pytest_swarm.engines", raising=False)
    try:
        assert importlib.import_module("pytest_swarm.engines").engine_named("docker").name == "docker"
    finally:
        if not was_there:
            shutil.rmtree(folder)
