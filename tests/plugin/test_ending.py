"""A failure of the session itself reaches pytest's reporting hooks as a complete test."""

from __future__ import annotations

import json

import pytest

OPTIONS = ("--assert=plain", "-Wdefault", "--swarm-compare=main")


@pytest.fixture
def project(pytester: pytest.Pytester) -> pytest.Pytester:
    """One test with a warning and without a load, and a baseline."""
    pytester.makepyfile(test_shop="import warnings\ndef test_it():\n    warnings.warn('old')")
    baseline = {"format": 2, "runs": {"test_shop.py::test_update load1": {"p99": 1.0}}}
    (pytester.mkdir(".swarm") / "main.json").write_text(json.dumps(baseline))
    return pytester


def test_each_failure_has_a_name_a_location_and_all_phases(project: pytest.Pytester) -> None:
    (project.path / "out/summary.json/in-the-way").mkdir(parents=True)

    recorder = project.inline_run(*OPTIONS, "--swarm-compare-fail=p99:10%", "--swarm-report-dir=out")

    names = ["swarm::baseline", "swarm::reports"]
    phases = [("setup", "passed"), ("call", "failed"), ("teardown", "passed")]
    reports = recorder.getreports("pytest_runtest_logreport")[3:]
    assert [(each.nodeid, each.when, each.outcome) for each in reports] == [(n, *p) for n in names for p in phases]
    assert all(report.keywords == {} for report in reports)
    assert "summary.json" in reports[4].longreprtext
    for hook in ("pytest_runtest_logstart", "pytest_runtest_logfinish"):
        calls = recorder.getcalls(hook)[1:]
        assert [(call.nodeid, call.location) for call in calls] == [(name, ("swarm", None, name)) for name in names]
    assert recorder.getcall("pytest_sessionfinish").session.testscollected == 3


@pytest.mark.skipif(not hasattr(pytest.ExitCode, "MAX_WARNINGS_ERROR"), reason="this pytest cannot limit warnings")
@pytest.mark.parametrize(("limit", "failures"), [(0, ["swarm::session"]), (1, [])])
def test_the_ini_file_may_limit_the_warnings(project: pytest.Pytester, limit: int, failures: list[str]) -> None:
    project.makeini(f"[pytest]\nmax_warnings = {limit}")

    recorder = project.inline_run(*OPTIONS)

    assert [report.nodeid for report in recorder.getfailures()] == failures
    assert bool(recorder.ret) == bool(failures)
