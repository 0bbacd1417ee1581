"""`swarm-rollout bench` on real clusters, as a user runs it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from pytest_swarm.bench.scenarios import DEFAULT

pytestmark = [pytest.mark.cluster, pytest.mark.usefixtures("swarm_host")]


def bench(folder: Path, *arguments: str, status: int) -> dict[tuple[str, str], dict]:
    """Return the only run of each scenario and orchestrator."""
    command = [sys.executable, "-m", "pytest_swarm", "bench", *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=1200, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    rows = json.loads((folder / "bench-report/bench.json").read_text())["rows"]
    assert len(list(folder.glob("bench-report/*/load1/locust.html"))) == len(rows)
    return {(row["scenario"], row["engine"]): row["runs"][0] for row in rows}


def test_both_orchestrators_run_every_default_scenario(tmp_path: Path) -> None:
    runs = bench(tmp_path, status=0)

    assert len(runs) == 2 * len(DEFAULT)
    assert [runs[name, "orchestrator"]["lost"] for name in DEFAULT] == [0] * len(DEFAULT)
    assert runs["dns", "orchestrator"]["dns_stale"] == 0 < runs["dns", "docker"]["dns_stale"]
    assert 0 < runs["failover", "orchestrator"]["failover_seconds"] < runs["failover", "docker"]["failover_seconds"]


@pytest.mark.weekly
def test_without_draining_the_table_shows_losses(tmp_path: Path) -> None:
    # Not `scaling`: it stops its two tasks at one moment, when both can be idle.
    names = ("article", "dns")
    options = ["--engine", "orchestrator", "--no-drain", "--loss-budget", "lost=0"]

    runs = bench(tmp_path, "--scenario", ",".join(names), *options, status=1)

    assert all(runs[name, "orchestrator"]["lost"] for name in names), runs
    assert runs["dns", "orchestrator"]["dns_stale"] > 0
