"""Everything that a run found is grouped by root cause, and each cause is stated once."""

from __future__ import annotations

import dataclasses
import random

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.release import MigrationRun, ReleaseAudit
from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.skew import TestResult as SuiteTest
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.findings import Code
from pytest_swarm.cli.main import _parser
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.styles import Style, Styled, wants_colour
from pytest_swarm.verdict.conclusion import conclude
from pytest_swarm.verdict.problems import problems_of
from pytest_swarm.verdict.text import brief, warnings
from tests.unit.pytest_swarm.verdict.releases import (
    DROPPED,
    MIGRATION,
    MISSING,
    RELEASE,
    ROLLBACK,
    UNUSED,
    UPDATE,
    checked,
    crash,
    dropped_column,
    logged,
    of_one_service,
    problem,
    release,
    three_problems,
)
from tests.unit.pytest_swarm.verdicts import conclusion_of

FLAGS = _parser().parse_args(["check", "compose.yml"]).dialect


def printed(run: Result) -> list[str]:
    problems = problems_of(run, FLAGS)
    return [each.text for each in brief(conclude(run, problems, FLAGS), problems, "swarm-report/report.html")]


def warned(run: Result) -> list[str]:
    problems = problems_of(run, FLAGS)
    return [each.text for each in warnings(conclude(run, problems, FLAGS), problems)]


def safety(run: Result) -> tuple[str, ...]:
    return tuple(conclude(run, problems_of(run), FLAGS).safety.values())


def test_one_dropped_column_is_one_problem() -> None:
    run = dropped_column()

    (found,) = problems_of(run)
    header, *_, last = printed(run)

    assert (found.code, found.lost) == ("migration", 120)
    assert header == "FAILED  shop:1 -> shop:2 on swarmd    rollout: unsafe    rollback: unsafe    (1 warning above)"
    assert last == "Report: swarm-report/report.html"
    assert len(warned(run)) == 1
    assert run.explain().count("does not exist") == 1


def test_the_load_alone_finds_the_same_cause() -> None:
    losses = (Cause.OLD_VERSION_MIGRATED, range(100, 170)), (Cause.NO_WAY_BACK, range(300, 350))
    run = logged(release(Audits(schema=SchemaAudit(changes=(DROPPED,))), *losses), MISSING)

    (found,) = problems_of(run)

    assert (found.heading, found.affects) == (problems_of(dropped_column())[0].heading, ("rollout", "rollback"))


@pytest.mark.parametrize(
    ("cause", "version"),
    [(Cause.ONE_REPLICA, ["any"]), (Cause.FILE_UNKNOWN, ["both"]), (Cause.NEW_VERSION_BROKEN, [])],
)
def test_the_version_is_stated_if_the_title_lacks_it(cause: Cause, version: list[str]) -> None:
    (found,) = problems_of(release(Audits(), (cause, range(150, 160))))

    assert [each.text.partition(":")[0] for each in found.evidence if each.label == "version"] == version


def test_different_causes_stay_apart_and_the_worst_comes_first() -> None:
    losses = (Cause.STOPPED_BUSY, range(170, 200)), (Cause.NEW_VERSION_BROKEN, range(220, 222))
    run = release(Audits(services=crash("worker", "shop:1", "after the migration", MISSING)), *losses)

    found = [(each.code, each.lost) for each in problems_of(logged(run, "Worker exiting"))]

    assert found == [("new-version-failed", 2), ("service-failed", 0), ("stopped-in-flight", 30)]


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(10))
def test_each_lost_request_belongs_to_one_problem(seed: int) -> None:
    chance = random.Random(seed)
    starts = chance.sample(range(60, 340, 10), 4)
    losses = zip(chance.sample(list(Cause), 4), (range(at, at + chance.randint(1, 9)) for at in starts), strict=True)
    run = release(chance.choice([Audits(), dropped_column().audits]), *losses, failure=chance.choice(["", "paused"]))

    assert sum(each.lost for each in problems_of(run)) == run.ledger.lost
    assert max(map(len, printed(run))) <= 100


def test_a_failed_rollback_is_the_effect_of_an_old_version_that_cannot_start() -> None:
    unknown = "Can't locate revision identified by 'x'"
    restart = problem("restart", combinations=(Combination.OLD_RESTARTED,))
    audits = Audits(
        **checked(restart, restart_failure=unknown),
        services=crash("web", "shop:1", "during the failed rollback", unknown, is_of_rollback=True),
    )
    steps = MIGRATION, UPDATE, dataclasses.replace(ROLLBACK, name="failed rollback", has_failed=True)
    run = release(audits, (Cause.ONE_REPLICA, range(260, 350)), operations=steps, failure="the update ended as paused")

    (found,) = problems_of(run)

    assert (found.code, found.lost, safety(run)) == ("restart", 90, ("safe", "unsafe"))
    assert [each.label for each in found.evidence] == ["fails", "when", "step", "service", "log"]


