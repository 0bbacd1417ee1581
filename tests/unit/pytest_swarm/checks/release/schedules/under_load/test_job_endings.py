"""Jobs that end in a new place, or not at all, from the broker to the verdict."""

import itertools

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.ledger import StackTask

DONE = {"place": "q:completed"}
OPEN = {"fate": Fate.RUNNING, "ended": 0.0}


def release(stack, jobs, *budget):
    """`jobs` returns the jobs of one sweep of a state, each as its differences from a finished one, or its seconds."""
    site = stack()
    enqueue = site.enqueue
    running = {}
    site.workers["lasting"] = StackTask("lasting", "worker", "old")  # no stop cuts its jobs

    def enqueue_changed(state, _):
        for changes in jobs(state):
            enqueue(state, ["finished"])
            broker, job = site.enqueued[-1]
            job = job._replace(consumer=job.consumer.replace("old", "lasting"))
            if isinstance(changes, int):
                running[job.number] = job._replace(ended=job.taken + changes)
            site.enqueued[-1] = broker, job._replace(**(OPEN if isinstance(changes, int) else changes))

    def advance(*seconds):
        now = type(site).advance(site, *seconds)
        for job in running.values():
            if job.ended <= now:
                site.enqueued[job.number - 1] = "redis", job
        return now

    site.enqueue = enqueue_changed
    site.advance = advance
    return site.release(*budget)


def changed(state, before, after):
    return lambda now: after if now is state else before


@pytest.mark.parametrize("state", [State.NEW, State.OLD_WORKERS])
@pytest.mark.parametrize("fate", [Fate.FINISHED, Fate.UNKNOWN])
def test_a_worker_fails_if_all_its_jobs_go_to_a_new_place(stack, state, fate):
    run = release(stack, changed(state, [DONE], [{"fate": fate, "place": "q:limbo"}]))

    assert run.rollout == "unsafe"
    assert [verdict.key for verdict in run.result.broken] == ["jobs_failed"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([DONE], [DONE, {"place": "q:limbo"}]),
        ([{}], [{"place": "q:limbo"}]),
        ([DONE], [{"fate": Fate.UNKNOWN, "place": "q:limbo", "is_delayed": True}]),
    ],
)
def test_a_new_place_that_may_be_intended_is_suspect_and_the_budget_decides(stack, before, after):
    jobs = changed(State.NEW, before, after)
    run = release(stack, jobs)

    assert run.rollout == "suspect"
    assert "a job did not end as before" in run.conclusion.warnings[0]
    assert "q:limbo" in run.conclusion.warnings[0]
    assert release(stack, jobs, "lost=0,jobs_failed=0").result.broken
    assert not release(stack, jobs, "lost=0,jobs_failed=9").conclusion.warnings


NAMES = map("".join, itertools.product("abcdef", repeat=4))
CORRECT = {
    "successes are now kept": changed(State.NEW, [{}], [DONE]),
    "successes are no longer kept": changed(State.NEW, [DONE], [{}]),
    "a key for each user": changed(State.NEW, [{"place": "exports:7"}], [{"place": "exports:81"}]),
    "random keys": lambda _: [{"place": f"out:{next(NAMES)}"} for _ in range(2)],
    "a new queue": changed(
        State.NEW, [{"place": "mail:log"}], [{"place": "mail:log"}, {"queue": "sms", "place": "sms:log"}]
    ),
    "a job for later": changed(State.NEW, [{}], [{}, OPEN | {"is_delayed": True}]),
    "long jobs": lambda _: [12],
    "a new long job": lambda state: [{}, 14] if state in (State.NEW, State.OLD_WORKERS) else [{}],
}


@pytest.mark.parametrize("case", CORRECT)
def test_a_correct_release_gets_no_warning(stack, case):
    run = release(stack, CORRECT[case])

    assert (run.rollout, list(run.conclusion.warnings)) == ("safe", [])


def test_an_old_worker_fails_if_it_never_ends_a_job_that_the_new_one_does(stack):
    run = release(stack, changed(State.OLD_WORKERS, [{}], [{}, OPEN]))

    assert (run.rollout, run.problems[0].code) == ("unsafe", "services")
    assert "from mail did not end on old worker" in str(run.problems[0])


def test_a_job_that_the_new_worker_never_ends_is_suspect(stack):
    run = release(stack, lambda state: [{}, OPEN] if state in (State.NEW, State.OLD_WORKERS) else [{}])

    assert run.rollout == "suspect"
    assert "new worker has not finished a job from mail" in run.conclusion.warnings[0]


def test_a_new_queue_whose_jobs_outlast_the_test_is_not_tested(stack):
    run = release(stack, changed(State.NEW, [{}], [{}, OPEN | {"queue": "video"}]))

    assert (run.rollout, list(run.conclusion.warnings)) == ("partly tested", [])


def test_a_worker_that_stops_acknowledging_is_suspect(stack):
    unseen = {"fate": Fate.UNKNOWN, "ended": 0.0}
    run = release(stack, lambda state: [unseen if state.versions.are_workers_new else {}])

    assert run.rollout == "suspect"
    assert "no longer acknowledges the jobs from mail" in run.conclusion.warnings[0]
