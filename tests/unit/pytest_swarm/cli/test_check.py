"""What `check` prints, writes and returns for each way in which an update can end. No swarm is involved."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from xml.etree import ElementTree

import pytest

from pytest_swarm.analysis.findings import Code, RunFinding
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.audits.collection import Audits
from pytest_swarm.audits.release import ReleaseAudit, ReleaseCode, ReleasedService
from pytest_swarm.cli import deployment
from pytest_swarm.cli.check import check, verdict_lines
from pytest_swarm.cli.check_config import check_config
from pytest_swarm.cli.main import _parser
from pytest_swarm.cli.reporting import FAILED, UNPROVEN, Reporter
from pytest_swarm.cluster.engines import DockerSwarm
from pytest_swarm.host.entry_point import UsageError
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.measure.result import ChangeOutcome, Result
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.translation import BadStack
from tests.unit.pytest_swarm.rollouts import books, load_run

ENGINE = "Docker's swarm mode (Docker 26.1.5)"
BY = f"web was updated to shop:2 by {ENGINE} in 10.0 s"
CRASH = "the update ended as paused: update paused due to failure of task z9ld"
WEB = Audits(release=ReleaseAudit(services=(ReleasedService("web", "shop:1", "shop:2"),)))
USE_PATH = Message("use {use.path}")


def result_of(fates: dict[int, str], *findings: RunFinding, failure: str = "") -> Result:
    """An update that loses these of 300 requests."""
    ledger, update = books(300, fates)
    return dataclasses.replace(load_run(ledger, [update], findings=findings), change=ChangeOutcome(failure), audits=WEB)


def arguments(*more: str, command: str = "check") -> Any:
    return _parser().parse_args([command, "compose.yml", "--update", "web=shop:2", *more])


def run_check(outcome: Result | Exception, *options: str) -> tuple[int, Reporter]:
    def measure(update: object) -> Result:
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    args = arguments(*options)
    config, session_options = check_config(args)
    reporter = Reporter("check", session_options, Console(Progress(None)), args.junitxml)
    cluster = SimpleNamespace(engine=DockerSwarm(), docker_version="26.1.5+dfsg1")
    service = SimpleNamespace(cluster=cluster, kept_connections=lambda since: "")
    deployed: Any = SimpleNamespace(service=service, measure=measure, release=None, hint="", is_restored=True)
    return check(contextlib.nullcontext(deployed), config, reporter), reporter


@pytest.mark.parametrize(
    ("outcome", "status", "lines"),
    [
        (result_of({}), 0, [f"{BY}: 0 of 300 lost in 1 update"]),
        (
            result_of({}, Code.SAME_VERSION(version="4")),
            0,
            [f"{BY}: 0 of 300 lost in 1 update; all responses still name version 4"],
        ),
        (result_of({150: "reset"}), FAILED, [f"{BY}: 1 of 300 lost"]),
        (
            result_of({}, Code.SERVICE_NOT_REACHED(service="web", advice=USE_PATH)),
            UNPROVEN,
            [f"{BY}: unproven: no request reached web; use --path (0 of 300 lost)"],
        ),
        (
            result_of({150: "reset"}, Code.NO_TASK_REPLACED()),
            UNPROVEN,
            [f"{BY}: unproven: the update replaced no task: this image was already running (1 of 300 lost)"],
        ),
        (
            result_of({150: "reset", 151: "reset"}, failure=CRASH),
            FAILED,
            [f"the update of web to shop:2 by {ENGINE} failed after 10.0 s: 2 of 300 lost so far", CRASH],
        ),
        (
            InvalidRun(Message("/?path=x returns 404; {use_it}", use_it=USE_PATH)),
            FAILED,
            ["/?path=x returns 404; use --path"],
        ),
    ],
    ids=["passed", "caveat", "lost", "unproven", "unproven and lost", "crashed", "no successful response"],
)
def test_the_verdict_and_the_status(capsys: pytest.CaptureFixture[str], outcome, status: int, lines: list[str]) -> None:
    found, reporter = run_check(outcome)

    printed = capsys.readouterr()
    assert found == status
    assert [line for line in printed.out.splitlines() if not line.startswith(("written: ", "scope: "))] == lines
    assert ("\nscope: 1 route, not logged in, no writes" in printed.out) == isinstance(outcome, Result)
    assert ("would have been detected" in printed.err) == (status == 0)
    assert reporter.session.any_failed is bool(status)
    assert Path("swarm-report/summary.json").exists() == isinstance(outcome, Result)


def test_an_invalid_run_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_check(result_of({}, Code.CONTROL_UNUSED()))[0] == FAILED
    assert capsys.readouterr().out.startswith("invalid run: the control target")


@pytest.mark.parametrize(("fates", "failures"), [({}, "0"), ({150: "reset"}, "1")])
def test_the_result_is_written_as_junit(fates: dict[int, str], failures: str) -> None:
    run_check(result_of(fates), "--junitxml", "out/junit.xml")

    suite = ElementTree.parse("out/junit.xml").find("testsuite")
    assert suite is not None
    assert suite.get("failures") == failures
    assert suite.find("testcase[@classname='check']//property[@name='swarm.load1.lost']").get("value") == failures
    assert [each.get("message") for each in suite.iter("failure")] == [f"{BY}: 1 of 300 lost"] * int(failures)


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


def test_two_versions_side_by_side_need_two_replicas() -> None:
    config, _ = check_config(arguments("--hold", "30s"))

    config.require_replicas("web", 2)
    config.require_replicas("web", None)
    check_config(arguments())[0].require_replicas("web", 1)
    with pytest.raises(BadStack, match=r"^--hold needs two replicas or more, and web has 1: set deploy.replicas$"):
        config.require_replicas("web", 1)


@pytest.mark.parametrize(
    ("failure", "text"),
    [("", " and rolled back to shop:1 in 1.0 s: "), (CRASH, ", and the rollback to shop:1 failed ")],
)
def test_the_verdict_includes_the_rollback(failure: str, text: str) -> None:
    operations = (Operation("update", 0.0, 1.0), Operation("rollback", 6.0, 7.0))
    result = dataclasses.replace(result_of({}, failure=failure), operations=operations)

    assert f" by swarmd in 1.0 s{text}" in verdict_lines(result, check_config(arguments())[0], "swarmd")[0]


@pytest.mark.parametrize(
    ("names", "failure", "text"),
    [
        (["migration", "update"], "", "web, worker and cache were updated to shop:2 by swarmd in 1.0 s: 0 of 300"),
        (["failed migration"], CRASH, "the migration failed after 10.0 s, so no service was updated: 0 of 300"),
        (["migration", "failed update"], CRASH, "the update of web, worker and cache to shop:2 by swarmd failed "),
        (["migration"], "", "only the migration ran, in 10.0 s: 0 of 300"),
    ],
)
def test_the_verdict_names_the_whole_release(names: list[str], failure: str, text: str) -> None:
    changed = [ReleasedService(name, "shop:1", "shop:2") for name in ("web", "worker")]
    audits = Audits(release=ReleaseAudit(services=(*changed, ReleasedService("cache", None, "redis:7"))))
    operations = tuple(Operation(name, 0.0, 1.0) for name in names)
    result = dataclasses.replace(result_of({}, failure=failure), operations=operations, audits=audits)

    assert verdict_lines(result, check_config(arguments())[0], "swarmd")[0].startswith(text)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("check compose.yml", "name the new version with --image"),
        ("check compose.yml --update web=a:1 --update web=a:2", "gives web both a:1 and a:2"),
        ("check compose.yml --image a:2 --migrate=", "--migrate is empty"),
        ("check compose.yml --image a:2 --stack shop", "--stack applies to an existing swarm"),
        ("check --context staging --to new.yml", "--to applies to a new cluster"),
        ("check --context staging --image a:2 --docker-version 28", "--docker-version applies to a new cluster"),
        ("advise compose.yml --update web=a:2 --update worker=a:2", "give --update once"),
    ],
)
def test_an_unclear_release_is_a_usage_error(words: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        check_config(_parser().parse_args(words.split()))


@pytest.mark.parametrize(
    ("finding", "is_shown"),
    [(ReleaseCode.MIGRATION_NOT_RUN(service="migrate", image="shop:1"), True), (Code.NO_TASK_REPLACED(), False)],
)
def test_a_missing_migration_does_not_hide_the_causes(finding: RunFinding, is_shown: bool) -> None:
    causes: Any = ("the cause",)
    result = dataclasses.replace(result_of({150: "reset"}, finding), causes=causes)

    assert ("the cause" in verdict_lines(result, check_config(arguments())[0], "swarmd")) == is_shown
