"""The check reruns as few of the team's tests as give the same verdict."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.skew import Method
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side import notebook
from tests.unit.pytest_swarm.checks.release.schedules.side_by_side.notebook import (
    home_is_requested,
    note_is_saved,
    notes_of,
    send,
)
from tests.unit.pytest_swarm.verdicts import audited, conclusion_of


def test_slow_tests_are_replayed(check: Callable[..., Audits]) -> None:
    skew = check("", rerun_seconds=5, can_select=False).skew

    assert (skew.methods, skew.replay_reason) == (
        (Method.REPLAY,),
        "6 more runs would take 6 s, and --rerun-time allows 5 s",
    )


def test_combinations_that_are_left_out_are_named(check: Callable[..., Audits]) -> None:
    audits = check("", combinations=(Combination.OLD, Combination.NEW_WRITES), rollback=False)

    assert audits.skew.combinations == ("old", "new-writes")
    left_out = "new, old-writes, alternating-old, alternating-new, old-restarted"
    assert f"not tested, because --combinations leaves it out: {left_out}" in notes_of(audits)
    assert check.backend.steps == ["start old", "migrate", "start new", "update"]


def test_a_chosen_combination_that_the_release_lacks_is_no_gap(check: Callable[..., Audits]) -> None:
    skew = check("", combinations=(Combination.OLD, Combination.NEW_WEB)).skew

    assert skew.inapplicable == (Combination.NEW_WEB,)
    assert skew.skipped() == skew.untested.keys() - {Combination.NEW_WEB}


def long_visit(base_url: str) -> bool:
    return home_is_requested(base_url) and note_is_saved(base_url) and home_is_requested(base_url)


def copies_of(test: Callable, count: int) -> list[Callable]:
    return [notebook.named(f"{test.__name__}_{each}", test) for each in range(count)]


@pytest.mark.integration
@pytest.mark.parametrize(("can_select", "suites"), [(True, 5.5), (False, 7)])
def test_a_safe_release_costs_at_most_seven_suites(check: Callable, can_select: bool, suites: float) -> None:
    tests = copies_of(long_visit, 4)

    skew = check("", *tests, new=tests, can_select=can_select).skew

    assert (skew.problems, skew.tests_executed, len(skew.combinations), check.stacks) == ((), 4 * suites, 8, 1)


def test_only_the_failed_test_is_repeated_and_the_check_can_stop_there(check: Callable) -> None:
    audits = check("dropped column", note_is_saved, *copies_of(home_is_requested, 9), stops=True)

    assert (audits.skew.combinations, check.stacks, "update" in check.backend.steps) == (("old",), 2, False)
    assert audits.skew.tests_executed == 3 * 10 + 4 + 3
    assert conclusion_of(audited(audits)).safety["rollback"] == "not tested"


@pytest.mark.integration
@pytest.mark.parametrize(("fault", "causes"), [("", []), ("sessions", ["new-data"])])
def test_tests_that_need_each_other_are_run_together(check: Callable, fault: str, causes: list[str]) -> None:
    created = {}

    def creates(base_url: str) -> bool:
        return bool(created.setdefault(base_url, send(base_url, "POST", "/notes")[0]))

    def reads(base_url: str) -> bool:
        return home_is_requested(base_url) and b"true" in send(base_url, "GET", created.pop(base_url, "/999"))[1]

    skew = check(fault, creates, reads).skew

    assert ([each.cause for each in skew.problems], skew.tests[1].not_judged) == (causes, "")


def test_a_slow_suite_is_reduced_to_tests_that_cover_its_routes(check: Callable) -> None:
    audits = check("dropped column", *copies_of(home_is_requested, 8), note_is_saved, rerun_seconds=5)

    assert ([each.cause for each in audits.skew.problems], audits.doubts()) == (["migration"], [])
    assert "Reran 2 of 9 tests" in conclusion_of(audited(audits)).totals
