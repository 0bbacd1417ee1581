"""Fixtures for the tests that run an inner pytest."""

from __future__ import annotations

import importlib
import json
import sys
from collections.abc import Callable
from importlib import metadata
from types import ModuleType

import pytest

from tests.support import forked

# Autoloaded in this environment but needed by few inner runs or none; loading them takes two thirds of a run.
NOT_NEEDED = ("schemathesis", "hypothesispytest", "anyio", "rerunfailures", "syrupy")


PRELOADED = (
    "docker",
    "execnet",
    "pytest_swarm.cluster.local",
    "pytest_swarm.measure.service_target",
    "pytest_swarm.plugin.ending",
    "pytest_swarm.plugin.measuring",
    "pytest_swarm.plugin.shutdown",
    "pytest_swarm.report.page",
)
"""pytester unloads what an inner run has imported. Importing these again would take most of each run."""


def _may_be_loaded(package: metadata.Distribution) -> bool:
    return any(entry.group == "pytest11" and entry.name not in NOT_NEEDED for entry in package.entry_points)


WITH_PLUGINS = list(filter(_may_be_loaded, metadata.distributions()))
"""pytest scans every installed package for plugins twice, which takes a third of a short run."""


@pytest.fixture(scope="session", autouse=True)
def preloaded_modules() -> None:
    for name in PRELOADED:
        importlib.import_module(name)


@pytest.fixture(autouse=True)
def lean_inner_pytest(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if "pytester" in request.fixturenames:
        request.getfixturevalue("pytester")  # clears the variable during its setup, so it must come first
        monkeypatch.setenv("PYTEST_ADDOPTS", " ".join(f"-p no:{plugin}" for plugin in NOT_NEEDED))
        monkeypatch.setattr(metadata, "distributions", lambda: WITH_PLUGINS)
        _forget_unloaded_modules()


def _forget_unloaded_modules() -> None:
    """pytester unloads a run's modules, but leaves them as attributes of the packages that were loaded before.

    `from package import module` would return such a module, and a patch of it would have no effect.
    """
    packages = [module for name, module in sys.modules.items() if name.partition(".")[0] == "pytest_swarm"]
    for package in packages:
        for name, value in list(vars(package).items()):
            is_submodule = isinstance(value, ModuleType) and value.__name__ == f"{package.__name__}.{name}"
            if is_submodule and value.__name__ not in sys.modules:
                delattr(package, name)


@pytest.fixture
def run_apart(pytester: pytest.Pytester) -> Callable[..., pytest.RunResult]:
    """Run pytest in a fork, so that its imports and side effects end with it.

    A new process would cost a second each time, mostly for imports.
    """

    def run(*arguments: str) -> pytest.RunResult:
        result_file = pytester.path / "result.json"

        def run_and_save() -> int:
            pytester.syspathinsert()
            result = pytester.runpytest_inprocess(*arguments, no_reraise_ctrlc=True)
            result_file.write_text(json.dumps([int(result.ret), result.outlines, result.errlines, result.duration]))
            return 0

        done = forked.run_forked(run_and_save)
        # pytest shows it if the test fails.
        sys.stdout.write(done.stdout)
        sys.stderr.write(done.stderr)
        assert done.returncode == 0, done.stderr
        return pytest.RunResult(*json.loads(result_file.read_text()))

    return run
