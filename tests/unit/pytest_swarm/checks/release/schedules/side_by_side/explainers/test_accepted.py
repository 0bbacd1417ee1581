"""An accepted problem passes, and hides nothing else."""

import tomllib

import pytest
from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.acceptance import AcceptedSubject, KnownProblem
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND, LoggedError, TestFailure, TestResult
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept, entries_for
from pytest_swarm.cli.main import _parser
from pytest_swarm.cli.release.settings import _known_problems
from pytest_swarm.report.junit import write_junit
from pytest_swarm.verdict.conclusion import verdict_of
from pytest_swarm.verdict.text import brief
from tests.unit.pytest_swarm.verdict.releases import MISSING, checked, problem, release

OLD = Combination.OLD
FLAGS = _parser().parse_args(["skew"]).dialect
NOTES = KnownProblem("migration", AcceptedSubject.ROUTE, "GET /notes/* 500", "unused")
THROUGH = ("test_read", {"route": "GET /notes/*", "status": 500})


def failing(*routes, tests=(THROUGH,), errors=(), code="migration"):
    failures = tuple(TestFailure(name=name, combination=OLD, message="", **last) for name, last in tests)
    logged = tuple(LoggedError(service=name, version=age, line=line, combinations=(OLD,)) for name, age, line in errors)
    found = problem(code, "GET /notes/*", *routes, line=MISSING)
    audits = Audits(**checked(replace(found, tests=failures, errors=found.errors + logged)))
    rows = tuple(TestResult(name=name, cells={OLD: Outcome.FAILED}) for name, _ in tests)
    return replace(audits, skew=replace(audits.skew, tests=rows, test_failures=failures))


def printed(audits):
    return "\n".join(each.text for each in brief(*verdict_of(release(audits), FLAGS)))


def pasted(audits):
    lines = [each for each in printed(audits).splitlines() if each.endswith(' = ""')]
    return list(_known_problems(tomllib.loads("\n".join(each[:-1] + 'unused"' for each in lines))["accept"]))


def test_a_route_covers_its_tests_and_errors(tmp_path):
    audits = failing(errors=[("db", "", "ERROR: column grants.legacy_code does not exist at character 8")])
    assert pasted(audits) == [NOTES]
    accepted = accept(audits, [NOTES, replace(NOTES, name="GET /gone 404")])
    text = printed(accepted)
    assert text.startswith("PASSED  shop:1 -> shop:2 on swarmd    rollout: risk accepted")
    assert "accepted: route GET /notes/* 500 (migration): unused (covers test_read" in text
    assert "not found in this run: route GET /gone 404" in text
    assert accepted.acceptance.after_migration() == {("GET", "/notes/*", 500)}
    write_junit(tmp_path / "out.xml", "skew", "run", release(accepted), "")
    assert 'failures="0" errors="0" skipped="3"' in (tmp_path / "out.xml").read_text()


@pytest.mark.parametrize(
    ("audits", "left"),
    [
        (failing("GET /notes/new"), "GET /notes/new 500"),
        (failing(code="new-data"), NOTES.name),
        (failing(tests=[THROUGH, ('test["\\é😀"]', {})]), 'test["\\é😀"]'),
        (failing(tests=[THROUGH, ("test_other", {"route": "GET /notes/*", "status": 404})]), "test_other"),
        (failing(tests=[THROUGH, ("test_other", {"route": "GET /users", "status": 500})]), "test_other"),
        (failing(errors=[("web", "old", "KeyError: line2 of order 17")]), "web: KeyError: line2 of order *"),
        (failing(errors=[("worker", "old", MISSING)]), f"worker: {MISSING}"),
    ],
)
def test_a_route_hides_no_other_failure(audits, left):
    accepted = accept(audits, [NOTES])
    assert release(accepted).broken
    assert left in [each.name for each in pasted(accepted)]
    assert not release(accept(audits, [NOTES, *pasted(accepted)])).broken


def test_another_status_of_the_route_still_fails():
    audits = failing()
    audits.replay.failures[-1] = replace(audits.replay.failures[-1], status=403)
    assert [each.name for each in pasted(accept(audits, [NOTES]))] == ["GET /notes/* 403"]


def test_a_whole_suite_cannot_be_accepted():
    audits = failing(tests=[(WHOLE_COMMAND, THROUGH[1])])
    assert not entries_for(audits.skew.problems[0], audits.skew, audits.replay)
    assert release(
        accept(audits, [NOTES, KnownProblem("migration", AcceptedSubject.TEST, WHOLE_COMMAND, "all")])
    ).broken


def test_a_runner_that_stops_at_the_accepted_failure_proves_nothing():
    audits, later = failing(), TestResult(name="test_later", cells={OLD: Outcome.SKIPPED})
    audits = replace(audits, skew=replace(audits.skew, tests=(*audits.skew.tests, later)))
    assert "test_later did not run" in str(accept(audits, [NOTES]).doubts()[0])


def test_assets_are_accepted_by_folder_and_type():
    audits = Audits(**checked(problem("address", combinations=(Combination.NEW,)), assets=1))
    entries, assets = pasted(audits), audits.replay.missing_assets
    others = ["/static/a.css", "/static/admin/a.js"]
    assets += [replace(assets[0], path=each) for each in ["/static/index-BxQ_aZpw.js", *others]]
    assert [each.path for each in accept(audits, entries).replay.missing_assets] == others
