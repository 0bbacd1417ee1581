"""What the jobs and the stops of workers tell the judge."""

import pytest

from pytest_swarm.analysis.audits.release.jobs import ELSEWHERE, FAILED_JOB, UNACKNOWLEDGED, UNFINISHED, WorkerStop
from pytest_swarm.analysis.audits.release.observations import LOST, Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs import rows, unended
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery, StackTask

OLD = StackTask("old", "worker", "old")
NEW = StackTask("new", "worker", "new")
COPY = StackTask("copy", "worker", "new", is_copy=True)
TAKEN = 100.0


def delivery(fate, state=State.NEW, worker=NEW, *, seconds=0.0, is_open=False, ends_elsewhere=False, **fields):
    """A job that a worker has taken. It has ended if it has a duration."""
    ended = TAKEN + seconds if seconds else 0.0
    job = Job(1, 1, "mail", Fate(fate), TAKEN, TAKEN, ended)._replace(**fields)
    return Delivery(job, "redis", state, worker, job.fate, ended, is_open=is_open, ends_elsewhere=ends_elsewhere)


def rates(found, symptom):
    """Return the failures and the attempts of each queue."""
    found = list(found)
    by_queue = {row.subject.name: [each for each in found if each.subject == row.subject] for row in found}
    return {
        queue: (sum(row.failures for row in own if row.symptom == symptom), sum(row.attempts for row in own))
        for queue, own in by_queue.items()
    }


def kinds(found):
    return [(row.state, row.symptom, row.weight) for row in found]


@pytest.mark.parametrize(
    ("fate", "stuck", "symptom"),
    [("failed", (), FAILED_JOB), ("retried", (), FAILED_JOB), ("running", {1}, UNFINISHED)],
)
@pytest.mark.parametrize(
    ("state", "flaky", "rate"),
    [(State.NEW, (), (1, 1)), (State.NEW, {"other"}, (1, 1)), (State.NEW, {"mail"}, (3, 5)), (State.OLD, (), (3, 5))],
)
def test_a_sweep_is_one_attempt_except_in_the_control_and_on_a_flaky_queue(fate, stuck, symptom, state, flaky, rate):
    jobs = [delivery(fate)] * 3 + [delivery("finished", number=2)] * 2

    assert rates(rows.of_sweep(state, jobs, flaky, stuck), symptom) == {"mail": rate}


def test_each_queue_has_its_own_rate_and_a_waiting_job_is_no_attempt():
    jobs = [delivery("failed"), delivery("finished", queue="pdf"), delivery("waiting", queue="idle", taken=0.0)]

    assert rates(rows.of_sweep(State.NEW, jobs, (), ()), FAILED_JOB) == {"mail": (1, 1), "pdf": (0, 1)}


@pytest.mark.parametrize(
    ("state", "worker", "step"),
    [
        (State.OLD, OLD, State.UPDATE),
        (State.NEW, OLD, State.UPDATE),
        (State.UPDATE, NEW, State.UPDATE),
        (State.UPDATE, None, State.UPDATE),
        (State.NEW, NEW, State.ROLLBACK),
        (State.ROLLBACK, NEW, State.ROLLBACK),
        (State.NEW, COPY, State.WORKER_STOP),
    ],
)
def test_one_lost_job_fails_the_step_that_stopped_its_worker(state, worker, step):
    assert kinds(rows.of_others([delivery("lost", state, worker)], ())) == [(step, LOST, Weight.PROOF)]


@pytest.mark.parametrize(
    ("job", "doubtful", "symptom"),
    [
        (delivery("failed"), (), FAILED_JOB),
        (delivery("running", is_open=True), {1}, UNFINISHED),
        (delivery("unknown", ends_elsewhere=True), (), ELSEWHERE),
    ],
)
def test_a_job_that_no_sweep_has_repeated_only_warns(job, doubtful, symptom):
    assert kinds(rows.of_others([job], doubtful)) == [(job.state, symptom, Weight.HINT)]


@pytest.mark.parametrize(
    "job",
    [
        delivery("finished", State.UPDATE, None),
        delivery("running", State.UPDATE, NEW, is_open=True),
        delivery("running", State.NEW, None, is_open=True),
        delivery("running", State.UPDATE, None, is_open=True, is_delayed=True),
    ],
)
def test_a_job_that_no_step_can_have_cut_raises_no_doubt(job):
    assert unended.maybe_lost([job], TAKEN + 60) == []
    assert list(rows.of_others([job], ())) == []


