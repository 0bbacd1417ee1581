"""The benchmarks and the soak tests, which no gate runs, still find their fixtures."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.forked import run_forked

ROOT = Path(__file__).resolve().parent.parent.parent
BY_HAND = ("tests/benchmarks", "tests/cluster", "tests/article", "tests/recorded")


@pytest.mark.weekly
def test_every_test_on_a_cluster_finds_its_fixtures(monkeypatch: pytest.MonkeyPatch) -> None:
    """pytest plans the setup of each test and runs none."""
    options = (
        "--setup-plan",
        "-q",
        "--disable-plugin-autoload",
        "-p",
        "swarm_rollout",
        "-p",
        "pytest_timeout",
        "--swarm-nodes=4",
        "-m",
        "soak or benchmark or not soak",
        "--assert=plain",  # no test runs, so assertion rewriting is not needed
    )
    monkeypatch.chdir(ROOT)

    planned = run_forked(lambda: pytest.main([*options, *BY_HAND]))

    assert planned.returncode == 0, planned.stdout[-3000:] + planned.stderr[-3000:]
    for folder in BY_HAND:
        assert f"{folder}/" in planned.stdout
