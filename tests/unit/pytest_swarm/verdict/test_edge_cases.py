"""Odd results get a verdict that is true, and never a traceback."""

from __future__ import annotations

import dataclasses
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, ReleasedService
from pytest_swarm.analysis.audits.release.services import ServiceFailure, ServicesAudit
from pytest_swarm.analysis.audits.release.skew import Method, SkewAudit
from pytest_swarm.analysis.audits.writes import WritesAudit
from pytest_swarm.analysis.baseline import parse_tolerances
from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.cli.reporting import FAILED, Reporter
from pytest_swarm.measure.result import ChangeOutcome, Result, Undo
from pytest_swarm.options import Options
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.verdict.model import Conclusion, Problem, Word
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.text import WIDTH, brief
from tests.support.printed import unwrapped
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.rollouts import load_run
from tests.unit.pytest_swarm.verdicts import conclusion_of, evidence, figures

UPDATE, ROLLBACK = Operation("update", 5.0, 10.0), Operation("rollback", 15.0, 20.0)
RELEASE = ReleaseAudit(services=(ReleasedService("web", "shop:1", "shop:2"),))
IN_THE_ROLLBACK = range(160, 165)


def run_of(
    *operations: Operation, lost: range = range(0), budget: str = "lost=0", sent: int = 250, **audits: Any
) -> Result:
    """A release with ten requests a second."""
    records = [record(n + 1, "reset" if n in lost else "answered", at=n / 10, seconds=0.05) for n in range(sent)]
    ledger = balance(records, [], split_into_phases(0.0, 25.0, operations), sent)
    found = Audits(release=RELEASE, **audits)
    verdicts = tuple(Budget.parse(budget).judge(ledger, figures(found)))
    return dataclasses.replace(load_run(ledger, operations), audits=found, verdicts=verdicts)


def watched(run: Result, **change: Any) -> Result:
    outcome = ChangeOutcome(command="sh", **change)
    return dataclasses.replace(run, service=None, audits=Audits(), address="http://shop/", change=outcome)


def skew(*combinations: Combination) -> SkewAudit:
    return SkewAudit(old="shop:1", new="shop:2", methods=(Method.REPLAY,), combinations=combinations)


def safety(run: Result) -> tuple[str, ...]:
    return tuple(conclusion_of(run).safety.values())


def printed(run: Result) -> str:
    return unwrapped(*(each.text for each in brief(conclusion_of(run), problems_of(run), "report.html")))


def test_a_rollback_after_which_the_tests_did_not_run_is_not_safe() -> None:
    assert safety(run_of(UPDATE, ROLLBACK, skew=skew(Combination.OLD))) == ("safe", "not tested")
    assert safety(run_of(UPDATE, ROLLBACK, skew=skew(Combination.OLD, Combination.ROLLED_BACK))) == ("safe", "safe")


def test_a_rollout_of_which_no_combination_ran_is_not_safe() -> None:
    run = dataclasses.replace(run_of(skew=skew(Combination.ROLLED_BACK)), measures_update=False)

    assert safety(run) == ("not tested", "safe")


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (run_of(UPDATE, ROLLBACK, budget="p99=1ms"), ("unsafe", "unproven")),
        (run_of(UPDATE, ROLLBACK, lost=IN_THE_ROLLBACK, budget="lost=0,p99=1ms"), ("unsafe", "unsafe")),
        (run_of(UPDATE, ROLLBACK, lost=IN_THE_ROLLBACK, budget="lost=1,reset=0"), ("safe", "unsafe")),
        (
            run_of(UPDATE, ROLLBACK, writes=WritesAudit(timeout_seconds=1, acknowledged=9, lost=1)),
            ("unsafe", "unproven"),
        ),
    ],
    ids=["latency", "latency and losses", "losses", "writes"],
)
def test_a_step_that_may_have_broken_a_limit_is_not_safe(run: Result, expected: tuple[str, str]) -> None:
    assert safety(run) == expected


def test_a_failed_rollback_does_not_make_an_unproven_rollout_safe() -> None:
    run = dataclasses.replace(run_of(UPDATE, ROLLBACK), change=ChangeOutcome("paused"))

    assert safety(dataclasses.replace(run, findings=(Code.NO_TASK_REPLACED(),))) == ("unproven", "unsafe")


@pytest.mark.parametrize("budget", ["lost=0", "lost=0,services_failed=1"])
def test_a_crash_that_fails_the_update_is_one_problem_that_no_budget_allows(budget: str) -> None:
    crash = ServiceFailure(
        service="web", version="shop:2", how="crashed", when="during the update", tasks=1, status="", line=""
    )
    run = run_of(UPDATE, budget=budget, services=ServicesAudit(watched=("web",), failures=(crash,)))

    (problem,) = problems_of(dataclasses.replace(run, change=ChangeOutcome("paused")))

    assert (problem.title, problem.is_allowed) == ("The new version of web crashed", False)


