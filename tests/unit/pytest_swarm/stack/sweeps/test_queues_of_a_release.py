"""A queue fails a release only if it was consumed before, and its consumer stays away."""

import contextlib
from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.stack.queues.states import QueueName, QueueState
from pytest_swarm.stack.sweeps import background
from pytest_swarm.stack.sweeps.tables import TableGrowth

MAIL = QueueName("redis", "mail")
EMPTY = QueueState(0, has_grown=False, is_consumed=True)
GROWING = QueueState(3, has_grown=True, is_consumed=False)
BEHIND = QueueState(9, has_grown=True, is_consumed=True)


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    for name in ("_BACKLOG_SECONDS", "_CONSUMER_SECONDS"):
        monkeypatch.setattr(background, name, 0.05)
    for name in ("_POLL_SECONDS", "LOG_DELAY_SECONDS"):
        monkeypatch.setattr(background, name, 0.0)


def released(before, *samples, state=State.NEW):
    """The last sample stays."""
    pending = [before]
    watch = SimpleNamespace(queues=lambda is_final: pending.pop(0) if pending[1:] else pending[0])
    brokers = SimpleNamespace(watching=lambda: contextlib.nullcontext(watch), problems={"kafka": "it runs Kafka"})
    work = background.BackgroundWork(brokers, list)
    with work.watching():
        work.settle(State.OLD)
        pending[:] = samples
        work.settle(state)
    return work


def test_a_queue_without_its_consumer_has_stalled():
    assert list(map(str, released({MAIL: EMPTY}, {MAIL: GROWING}).stalled.values())) == [
        "mail in redis, where 3 messages waited"
    ]


@pytest.mark.parametrize("first", [GROWING, EMPTY])
def test_a_worker_may_start_late(monkeypatch, first):
    monkeypatch.setattr(background, "_CONSUMER_SECONDS", 60.0)

    assert released({MAIL: EMPTY}, {MAIL: first}, {MAIL: GROWING}, {MAIL: GROWING}, {MAIL: EMPTY}).stalled == {}


def test_a_new_queue_is_only_a_warning():
    work = released({}, {MAIL: GROWING})

    assert (work.stalled, list(work.unconsumed)) == ({}, [MAIL])


def test_a_backlog_and_an_unread_broker_are_named():
    work = released({MAIL: EMPTY}, {MAIL: BEHIND})

    assert work.stalled == {}
    assert [*work.limits, *(row.example.text for row in work.rows())] == [
        "the queues of kafka were not read: it runs Kafka",
        "the queue mail had a backlog, so jobs of the sweeps may not have run",
    ]


def test_only_a_table_that_grew_before_can_stop_growing():
    sizes = iter([(1, 1, 1, 1), (2, 2, 1, 2), (5, 5, 5, 5), (6, 5, 5, 4)])
    names = ("tickets", "mails", "users", "jobs")
    tables = TableGrowth(SimpleNamespace(row_counts=lambda: dict(zip(names, next(sizes), strict=True))))

    for state in (State.OLD, State.NEW):
        tables.begin()
        rows = tables.end(state)

    assert [row.subject.name for row in rows if row.failures] == ["mails"]
