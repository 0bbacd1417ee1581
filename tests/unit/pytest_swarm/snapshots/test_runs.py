"""The verdict and the `summary.json` of recorded and scripted runs.

After an intended change, run these tests with --snapshot-update, and review the difference.
"""

import contextlib
import dataclasses
import json

import msgspec
import pytest

from pytest_swarm import BudgetBroken, InvalidRun
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.measure.recording_file import read_recording
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.runtime import clock
from swarm_loadgen.user_file.reports import TASK_ERRORS_FILE, TaskError
from swarm_loadgen.write_record import TRIAL_FILE, WRITES_FILE, Trial, WriteRecord
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.downtime import test_acceptance as downtime
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site
from tests.unit.pytest_swarm.measure.stage import Stage
from tests.unit.pytest_swarm.snapshots.runs import RECORDINGS, RELEASES, diagnosed, with_faulty_shutdown
from tests.unit.pytest_swarm.verdict import releases

OF_EACH_REQUEST = ("losses", "loss_groups", "tasks")


def shown(result):
    """Return the verdict, and each field of the run's summary on one line."""
    summary = msgspec.to_builtins(summarize_run(result))
    fields = [f"{name}: {json.dumps(value)}" for name, value in summary.items() if name not in OF_EACH_REQUEST]
    return "\n".join([result.explain(), "", *fields]).replace(str(result.results.absolute()), "RESULTS")


@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: file.name.removesuffix(".json.gz"))
def test_recorded_run(file, snapshot):
    recording = read_recording(file).losses

    assert shown(diagnosed(recording)) == snapshot


@pytest.mark.parametrize("name", RELEASES)
def test_swept_release(name, monkeypatch, snapshot):
    site = Site(monkeypatch, **RELEASES[name]).release()
    replace = msgspec.structs.replace
    sweeps = site.result.audits.sweeps
    experiments = tuple(replace(experiment, seconds=0.0) for experiment in sweeps.investigation.experiments)
    investigation = replace(sweeps.investigation, experiments=experiments) if experiments else sweeps.investigation
    audits = replace(site.result.audits, sweeps=replace(sweeps, seconds=0.0, investigation=investigation))

    assert shown(dataclasses.replace(site.result, audits=audits)) == snapshot


@pytest.mark.parametrize("build", [releases.dropped_column, releases.three_problems])
def test_replayed_release(build, snapshot):
    assert shown(build()) == snapshot


@pytest.mark.parametrize("limits", [{}, {"downtime": {"cache": 10}}, {"downtime": {"cache": 1}}], ids=str)
def test_restart(limits, snapshot):
    assert shown(downtime.judged(downtime.restart_of_cache(), lost=0, **limits)) == snapshot


@pytest.mark.parametrize("budget", ["lost=0", "abandoned=any"])
def test_faulty_shutdown(budget, snapshot):
    assert shown(with_faulty_shutdown(budget)) == snapshot


def write(number, copies):
    return WriteRecord(f"load1-{number:06d}", f"m{number}", 100.0 + number, True, was_seen=True, copies=copies)


READ_BACK = {"method": "POST", "path": "/orders/{id}", "rate": 1, "read_back": "/orders/{id}"}
LOCUST = {"locustfile": "visitors.py"}
KEY_ERROR = TaskError(112.0, "visitors.py:9", 'reply.json()["token"]', "KeyError", "'token'", "", False, 5)
LOADS = {
    "refused": ({"rate": 1}, {12: 0}, {}),
    "accepted writes": ({"method": "POST", "rate": 1}, dict.fromkeys(range(20), 202), {}),
    "stored writes": (READ_BACK, {}, {WRITES_FILE: [write(number, 1) for number in range(20)]}),
    "lost write": (READ_BACK, {}, {WRITES_FILE: [write(number, int(number != 12)) for number in range(20)]}),
    "unread writes": (READ_BACK, {}, {}),
    "route that always fails": (LOCUST, dict.fromkeys(range(0, 20, 2), 500), {}),
    "task that raises": (LOCUST, {}, {TASK_ERRORS_FILE: [KEY_ERROR]}),
}
"""A load's settings, the statuses other than 200 by request number (0 if refused), and its further files."""


@pytest.mark.integration
@pytest.mark.parametrize("name", LOADS)
def test_measured_load(name, tmp_path, monkeypatch, snapshot):
    """Twenty requests, one a second, pass through the whole measurement. An update lasts from the 10th to the 15th."""
    settings, statuses, files = LOADS[name]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(clock, "now", lambda: 109.0)
    monkeypatch.setattr("pytest_swarm.measure.service_target.AFTER_SECONDS", 0.0)
    stage = Stage(tmp_path, monkeypatch, Budget.parse("lost=0"), parse_settings(settings))
    requests = [request(number, statuses.get(number, 200)) for number in range(20)]
    stage.end_with(requests, {TRIAL_FILE: [Trial()], **files})

    with contextlib.suppress(BudgetBroken, InvalidRun), stage.run:
        stage.run.cluster.operations.append(Operation("update", 110.0, 115.0, images=("shop:1", "shop:2")))

    assert shown(stage.run.result) == snapshot


def request(number, status):
    request_class = "refused" if not status else "answered" if status < 400 else "http-error"
    sent = record(number, request_class, at=100.0 + number, seconds=0.01, version="1" if number < 13 else "2")
    return dataclasses.replace(sent, status=status or None, path="/odd" if number % 2 else "/even")
