"""Shared by the tests that run a pytest of their own."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from importlib import metadata

# Each inner run forgets what it has imported. It would import a part of these again, which does not go with the rest.
import docker  # noqa: F401
import pytest

# Inner runs patch these modules. If only the first run imported them, later ones would patch a stale copy.
import pytest_swarm.plugin.load
import pytest_swarm.session.clusters  # noqa: F401
from tests import forked

# Loaded by every pytest in this environment, asked for by none of the inner ones: two thirds of what such a run takes.
NOT_NEEDED = ("schemathesis", "hypothesispytest", "anyio")


def _may_be_loaded(package: metadata.Distribution) -> bool:
    return any(entry.group == "pytest11" and entry.name not in NOT_NEEDED for entry in package.entry_points)


WITH_PLUGINS = list(filter(_may_be_loaded, metadata.distributions()))
"""Every pytest looks for plugins in each installed package, twice: a third of what a short run takes."""


@pytest.fixture(autouse=True)
def lean_inner_pytest(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if "pytester" in request.fixturenames:
        request.getfixturevalue("pytester")  # clears the variable when it is made, so it has to be there first
        monkeypatch.setenv("PYTEST_ADDOPTS", " ".join(f"-p no:{plugin}" for plugin in NOT_NEEDED))
        monkeypatch.setattr(metadata, "distributions", lambda: WITH_PLUGINS)


@pytest.fixture
def run_apart(pytester: pytest.Pytester) -> Callable[..., pytest.RunResult]:
    """Run pytest in a copy of this process, which takes what it imports and changes with it when it ends.

    To start a new process instead costs a second each time, which is mostly imports.
    """

    def run(*arguments: str) -> pytest.RunResult:
        result_file = pytester.path / "result.json"

        def run_and_save() -> int:
            pytester.syspathinsert()
            result = pytester.runpytest_inprocess(*arguments)
            result_file.write_text(json.dumps([int(result.ret), result.outlines, result.errlines, result.duration]))
            return 0

        done = forked.run_forked(run_and_save)
        # pytest shows it if the test fails.
        sys.stdout.write(done.stdout)
        sys.stderr.write(done.stderr)
        assert done.returncode == 0, done.stderr
        return pytest.RunResult(*json.loads(result_file.read_text()))

    return run