def test_a_failed_migration_quotes_its_exception() -> None:
    log = ("Traceback (most recent call last):", '  File "m.py", line 3', "ValueError: not a price", "  at exit")
    failed = MigrationRun("migrate", "shop:2", False, 1.0, "exit code 1", log)
    audits = Audits(release=ReleaseAudit(services=RELEASE.services, migrations=(failed,)))

    lines = printed(release(audits, operations=[MIGRATION], failure="migrate failed with shop:2"))

    assert lines[0].endswith("rollout: unsafe    rollback: not tested")
    assert lines[2] == "1. The migration failed, so no service was updated"
    assert lines[4] == "   log      new migrate: ValueError: not a price"


@pytest.mark.parametrize(
    ("run", "expected"),
    [
        (release(), ("safe", "safe")),
        (release(operations=[MIGRATION, UPDATE]), ("safe", "not tested")),
        (release(Audits(), (Cause.NEW_VERSION_BROKEN, range(160, 280))), ("unsafe", "safe")),
        (release(Audits(), (Cause.NO_WAY_BACK, range(300, 350))), ("safe", "unsafe")),
        (release(Audits(), (Cause.STOPPED_BUSY, range(160, 162)), budget="lost=2"), ("within budget", "safe")),
        (
            release(Audits(**checked(problem("new-data", "GET /", combinations=(Combination.NEW_WRITES,))))),
            ("unsafe", "unsafe"),
        ),
        (release(budget="p99=1ms"), ("unsafe", "unproven")),
        (dataclasses.replace(release(), findings=(Code.NO_TASK_REPLACED(),)), ("unproven", "unproven")),
    ],
)
def test_the_rollout_and_the_rollback_are_judged_separately(run: Result, expected: tuple[str, str]) -> None:
    assert safety(of_one_service(run)) == expected


def test_a_problem_that_the_budget_allows_is_a_warning() -> None:
    run = dataclasses.replace(
        three_problems(), verdicts=release(three_problems().audits, budget="assets_missing=30").verdicts
    )

    assert [each.is_allowed for each in problems_of(run)] == [False, False, True]
    assert warned(run)[0] == "warning: allowed by the budget: The message of address"
    assert not any(line.startswith("3. ") for line in printed(run))


def test_the_first_problem_and_its_fix_are_in_the_first_twelve_lines() -> None:
    long = problem("services", *(f"GET /{'x' * 60}/{n}" for n in range(9)), line="TypeError: " + "word " * 80)

    lines = printed(release(Audits(**checked(long, routes=9), services=crash("worker", "shop:1", "", "x " * 90))))

    assert "   fix      The fix of services." in lines[:12]
    assert max(len(each) for each in lines if not each.lstrip().startswith("accept.")) <= 100  # TOML cannot wrap


@pytest.mark.parametrize(("inapplicable", "rollout"), [((), "partly tested"), ((Combination.OLD_WEB,), "safe")])
def test_only_a_combination_that_the_release_passes_through_is_a_gap(inapplicable: tuple, rollout: str) -> None:
    audits = checked()
    skew = structs.replace(audits["skew"], untested={Combination.OLD_WEB: "some words"}, inapplicable=inapplicable)

    assert conclusion_of(release(Audits(replay=audits["replay"], skew=skew))).safety["rollout"] == rollout


def test_a_pass_takes_five_lines_and_names_its_limits() -> None:
    audits = checked()
    flaky = SuiteTest(name="test_cart", cells={}, is_flaky=True)
    skew = structs.replace(audits["skew"], tests=(flaky,), untested={Combination.OLD_WEB: "it did not start"})
    run = release(Audits(replay=audits["replay"], skew=skew, schema=SchemaAudit(changes=(UNUSED,))))

    assert printed(run) == [
        "PASSED  shop:1 -> shop:2 on swarmd    rollout: partly tested    rollback: safe    (1 warning above)",
        "0 of 350 lost in 2 updates. Replayed in 12 combinations: 3 routes, no writes, not logged in.",
        "note: this result does not apply to Docker's swarm mode: test that with --engine=docker",
        "note: flaky, so a failure that did not recur was ignored: test_cart",
        "Report: swarm-report/report.html (4 more notes)",
    ]
    assert "test that with --swarm-engine=docker" in run.explain()


@pytest.mark.parametrize(
    ("environment", "is_terminal", "expected"),
    [
        ({}, True, True),
        ({}, False, False),
        ({"NO_COLOR": "1"}, True, False),
        ({"NO_COLOR": ""}, True, True),
        ({"TERM": "dumb"}, True, False),
        ({"FORCE_COLOR": "1"}, False, True),
    ],
)
def test_colour_follows_the_terminal(environment: dict[str, str], is_terminal: bool, expected: bool) -> None:
    assert wants_colour(environment, is_terminal=is_terminal) is expected


def test_only_our_own_escape_sequences_reach_a_terminal(monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.delenv("NO_COLOR", raising=False)

    Console(Progress(None)).result([Styled("FAILED \x1b[2Jshop", Style.BAD, 6)])

    assert capsys.readouterr().out == "\x1b[1;31mFAILED\x1b[0m shop\n"
