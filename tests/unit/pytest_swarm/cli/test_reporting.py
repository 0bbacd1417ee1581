"""The JUnit file agrees with the exit status."""

from __future__ import annotations

import contextlib
import dataclasses
from pathlib import Path
from xml.etree import ElementTree

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.replay import Combination, Outcome, ReplayAudit, RouteFailure, RouteResult
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.checks.writes.check import WritesCheck
from pytest_swarm.cli.main import main
from pytest_swarm.cli.reporting import UNPROVEN, Reporter, exit_status
from pytest_swarm.options import Options
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.function_server import function_server
from tests.unit.pytest_swarm.rollouts import load_run
from tests.unit.pytest_swarm.verdicts import figures

FILE = Path("junit.xml")


@pytest.fixture(autouse=True)
def _after_a_passing_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    FILE.write_text("<testsuites><testsuite><testcase/></testsuite></testsuites>")


def messages(tag: str) -> list[str]:
    return [each.get("message", "") for each in ElementTree.parse(FILE).iterfind(f"testsuite/testcase/{tag}")]


def reporter() -> Reporter:
    return Reporter("check", Options(report_dir=None), Console(Progress(None)), FILE)


@pytest.mark.parametrize(("allowed", "counts"), [(0, (1, 2, 0)), (1, (0, 0, 1))])
def test_a_failed_route_is_a_failure_only_beyond_the_budget(allowed: int, counts: tuple[int, int, int]) -> None:
    row = RouteResult(method="GET", route="/a", cells={Combination.NEW: Outcome.FAILED})
    failure = RouteFailure(method="GET", route="/a", combination=Combination.NEW, version="2", status=500, detail="")
    replay = ReplayAudit(
        old="1", new="2", combinations=[Combination.NEW], routes=[row], failures=[failure], excluded=[]
    )
    ledger = balance([record(1)], [], split_into_phases(0.0, 2.0, []), 1)
    verdicts = tuple(Budget.parse(f"routes_failed={allowed}").judge(ledger, figures(Audits(replay=replay))))
    result = dataclasses.replace(load_run(ledger, []), audits=Audits(replay=replay), verdicts=verdicts)

    reports = reporter()
    status = reports.write(reports.record(result, exit_status(result, if_invalid=1)))

    assert (status, len(messages("failure")), len(messages("skipped"))) == counts


def test_a_check_without_a_result_writes_what_it_printed() -> None:
    reports = reporter()
    reports.console.result(["unproven: no request was recorded"])

    assert (reports.write(UNPROVEN), messages("error")) == (UNPROVEN, ["unproven: no request was recorded"])


@pytest.mark.integration
@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--run", "true"], "sent no request"),
        (["--allow-writes"], "applies to a recording"),
        (["--no-such-option"], "ended without a result"),
    ],
)
def test_an_early_exit_replaces_the_file_of_an_earlier_run(options: list[str], message: str) -> None:
    with function_server(lambda _: (200, {}, "ok")) as port, contextlib.suppress(SystemExit):
        main(["watch", f"http://127.0.0.1:{port}/", f"--junitxml={FILE}", *options, "--", "true", "--junitxml=other"])

    (error,) = messages("error")
    assert message in error
    assert not Path("other").exists()


def test_an_early_end_leaves_no_earlier_verdict(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "step"))
    earlier = [tmp_path / "report.html", tmp_path / "summary.json"]
    for file in earlier:
        file.write_text("PASSED")
    early = Reporter("skew", Options(report_dir=tmp_path), Console(Progress(None)))

    early.write(early.unproven("the tests sent no request"))

    assert not any(map(Path.exists, earlier))
    assert "UNPROVEN" in (tmp_path / "step").read_text()


@pytest.mark.parametrize(("command", "is_checked"), [("check", True), ("watch", True), ("skew", False)])
def test_only_a_command_with_a_load_generator_checks_the_writes(command: str, is_checked: bool) -> None:
    checks = Reporter(command, Options(report_dir=None), Console(Progress(None))).checks_for(LoadSettings())

    assert any(isinstance(check, WritesCheck) for check in checks) == is_checked
