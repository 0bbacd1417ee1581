"""What `check` prints, writes and returns for each way in which an update can end. No swarm is involved."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
import textwrap
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock
from xml.etree import ElementTree

import pytest
from markupsafe import escape

from pytest_swarm import BadLoad
from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.release import ReleaseAudit, ReleaseCode, ReleasedService
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import Fix, render
from pytest_swarm.analysis.causes.hidden_losses import HiddenLoss
from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cli.arguments import options_from
from pytest_swarm.cli.main import _parser
from pytest_swarm.cli.release import deployment
from pytest_swarm.cli.release.check import check
from pytest_swarm.cli.release.check_config import check_config, config_of
from pytest_swarm.cli.reporting import FAILED, UNPROVEN, Reporter
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.engines import DockerSwarm
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.measure.result import ChangeOutcome, Observation, Result, evaluate
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.rollouts import books, load_run
from tests.unit.pytest_swarm.verdicts import conclusion_of

ENGINE = "Docker's swarm mode (Docker 26.1.5)"
UNKNOWN = "Requests were lost, and this run does not show why"
CRASH = "the update ended as paused: update paused due to failure of task z9ld"
WEB = Audits(release=ReleaseAudit(services=(ReleasedService("web", "shop:1", "shop:2"),)))
USE_PATH = Message("use {use.path}")


def result_of(fates: dict[int, str], *findings: RunFinding, failure: str = "") -> Result:
    """An update that loses these of 300 requests."""
    ledger, update = books(300, fates)
    run = load_run(ledger, [update], findings=findings)
    service = dataclasses.replace(run.service, engine="docker", engine_title=DockerSwarm().title_on("26.1.5+dfsg1"))
    return dataclasses.replace(run, change=ChangeOutcome(failure), audits=WEB, service=service)


def arguments(*more: str, command: str = "check") -> Any:
    return _parser().parse_args([command, "compose.yml", "--update", "web=shop:2", *more])


def run_check(outcome: Result | Exception, *options: str) -> tuple[int, Reporter]:
    def measure(update: object) -> Result:
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    args = arguments(*options)
    config, session_options = check_config(args)
    reporter = Reporter("check", session_options, Console(Progress(None)), args.junitxml, args.dialect)
    service = mock.Mock(transitions=())
    deployed: Any = SimpleNamespace(service=service, measure=measure, through=None, hint="", is_restored=True)
    deployed.sources = None
    deployed.release = SimpleNamespace(swarm=SimpleNamespace(services=()))
    return check(contextlib.nullcontext(deployed), config, reporter), reporter


@pytest.mark.integration
@pytest.mark.parametrize(
    ("outcome", "status", "header", "titles", "totals", "warnings"),
    [
        (result_of({}), 0, ("PASSED", "safe", "not tested"), [], "0 of 300 lost in 1 update.", ""),
        (
            result_of({}, Code.SAME_VERSION(version="4")),
            0,
            ("PASSED", "safe", "not tested    (1 warning above)"),
            [],
            "0 of 300 lost.",
            "warning: all responses still name version 4\n",
        ),
        (
            result_of({150: "reset"}),
            FAILED,
            ("FAILED", "unsafe", "not tested"),
            [f"1. {UNKNOWN} (1 request lost)"],
            "1 of 300 lost.",
            "",
        ),
        (
            result_of({}, Code.SERVICE_NOT_REACHED(service="web", advice=USE_PATH)),
            UNPROVEN,
            ("UNPROVEN", "unproven", "unproven"),
            ["1. No request reached web; use --path"],
            "0 of 300 lost.",
            "",
        ),
        (
            result_of({150: "reset"}, Code.NO_TASK_REPLACED()),
            UNPROVEN,
            ("UNPROVEN", "unproven", "unproven"),
            [
                "1. The update replaced no task: this image and these settings were already running",
                f"2. {UNKNOWN} (1 request lost)",
            ],
            "1 of 300 lost.",
            "",
        ),
        (
            result_of({150: "reset", 151: "reset"}, failure=CRASH),
            FAILED,
            ("FAILED", "unsafe", "not tested"),
            ["1. The update failed", f"2. {UNKNOWN} (2 requests lost)"],
            "2 of 300 lost so far.",
            "",
        ),
    ],
    ids=["passed", "caveat", "lost", "unproven", "unproven and lost", "crashed"],
)
def test_the_verdict_and_the_status(
    capsys: pytest.CaptureFixture[str], outcome, status, header, titles, totals, warnings
) -> None:
    found, reporter = run_check(outcome)

    output, errors = capsys.readouterr()
    lines, (word, rollout, rollback) = output.splitlines(), header
    assert (found, errors) == (status, warnings)
    assert lines[0] == f"{word}  shop:1 -> shop:2 on Docker    rollout: {rollout}    rollback: {rollback}"
    assert [line for line in lines if re.match(r"\d\. ", line)] == titles
    assert f"{totals} Tested 1 route, no writes, not logged in." in lines
    assert (CRASH in output) == bool(outcome.change.failure)
    assert reporter.session.any_failed is bool(status)
    (run,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert run["conclusion"]["facts"] == [f"on {ENGINE}: update 10.0 s", "the release changes web"]
    assert any("would have been detected" in each for each in run["conclusion"]["notes"]) == (status == 0)


def test_an_accepted_hidden_loss_has_one_warning_in_every_report(capsys: pytest.CaptureFixture[str]) -> None:
    check = Fix("healthcheck", {"test": ("CMD", "probe <", "a  b " * 30)}, service="web")
    hidden = (
        HiddenLoss("web", "Slow.", (check,)),
        HiddenLoss("api", "Alone.", (Fix("deploy.replicas", 2, service="api"),)),
    )
    run = result_of({})
    service = dataclasses.replace(run.service, engine="orchestrator", hidden_losses=hidden)

    status, _ = run_check(dataclasses.replace(run, service=service))

    output, errors = capsys.readouterr()
    text = "swarmd hides losses that Docker's swarm mode would have. Slow. Alone."
    config = f"{render([check])}\n# in the service api\ndeploy:\n  replicas: 2"
    assert (status, errors) == (0, f"warning: {text}\n{textwrap.indent(config, '    ')}\n")
    assert output.startswith("PASSED  shop:1 -> shop:2 on swarmd    rollout: safe")
    (summary,) = json.loads(Path("swarm-report/summary.json").read_text())["runs"]
    assert summary["conclusion"]["warnings"] == [f"{text}\n\n{config}"]
    assert f"{escape(text)}</p><pre>{escape(config)}</pre>" in Path("swarm-report/report.html").read_text()


def test_a_check_without_a_successful_response_has_no_result(capsys: pytest.CaptureFixture[str]) -> None:
    status, reporter = run_check(InvalidRun(Message("/?path=x returns 404; {use_it}", use_it=USE_PATH)))

    assert capsys.readouterr().out == "INVALID\n\n1. /?path=x returns 404; use --path\n"
    assert (status, reporter.session.any_failed) == (FAILED, True)
    assert not Path("swarm-report/summary.json").exists()


def test_an_invalid_run_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_check(result_of({}, Code.CONTROL_UNUSED()))[0] == FAILED
    assert re.match(r"INVALID .*\n\n1\. The control target", capsys.readouterr().out)


@pytest.mark.parametrize(("fates", "failures"), [({}, "0"), ({150: "reset"}, "1")])
def test_the_result_is_written_as_junit(fates: dict[int, str], failures: str) -> None:
    run_check(result_of(fates), "--junitxml", "out/junit.xml")

    suite = ElementTree.parse("out/junit.xml").find("testsuite")
    assert suite is not None
    assert suite.get("failures") == failures
    assert suite.find("testcase[@classname='check']//property[@name='swarm.load1.lost']").get("value") == failures
    assert [each.get("message") for each in suite.iter("failure")] == ["1 of 300 lost"] * int(failures)


def test_a_regression_against_the_baseline_fails_and_is_not_saved(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_check(result_of({}), "--save", "main")[0] == 0
    assert "compare with --compare=main" in capsys.readouterr().out
    saved = json.loads(Path(".swarm/main.json").read_text())
    ledger, update = books(300, seconds=2.0)
    slower, gate = load_run(ledger, [update]), ("--compare", "main", "--compare-fail", "p99:10%", "--save", "main")

    assert run_check(slower, *gate)[0] == FAILED
    assert "REGRESSION: " in capsys.readouterr().out
    assert json.loads(Path(".swarm/main.json").read_text()) == saved
    assert run_check(result_of({}), *gate)[0] == 0


@pytest.mark.parametrize(
    ("variables", "chosen", "helps"),
    [({}, {}, True), ({"CI": "true"}, {}, False), ({}, {"reuse": "shop"}, False), ({}, {"keep": "always"}, False)],
)
def test_reuse_is_suggested_where_it_helps(monkeypatch: pytest.MonkeyPatch, variables, chosen, helps: bool) -> None:
    monkeypatch.delenv("CI", raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    options: Any = SimpleNamespace(**{"reuse": None, "keep": "never"} | chosen)

    hint = "--reuse shop keeps the cluster, and saves later checks its boot time of 8 s"
    assert deployment._reuse_hint(options, "shop", 7.6) == (hint if helps else "")


def test_a_stack_that_the_check_does_not_own_is_not_updated() -> None:
    cluster: Any = SimpleNamespace(names_of_others=frozenset({"shop_web", "web"}))
    stack: Any = SimpleNamespace(name="shop", configuration={"services": {"web": {}, "db": {}}})

    with pytest.raises(BadStack, match="this cluster already has shop_web: remove that, or"):
        deployment._require_free_names(cluster, stack)


def test_the_longest_request_reaches_the_shutdown_check_unless_it_is_too_long() -> None:
    assert check_config(arguments("--longest-request", "30s"))[0].workload.longest_request == 30
    assert check_config(arguments())[0].workload.longest_request is None
    with pytest.raises(BadLoad, match="up to 10 minutes"):
        check_config(arguments("--longest-request", "1h"))


def test_two_versions_side_by_side_need_two_replicas() -> None:
    config, _ = check_config(arguments("--hold", "30s"))

    config.require_replicas("web", 2)
    config.require_replicas("web", None)
    check_config(arguments())[0].require_replicas("web", 1)
    with pytest.raises(BadStack, match=r"^--hold needs two replicas or more, and web has 1: set deploy.replicas$"):
        config.require_replicas("web", 1)


@pytest.mark.parametrize(
    ("failure", "rollback", "titles"), [("", "safe", []), (CRASH, "unsafe", ["The rollback failed"])]
)
def test_the_verdict_includes_the_rollback(failure: str, rollback: str, titles: list[str]) -> None:
    operations = (Operation("update", 0.0, 1.0), Operation("rollback", 6.0, 7.0))
    result = dataclasses.replace(result_of({}, failure=failure), operations=operations)

    conclusion = conclusion_of(result)

    assert (conclusion.subject, conclusion.safety) == (
        "shop:1 -> shop:2 on Docker",
        {"rollout": "safe", "rollback": rollback},
    )
    assert conclusion.facts == (f"on {ENGINE}: update 1.0 s, rollback 1.0 s", "the release changes web")
    assert [each.title for each in problems_of(result)] == titles


@pytest.mark.parametrize(
    ("names", "failure", "titles"),
    [
        (["migration", "update"], "", []),
        (["failed migration"], CRASH, ["The migration failed, so no service was updated"]),
        (["migration", "failed update"], CRASH, ["The update failed"]),
        (["migration"], "", []),
    ],
)
def test_the_verdict_names_the_whole_release(names: list[str], failure: str, titles: list[str]) -> None:
    changed = [ReleasedService(name, "shop:1", "shop:2") for name in ("web", "worker")]
    audits = Audits(release=ReleaseAudit(services=(*changed, ReleasedService("cache", None, "redis:7"))))
    operations = tuple(Operation(name, 0.0, 1.0, has_failed=name.startswith("failed")) for name in names)
    result = dataclasses.replace(result_of({}, failure=failure), operations=operations, audits=audits)

    conclusion = conclusion_of(result)

    assert (conclusion.subject, conclusion.totals[:13]) == ("shop:1 -> shop:2 on Docker", "0 of 300 lost")
    steps = ", ".join(f"{name} 1.0 s" for name in names)
    assert conclusion.facts == (f"on {ENGINE}: {steps}", "the release changes web, worker and cache")
    assert [each.title for each in problems_of(result)] == titles


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("check compose.yml", "name the new version with --image"),
        ("check compose.yml --update web=a:1 --update web=a:2", "gives web both a:1 and a:2"),
        ("check compose.yml --image a:2 --migrate=", "--migrate is empty"),
        ("check compose.yml --image a:2 --stack shop", "--stack applies to an existing swarm"),
        ("check --context staging --to new.yml", "--to applies to a new cluster"),
        ("check --context staging --image a:2 --docker-version 28", "--docker-version applies to a new cluster"),
        ("check --context staging --image a:2 --docker-from bin", "--docker-from applies to a new cluster"),
        ("advise compose.yml --update web=a:2 --update worker=a:2", "give --update once"),
    ],
)
def test_an_unclear_release_is_a_usage_error(words: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        config_of(words.split()[0], _parser().parse_args(words.split()))


@pytest.mark.parametrize(
    ("finding", "is_shown"),
    [(ReleaseCode.MIGRATION_NOT_RUN(service="migrate", image="shop:1"), True), (Code.NO_TASK_REPLACED(), False)],
)
def test_a_missing_migration_does_not_hide_the_causes(finding: RunFinding, is_shown: bool) -> None:
    result = result_of({150: "reset"}, finding)
    result = dataclasses.replace(
        result, inferred=(proofs.found(Cause.STOPPED_BUSY, 1, (), "", losses=result.ledger.losses),)
    )

    assert (Cause.STOPPED_BUSY.code in [each.code for each in problems_of(result)]) == is_shown


def judged_by(*options: str, fates: dict[int, str] | None = None, hidden: tuple[HiddenLoss, ...] = ()) -> Result:
    """An update under the budget that `check` takes from these options."""
    run = result_of(fates or {})
    _, chosen = check_config(arguments(*options))
    config = Reporter("check", chosen, Console(Progress(None))).configure("check::web")
    service = dataclasses.replace(run.service, hidden_losses=hidden)
    observed = Observation(run.settings, run.ledger, run.operations, None, service=service, audits=WEB)
    return dataclasses.replace(
        run, config=config, service=service, verdicts=evaluate(observed, config, run.change).verdicts
    )


@pytest.mark.integration
@pytest.mark.parametrize(
    ("options", "harm", "line"),
    [
        ([], {"fates": {150: "reset"}}, "--loss-budget lost=any"),
        (["--loss-budget=p99=9s"], {"fates": {150: "reset"}}, "--loss-budget p99=9s,lost=any"),
        ([], {"hidden": (HiddenLoss("web", "Slow."),)}, "--engine=swarmd"),
    ],
)
def test_harm_fails_until_the_printed_option_accepts_it(options, harm, line, capsys) -> None:
    status, _ = run_check(judged_by(*options, **harm), *options)

    assert status == FAILED
    assert re.search(rf"accept +{line}\b", capsys.readouterr().out)
    accepting = [*options, *line.split()]
    assert run_check(judged_by(*accepting, **harm), *accepting)[0] == 0


@pytest.mark.parametrize("command", ["check", "skew", "advise"])
def test_a_command_has_the_defaults_of_a_test(command: str) -> None:
    assert options_from(arguments(command=command), engines=None).budget == Budget()
