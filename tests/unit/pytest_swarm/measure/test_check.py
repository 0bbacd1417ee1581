"""A new check needs nothing but the interface."""

import contextlib
import dataclasses
import json

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.findings import FindingKind, Severity
from pytest_swarm.measure.check import Check
from pytest_swarm.session.reports import write_reports
from tests.unit.pytest_swarm.measure.stage import Stage
from tests.unit.pytest_swarm.rollouts import session_of


class TagFinding(FindingKind):
    FLOATING_TAG = Severity.CAVEAT, "{service} runs the floating tag {image}"


class TagCheck(Check):
    """Warns of an image whose tag has no minor version."""

    @contextlib.contextmanager
    def during_load(self, load, observers):
        self.service = load.service
        yield

    def before_verdict(self, observed, config):
        image = self.service.deployment.image
        if "." in image.partition(":")[2]:
            return observed
        finding = TagFinding.FLOATING_TAG(service=self.service.name, image=image)
        return dataclasses.replace(observed, findings=[*observed.findings, finding])


@pytest.mark.integration
def test_the_finding_of_a_new_check_reaches_the_terminal_the_summary_and_the_report(tmp_path, monkeypatch):
    stage = Stage(tmp_path, monkeypatch, further_checks=[TagCheck()])
    stage.end("answered")
    with stage.run:
        pass
    session = session_of(stage.run.result)
    session.options = dataclasses.replace(session.options, report_dir=tmp_path / "report")

    terminal = "\n".join(write_reports(session))

    message = "shop runs the floating tag shop:1"
    (run,) = json.loads((tmp_path / "report/summary.json").read_text())["runs"]
    assert f"warning: {message}" in terminal
    assert {"code": "floating-tag", "severity": "caveat", "message": message} in run["findings"]
    assert message in (tmp_path / "report/report.html").read_text()


class Calls(Check):
    def __init__(self, name, calls):
        self.log = lambda call: calls.append(f"{name} {call}")

    @contextlib.contextmanager
    def during_load(self, load, observers):
        self.log("starts")
        try:
            yield
        finally:
            self.log("stops")

    def on_state(self, release, state):
        self.log(state)
        return True

    def before_diagnosis(self, ended):
        self.log("before diagnosis")
        return ended

    def after_diagnosis(self, ended):
        self.log("after diagnosis")
        return ended

    def before_verdict(self, observed, config):
        self.log("before verdict")
        return observed


def test_each_step_calls_all_checks_in_their_order(tmp_path, monkeypatch):
    calls = []
    stage = Stage(tmp_path, monkeypatch, further_checks=[Calls("a", calls), Calls("b", calls)])
    stage.end("answered")

    with stage.run:
        assert stage.target.on_state(None, State.MIGRATED)

    steps = ("before diagnosis", "after diagnosis", "before verdict")
    assert calls[:6] == ["a starts", "b starts", "a migrated", "b migrated", "b stops", "a stops"]
    assert calls[6:] == [f"{name} {step}" for step in steps for name in "ab"]


@pytest.mark.parametrize("error", [KeyboardInterrupt, AssertionError])
def test_a_check_is_stopped_when_the_test_raises(error, tmp_path, monkeypatch):
    calls = []
    stage = Stage(tmp_path, monkeypatch, further_checks=[Calls("a", calls)])
    stage.end("answered")

    with pytest.raises(error), stage.run:
        raise error

    assert calls[:2] == ["a starts", "a stops"]