@pytest.mark.parametrize(("others", "held", "is_doubtful"), [([4], 3, False), ([4], 5, True), ([], 1, True)])
def test_an_open_job_of_a_step_may_be_lost_once_it_has_outlasted_the_others(others, held, is_doubtful):
    running = delivery("running", State.UPDATE, None, is_open=True)
    finished = [delivery("finished", State.OLD, OLD, seconds=seconds) for seconds in others]

    assert unended.maybe_lost([*finished, running], TAKEN + held) == [running] * is_doubtful


def test_a_queue_is_untested_until_one_of_its_jobs_has_ended():
    running = delivery("running", is_open=True)

    assert [row.weight for row in rows.of_queues([running])] == [Weight.GAP]
    assert list(rows.of_queues([running, delivery("finished")])) == []


@pytest.mark.parametrize(
    ("control", "later", "warns"),
    [
        ("finished", ["unknown", "unknown"], True),
        ("finished", ["unknown"], False),
        ("finished", ["unknown", "unknown", "finished"], False),
        ("unknown", ["unknown", "unknown"], False),
    ],
)
def test_a_worker_that_no_longer_acknowledges_its_jobs_at_their_end_warns(control, later, warns):
    found = rows.of_queues([delivery(control, State.OLD, OLD), *map(delivery, later)])

    assert kinds(found) == [(State.NEW, UNACKNOWLEDGED, Weight.HINT)] * warns


@pytest.mark.parametrize(
    ("in_control", "later", "held", "is_overdue"),
    [(1, 1, 9, True), (1, 1, 7, False), (6, 1, 11, False), (6, 1, 13, True), (1, 20, 30, False), (9, 1, 99, False)],
)
def test_a_job_is_overdue_after_twice_the_time_of_any_other(in_control, later, held, is_overdue):
    running = delivery("running", is_open=True)
    jobs = [delivery("finished", State.OLD, OLD, seconds=in_control), delivery("finished", seconds=later), running]

    assert unended.overdue(jobs, TAKEN + held) == [running] * is_overdue


@pytest.mark.parametrize(
    "job",
    [
        delivery("running", is_open=True, is_delayed=True),
        delivery("running", State.WORKER_STOP, is_open=True),
        delivery("running", State.OLD_WORKERS, NEW, is_open=True),
        delivery("running", is_open=True, queue="without a control"),
        delivery("returned", State.UPDATE, OLD, seconds=60),
        delivery("lost", is_open=True),
    ],
)
def test_a_job_that_is_held_for_another_reason_is_not_overdue(job):
    assert unended.overdue([delivery("finished", State.OLD, OLD, seconds=1), job], TAKEN + 60) == []


def test_a_job_is_stuck_only_if_the_new_version_has_no_long_ones_on_its_queue():
    on_old = delivery("running", State.OLD_WORKERS, OLD, is_open=True)

    assert unended.stuck([on_old, delivery("running", queue="pdf")]) == [on_old]
    assert unended.stuck([on_old, delivery("running")]) == []


@pytest.mark.parametrize(
    ("outcome", "was_killed", "expected"),
    [
        ("finished", False, [(1, Weight.SAMPLE)]),
        ("returned", True, [(1, Weight.SAMPLE)]),
        ("finished", True, [(0, Weight.HINT)]),
        ("unknown", True, [(0, Weight.HINT)]),
        ("unknown", False, [(0, Weight.GAP)]),
        ("no job", False, [(0, Weight.GAP)]),
        ("lost", True, []),  # the job has its own row
        ("lost", False, []),
    ],
)
def test_a_stop_passes_only_if_its_job_is_known_to_be_safe(outcome, was_killed, expected):
    usual = {"service": "worker", "signal": "SIGTERM", "grace_seconds": 10, "exit_seconds": 2, "program": "celery"}
    stop = WorkerStop(**usual, handles_signal=True, was_killed=was_killed, outcome=outcome)

    assert [(row.attempts, row.weight) for row in rows.of_stop(stop)] == expected
