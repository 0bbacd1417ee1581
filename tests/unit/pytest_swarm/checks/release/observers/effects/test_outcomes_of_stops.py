"""Without a broker, only the missing effects show what the stop of a worker has done to its jobs."""

import pytest

from pytest_swarm.analysis.audits.release.jobs import EffectCount, WorkerStop
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import with_outcomes


def stop(service, **fields):
    usual = {"signal": "SIGTERM", "grace_seconds": 10, "exit_seconds": 2, "program": "php", "outcome": "unknown"}
    return WorkerStop(service=service, handles_signal=True, was_killed=False, **usual, **fields)


@pytest.mark.parametrize(
    ("stops", "lost_in", "outcomes"),
    [
        ([stop("a", held=1), stop("b")], State.WORKER_STOP, {"a": "lost"}),
        ([stop("a"), stop("b")], State.WORKER_STOP, {"a": "lost", "b": "lost"}),
        ([stop("a", held=1), stop("b")], State.UPDATE, {"a": "finished"}),
        ([stop("a", held=1, has_cut_hold=True)], State.UPDATE, {"a": "returned"}),
        ([stop("a")], State.UPDATE, {}),
    ],
)
def test_the_workers_that_were_caught_in_a_query_had_the_jobs(stops, lost_in, outcomes):
    count = EffectCount(source="orders", table="mails", rows=9, done=8, lost={lost_in: 1})

    assert {each.service: each.outcome for each in with_outcomes(stops, [count]) if each.met_backlog} == outcomes


def test_a_stop_is_not_blamed_if_the_later_jobs_without_one_are_lost_too():
    lost = {State.UPDATE: 92, State.WORKER_STOP: 9, State.AFTER_LOAD: 5}
    count = EffectCount(source="orders", table="invoices", rows=337, done=231, lost=lost)

    assert [each.outcome for each in with_outcomes([stop("a", held=3)], [count])] == ["unknown"]
