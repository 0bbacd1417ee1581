"""The reports and the baselines name the Docker version that was measured."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pytest

from pytest_swarm.options import Options
from pytest_swarm.runtime.progress import Durations
from pytest_swarm.session.comparison import has_regressed, load_baseline
from pytest_swarm.session.reports import write_reports
from tests.unit.pytest_swarm.rollouts import books, load_run, session_of

NOTE = "the baseline was measured on Docker 26.1.5, and this session on Docker 28.5.2"


@pytest.fixture(autouse=True)
def step_summary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "step.md"))
    return tmp_path / "step.md"


def report(docker_version: str, options: Options) -> list[str]:
    """Return the terminal's lines after one run on this version."""
    ledger, update = books(3)
    run = load_run(ledger, [update])
    assert run.service is not None
    service = dataclasses.replace(run.service, docker_version=docker_version)
    session = session_of(dataclasses.replace(run, service=service))
    session.options, session.figures = options, {"test load1": {"lost": 0}}
    load_baseline(session)
    assert not has_regressed(session)
    return list(write_reports(session))


def test_each_report_names_the_version(tmp_path: Path) -> None:
    lines = report("28.5.2+dfsg4", Options(report_dir=tmp_path))

    assert "on swarmd (Docker 28.5.2), sent " in "\n".join(lines)
    assert "swarmd (Docker 28.5.2)" in (tmp_path / "report.html").read_text()
    assert json.loads((tmp_path / "summary.json").read_text())["runs"][0]["docker_version"] == "28.5.2+dfsg4"


@pytest.mark.parametrize(("then", "has_note"), [("26.1.5+dfsg1", True), ("28.5.2", False), ("", False)])
def test_a_baseline_of_another_version_is_compared_with_a_note(
    tmp_path: Path, step_summary: Path, then: str, has_note: bool
) -> None:
    report(then, Options(save="main", storage=tmp_path))

    lines = report("28.5.2+dfsg4", Options(compare="main", storage=tmp_path))

    assert "compared with baseline main:" in lines
    assert [line for line in lines if "was measured on" in line] == [NOTE] * has_note
    assert (NOTE in step_summary.read_text()) == has_note


def test_the_summary_lists_each_timed_step_with_its_test(tmp_path: Path) -> None:
    ledger, update = books(3)
    session = session_of(load_run(ledger, [update]))
    session.options = Options(report_dir=tmp_path)
    session.progress.durations = durations = Durations(clock=iter([100.0, 101.0, 104.0]).__next__)
    durations.test = "test_shop.py::test_update"
    with durations.of("boot"):
        pass

    list(write_reports(session))

    steps = json.loads((tmp_path / "summary.json").read_text())["steps"]
    assert steps == [{"name": "boot", "test": durations.test, "started": 1.0, "seconds": 3.0}]