def test_the_exception_at_the_end_of_a_failed_update_is_printed() -> None:
    log = ["The log of web ends:", *(f"    starting part {n}" for n in range(20)), "    KeyError: 'DATABASE_URL'"]
    run = dataclasses.replace(run_of(UPDATE), change=ChangeOutcome("\n".join(["the update ended as paused", *log])))

    assert "KeyError: 'DATABASE_URL'" in printed(run)


def test_an_undone_deploy_has_a_problem_although_the_whole_run_kept_its_budget() -> None:
    run = watched(run_of(UPDATE), undo=Undo("back", [Verdict("p99", 1.0, 2.0)], 6.0, 6.0, 7.0))

    (problem,) = problems_of(run)

    assert (conclusion_of(run).result, evidence(problem, "limit")) == ("failed", [str(run.change.undo.broken[0])])


def test_a_pass_warns_of_a_service_that_stayed_down() -> None:
    conclusion = conclusion_of(watched(run_of(UPDATE, lost=range(200, 250), budget="lost=50")))

    assert conclusion.result == "passed"
    assert any("still down when the run ended" in each for each in conclusion.warnings)


def test_a_pass_with_allowed_losses_does_not_apply_to_docker_either() -> None:
    assert "does not apply to Docker" in printed(run_of(UPDATE, lost=range(60, 61), budget="lost=1"))


def test_a_regression_is_not_called_safe(capsys: pytest.CaptureFixture[str]) -> None:
    run = run_of(UPDATE, lost=range(60, 61), budget="lost=1")
    options = Options(report_dir=None, compare_fail=parse_tolerances("lost:0"))
    reporter = Reporter("check", options, Console(Progress(None)))
    reporter.session.options = dataclasses.replace(options, compare="main")
    reporter.session.baseline = {f"{run.config.scenario} load1": {"lost": 0}}

    assert reporter.record(run, 0) == FAILED
    assert capsys.readouterr().out.splitlines()[:4] == [
        "FAILED  shop:1 -> shop:2 on swarmd    (1 warning above)",
        "",
        "1. The run is worse than its baseline",
        "   limit    lost was 0 in baseline main, and is 1 now (it may rise by 0)",
    ]


@pytest.mark.parametrize("has_logs", [True, False])
def test_an_early_verdict_names_only_the_logs_of_its_own_run(tmp_path: Path, has_logs: bool) -> None:
    reporter = Reporter("check", Options(report_dir=tmp_path), Console(Progress(None)))
    logs = reporter.configure("compose.yml::web").results / "logs"
    if has_logs:
        logs.mkdir()
    (tmp_path / "another-command/load1/logs").mkdir(parents=True)

    reporter.unproven("web did not start")

    named = [each.removeprefix("Logs: ") for each in reporter.console.results if each.startswith("Logs: ")]
    assert [Path(each).resolve() for each in named] == [logs] * has_logs


def test_the_routes_of_a_recorded_load_are_counted() -> None:
    settings = LoadSettings(routes=tuple(RouteSettings(path=each, name=each) for each in ("/", "/a", "/a")))

    assert "Tested 2 routes" in conclusion_of(dataclasses.replace(run_of(UPDATE), settings=settings)).totals


@pytest.mark.parametrize("operations", [(), (UPDATE,)])
@pytest.mark.parametrize(("sent", "lost"), [(0, 0), (1, 1), (250, 250)])
@pytest.mark.parametrize("change", [{}, {"failure": "\n"}, {"exit_status": 3}, {"was_interrupted": True}])
def test_any_result_has_a_verdict(operations: tuple[Operation, ...], sent: int, lost: int, change: Any) -> None:
    release = run_of(*operations, sent=sent, lost=range(lost))

    for run in (dataclasses.replace(release, change=ChangeOutcome(**change)), watched(release, **change)):
        problems = problems_of(run)

        assert sum(each.lost for each in problems) == lost
        assert all(len(each.text) <= WIDTH for each in brief(conclusion_of(run), problems, "report.html"))
        assert run.explain()


def test_an_empty_message_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    assert Reporter("check", Options(report_dir=None), Console(Progress(None))).invalid("") == FAILED
    assert capsys.readouterr().out == "INVALID\n\n1. the command ended without a result\n"
    assert brief(Conclusion(result=Word.FAILED), [Problem(code="", title="")])[0].text == "FAILED"


def test_losses_on_many_routes_are_one_problem() -> None:
    run = run_of(UPDATE, lost=range(60, 250))
    for number, each in enumerate(run.ledger.losses):
        each.record.path = f"/{'x' * number}"
    finding = proofs.found(Cause.NEW_VERSION_BROKEN, 190, (), "", losses=run.ledger.losses)

    assert [each.lost for each in problems_of(dataclasses.replace(run, inferred=(finding,)))] == [190]
