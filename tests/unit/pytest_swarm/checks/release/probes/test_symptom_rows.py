"""How often the team's tests are repeated, and which of their failures the judge confirms."""

import random

import pytest

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import Aspect, Visitor, Weight
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.probes.symptom_rows import SymptomRows
from swarm_loadgen.masking import Mask

TEST = SkewSymptom.test("test_order")
FAILED = {TEST: Occurrence("assert False")}
SUITE = [SkewSymptom.test(f"test_{number}") for number in range(49)]


def new_rows(*secrets):
    return SymptomRows(Layout("shop:1", "shop:2"), Mask.of(secrets))


def judge_one(rows, combination, fails, fails_in_control=lambda: False, *, first=True, seen=(), is_cheap=True):
    """Judge a combination as the reruns do, and return the number of its repetitions."""
    repetitions = []

    def again(_):
        repetitions.append(combination)
        return FAILED if fails() else {}

    found = FAILED if first else {}
    rows.repeat(combination, found, again, Visitor.SUITE, [TEST, *seen], lambda _: is_cheap)
    recurred, runs = rows.needs_control(combination, found)
    for _ in range(runs if recurred else 0):
        if fails_in_control():
            rows.excuse(combination, recurred, "it also fails without the release")
            rows.add_control(failed=[TEST])
            break
        rows.add_control([TEST])
    return len(repetitions)


@pytest.mark.integration
@pytest.mark.parametrize(("rate", "at_least"), [(1.0, 100), (0.8, 98), (0.5, 88)])
def test_a_frequent_failure_is_confirmed(rate, at_least):
    chance = random.Random(1)
    confirmed = 0
    for _ in range(100):
        rows = new_rows()
        judge_one(rows, Combination.NEW, lambda: chance.random() < rate, seen=SUITE)
        confirmed += rows.has_failed

    assert confirmed >= at_least


@pytest.mark.integration
def test_a_test_that_fails_one_time_in_five_almost_never_counts():
    chance = random.Random(1)
    alarms = 0

    def fails():
        return chance.random() < 0.2

    for _ in range(2000):
        rows = new_rows()
        rows.add_control(failed=[TEST for _ in range(5) if fails()])
        for combination in Combination if not rows.excused else ():
            if fails() and not rows.has_failed:
                judge_one(rows, combination, fails, fails)
        alarms += rows.has_failed

    assert alarms <= 5


@pytest.mark.parametrize(("is_cheap", "repetitions"), [(True, 6), (False, 1)])
def test_a_single_failure_costs_one_more_run_of_the_whole_suite_or_six_of_its_test(is_cheap, repetitions):
    rows = new_rows()

    assert judge_one(rows, Combination.NEW, lambda: False, is_cheap=is_cheap) == repetitions
    assert (rows.has_failed, rows.unconfirmed()) == (False, {TEST})


def test_a_constant_failure_needs_five_runs_and_then_one_in_each_later_combination():
    rows = new_rows()

    repetitions = [judge_one(rows, each, lambda: True, is_cheap=False) for each in (Combination.OLD, Combination.NEW)]

    assert (repetitions, list(rows.failures()[TEST])) == ([4, 0], ["old", "new"])


def test_an_excused_failure_does_not_confirm_a_later_one():
    rows = new_rows()
    rows.repeat(Combination.NEW_WRITES, FAILED, lambda _: FAILED, Visitor.SUITE)
    rows.excuse(Combination.NEW_WRITES, FAILED, "it fails between two old tasks")

    rows.repeat(Combination.UPDATED, FAILED, lambda _: {}, Visitor.SUITE)

    assert not rows.has_failed


def test_a_later_control_does_not_revoke_a_failure():
    rows = new_rows()
    rows.add(Combination.OLD, FAILED, Weight.PROOF)

    rows.add_control(failed=FAILED)

    assert rows.has_failed


@pytest.mark.parametrize("has_failure", [True, False])
def test_a_handled_error_of_a_database_counts_only_beside_a_failure(has_failure):
    rows = new_rows()
    error = SkewSymptom(Aspect.LOG, "db", ("deadlock",))
    found = {error: Occurrence("ERROR: deadlock detected", may_be_handled=True), **FAILED}

    rows.repeat(Combination.NEW, found, lambda _: found if has_failure else {}, Visitor.SUITE)
    rows.add_handled(Combination.NEW, found)

    assert (error in rows.failures()) is has_failure


@pytest.mark.parametrize(
    ("status", "has_overlap", "has_failed"), [(500, True, True), (500, False, False), (401, True, False)]
)
def test_only_a_crash_on_a_second_task_counts_and_only_if_tasks_overlap(status, has_overlap, has_failed):
    rows = new_rows()
    found = {SkewSymptom.route("GET /"): Occurrence(route="GET /", status=status)}

    rows.add(Combination.SECOND_TASK, found, Weight.PROOF)
    rows.excuse_on_second_task(found, has_overlap=has_overlap)

    assert rows.has_failed is has_failed


def test_the_rows_hold_no_secret_and_keep_masked_tests_apart():
    rows = new_rows("otter-swims-1234", "heron-flies-5678")
    first, second = (SkewSymptom.test(f"test_login[{each}]") for each in ("otter-swims-1234", "heron-flies-5678"))
    error = SkewSymptom(Aspect.LOG, "web", ("otter", "swims"))
    rows.add_control(failed=[first])

    found = {second: Occurrence(tests=frozenset([second.name])), error: Occurrence()}
    rows.add(Combination.NEW, found, Weight.PROOF)

    assert list(rows.failures()) == [second, error]
    assert not any(word in repr(rows.table.rows) for word in ("otter", "heron"))


@pytest.mark.parametrize(("tests", "runs", "has_failed"), [(3, 3, True), (2, 3, False), (3, 2, False)])
def test_three_tests_that_fail_together_count_after_three_runs(tests, runs, has_failed):
    rows = new_rows()
    found = dict.fromkeys(SUITE[:tests], Occurrence())
    later = iter([found] * (runs - 1))

    rows.repeat(Combination.OLD, found, lambda _: next(later, {}), Visitor.SUITE)

    assert rows.has_failed is has_failed


def test_a_withdrawal_spares_the_rows_from_before_the_release():
    rows = new_rows()
    rows.add(Combination.NEW, FAILED, Weight.PROOF)
    rows.add(Combination.SECOND_TASK, FAILED, Weight.PROOF)

    rows.table.withdraw(Combination.NEW.state, 0, "its tests need each other")

    assert list(rows.failures()[TEST]) == ["second-task"]
