"""A queue fails a release only if its consumer stays away."""

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueName, QueueState
from pytest_swarm.checks.release.observers.tables.growth import TableGrowth
from tests.unit.pytest_swarm.checks.budgets import budget_in

MAIL = QueueName("redis", "mail")
EMPTY = QueueState(0, has_grown=False, is_consumed=True)
GROWING = QueueState(3, has_grown=True, is_consumed=False)
BEHIND = QueueState(9, has_grown=True, is_consumed=True)


def queues(before, *samples):
    """The last sample stays."""
    pending = list(samples)
    return lambda state: before if state is not State.NEW else {MAIL: pending.pop(0) if pending[1:] else pending[0]}


def test_a_queue_without_its_consumer_has_stalled(stack):
    audit = stack(queues=queues({MAIL: EMPTY}, GROWING)).release().audit

    assert list(map(str, audit.stalled_queues)) == ["mail in redis, where 3 messages waited"]


def test_a_stalled_queue_quotes_what_the_new_worker_logged_at_its_start(stack):
    def log(state):
        if state is State.UPDATE:
            site.write_line("worker", "new", "KeyError: 'POOL_SIZE'")
        return ()

    site = stack(queues=queues({MAIL: EMPTY}, GROWING), log=log)
    run = site.release()

    (problem,) = run.problems
    assert "new worker: KeyError: 'POOL_SIZE'" in str(problem)
    assert run.audit.suspects == ()


def test_an_error_of_the_old_workers_copy_counts_before_the_sweep(stack):
    site = stack()

    def start_copy(_):
        site.has_worker_copy = True
        site.write_line("worker", "old", "NameError: uninitialized constant ReceiptJob", role="copy")

    site.cluster.create_service = start_copy
    run = site.release()

    assert [(cell.state, cell.subject.name) for cell in run.audit.suspects] == [(State.OLD_WORKERS, "worker")]


@pytest.mark.parametrize("first", [GROWING, EMPTY])
def test_a_worker_may_start_late(stack, first):
    assert stack(queues=queues({MAIL: EMPTY}, first, GROWING, GROWING, EMPTY)).release().rollout == "safe"


def test_a_new_queue_without_a_consumer_fails(stack):
    run = stack(queues=queues({}, GROWING)).release()

    assert (run.result.status, run.rollout, run.conclusion.warnings) == ("over-budget", "unsafe", ())
    assert [problem.title for problem in run.problems] == ["Nothing consumes the new queue mail"]


def test_each_queue_is_accepted_by_its_own_line(stack):
    both = {MAIL: GROWING, QueueName("redis", "bull:export"): GROWING}

    def release(budget):
        return stack(queues=lambda state: both if state is State.NEW else {}).release(budget)

    problems = release("").problems
    budgets = [budget_in(problem.accepted_by) for problem in problems]

    assert sorted(budgets) == ["queues_stalled.bull:export=any", "queues_stalled.mail=any"]
    for problem, run in zip(problems, map(release, budgets), strict=True):
        assert (run.rollout, [each.title for each in run.problems if each.is_allowed]) == ("unsafe", [problem.title])
    assert release(",".join(budgets)).rollout == "within budget"


def test_a_backlog_is_named(stack):
    run = stack(queues=queues({MAIL: EMPTY}, BEHIND), jobs=lambda _: ["waiting"]).release()

    assert run.audit.limits == ("the queue mail had a backlog, so jobs of the sweeps may not have run",)


def test_only_a_table_that_grew_before_can_stop_growing():
    sizes = iter([(1, 1, 1, 1), (2, 2, 1, 2), (5, 5, 5, 5), (6, 5, 5, 4)])
    names = ("tickets", "mails", "users", "jobs")
    tables = TableGrowth(lambda: dict(zip(names, next(sizes), strict=True)))

    for state in (State.OLD, State.NEW):
        tables.begin()
        rows = tables.end(state)

    assert [row.subject.name for row in rows if row.failures] == ["mails"]
