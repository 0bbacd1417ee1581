"""How many tasks served, and how many the policy should have kept."""

import dataclasses
import math

import pytest

from pytest_swarm.analysis.audits.policy import ServingCount
from pytest_swarm.checks.policy.checker import check_history
from pytest_swarm.checks.policy.serving import outages_in, serving_counts
from pytest_swarm.checks.policy.tasks import lives_by_slot
from tests.unit.pytest_swarm.checks.policy.histories import history, in_batches, new, old, revision
from tests.unit.pytest_swarm.checks.policy.judging import findings


@pytest.mark.parametrize("tasks", [[], [old("a1", -30.0)]], ids=["no task", "left before the load"])
def test_a_service_may_begin_without_a_serving_task(tasks):
    assert check_history(history(*tasks), ()).serving == ((0.0, 0),)


def test_a_task_that_may_have_left_before_it_ran_takes_no_other_task_s_place():
    (tasks,) = lives_by_slot(history(old("a1"), new("b1", 10.0, 11.0, 20.0)), ())

    assert serving_counts(tasks, 0.0, joined={}, left={"b1": 15.0}) == [(0.0, 1)]


@pytest.mark.parametrize(("polled", "left"), [(12.0, 12.0), (12.5, 10.0)])
def test_after_two_seconds_without_a_poll_a_task_leaves_at_the_earliest_time(polled, left):
    observed = history(old("a1", 11.0, exit_seconds=9.0, blind=(10.0, polled)), new("b1", 10.0, 21.0))

    assert check_history(observed, ()).serving == ((0.0, 1), (left, 0))


def test_the_count_begins_with_the_service_s_first_poll():
    first, second = (dataclasses.replace(*new(name, 5.0, 5.0, 5.0)[2:], unseen_seconds=0.0) for name in ("a1", "a2"))

    assert check_history(history([first], [second]), ()).serving == ((5.0, 2),)
    assert check_history(history(old("a1"), [second]), ()).serving == ((0.0, 1), (5.0, 2))


@pytest.mark.parametrize(("polled", "fewest"), [(0.05, 1), (1.5, 0)], ids=["first poll", "later poll"])
def test_a_task_that_the_load_s_first_poll_finds_running_has_left_no_outage(polled, fewest):
    created, started, run = new("a1", -5.0, -4.0, polled)
    run = dataclasses.replace(run, unseen_seconds=1.0)

    assert check_history(history([created, started, run]), ()).fewest_serving == fewest


def test_a_task_that_the_load_s_first_poll_finds_withdrawn_does_not_delay_the_count():
    assert check_history(history(old("a1", 0.05), old("a2")), ()).serving[0] == (0.0, 2)


def test_an_outage_lasts_until_a_task_serves():
    counts = [ServingCount(0.0, 0), ServingCount(5.0, 1), ServingCount(8.0, 0)]

    assert list(outages_in(counts)) == [(0.0, 5.0), (8.0, math.inf)]
    assert list(outages_in(counts[:2])) == [(0.0, 5.0)]


@pytest.mark.parametrize(("replicas", "parallelism", "minimum"), [(5, 2, 3), (1, 2, 0)])
def test_stop_first_keeps_all_but_a_batch(replicas, parallelism, minimum):
    assert check_history(in_batches(replicas, parallelism), ()).minimum == minimum


@pytest.mark.parametrize(("policy", "minimum"), [({"order": "start-first"}, 2), ({"parallelism": 0}, 0)])
def test_start_first_keeps_all_replicas_and_an_unlimited_batch_none(policy, minimum):
    observed = history(old("a1", 20.0), new("b1", 10.0, 11.0, 20.0), old("a2"), **policy)

    judged = check_history(observed, ())

    assert (judged.minimum, judged.early_starts) == (minimum, 0)


def test_a_service_without_an_update_has_no_minimum():
    assert check_history(history(old("a1")), ()).minimum is None


def test_a_global_service_should_have_the_replicas_that_it_began_with():
    observed = history(old("a0", 10.0), new("b0", 10.0, 11.0, 20.0), old("a0'", node="n2"), replicas=None)

    policy = check_history(observed, ())

    assert (policy.fewest_serving, policy.replicas) == (1, 2)


def test_a_start_first_update_has_no_early_start():
    observed = history(old("a1", 20.0), new("b1", 10.0, 11.0, 20.0), order="start-first")
    revisions = [dataclasses.replace(each, allows_early_start=True) for each in observed.revisions]

    assert check_history(dataclasses.replace(observed, revisions=revisions), ()).early_starts == 0


def test_a_replacement_by_an_unknown_version_counts():
    assert check_history(history(old("a1", 10.0), new("x1", 10.0, 11.0)), ()).replacements == 1


@pytest.mark.parametrize(
    ("state", "seconds", "is_tested"),
    [("updating", 2.0, True), ("completed", 20.0, True), ("rollback_started", 2.5, False)],
)
def test_missing_polls_at_the_end_matter_only_during_an_update(state, seconds, is_tested):
    observed = history(revisions=[revision(20.0, "b", state, "later")])

    assert (findings(observed, unobserved_seconds=seconds) == []) == is_tested


def across_a_gap(*, ran, created, exited, until):
    """Stop-first for two replicas, without a poll from 12 s on: `b1` runs, and slot 2 gets `b2` and stops `a2`."""
    blind = (12.0, until)
    withdrawn = until - 0.1 if exited > until else exited - 0.1
    first = new("b1", 10.0, 11.0, max(ran, 12.1), blind=blind)
    first[-1] = dataclasses.replace(first[-1], reported=ran)
    stopped = old("a2", withdrawn, exit_seconds=exited - withdrawn, blind=blind)
    return history(old("a1", 10.0), first, stopped, new("b2", created, exited + 0.1, 40.0, blind=blind))


@pytest.mark.parametrize(
    "times",
    [
        {"ran": 13.5, "created": 10.0, "exited": 20.0, "until": 14.5},
        {"ran": 11.9, "created": 14.0, "exited": 20.0, "until": 14.5},
        {"ran": 11.9, "created": 14.0, "exited": 14.3, "until": 14.5},
    ],
    ids=["the withdrawal has no time", "the report waited for a leader", "the old task exited before the poll"],
)
def test_a_slow_poll_that_shows_a_start_and_the_next_withdrawal_is_no_evidence_of_an_outage(times):
    policy = check_history(across_a_gap(**times), ())

    assert (policy.fewest_serving, policy.violations) == (1, ())


@pytest.mark.parametrize(
    "times",
    [
        {"ran": 18.0, "created": 13.0, "exited": 14.0, "until": 20.0},
        {"ran": 22.0, "created": 13.0, "exited": 30.0, "until": 20.0},
    ],
    ids=["by the timestamps", "by the next poll"],
)
def test_an_outage_without_polls_counts_if_the_old_task_has_certainly_left_first(times):
    assert check_history(across_a_gap(**times), ()).fewest_serving == 0
