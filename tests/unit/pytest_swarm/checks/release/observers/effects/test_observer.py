"""When the effects of jobs stand in for a broker, and what the sweeps then wait for."""

from types import SimpleNamespace as Fake
from unittest import mock

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.jobs import OTHER_EFFECTS, REPEATED, UNREQUESTED, EffectCount
from pytest_swarm.analysis.audits.release.observations import Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects import observer
from pytest_swarm.checks.release.observers.effects.effects import JobEffect
from pytest_swarm.checks.release.observers.effects.observer import EffectsObserver
from pytest_swarm.checks.release.observers.jobs.background import RUNNING_SECONDS, SWEEPS_FOR_A_JOB
from pytest_swarm.runtime import clock

MAILS = JobEffect("orders", "mails", 1, [], [])
PERIODS = {State.OLD: (0, 1), State.MIGRATED: (2, 3), State.NEW: (4, 5)}


@pytest.fixture
def learned(monkeypatch):
    def build(*, workers=("worker",), producers=(), tables=(), known=(MAILS,), effects_at=()):
        """`producers` have sent the jobs that a broker shows. `effects_at` are the starts of periods with effects."""
        effects = mock.Mock(known=known, final=[], has_any=lambda began, *_: began in effects_at)
        effects.surpluses.return_value = []
        effects.unrequested.return_value = {}
        monkeypatch.setattr(EffectsObserver, "_rates", lambda _: [])
        monkeypatch.setattr(observer, "JobEffects", lambda *_: effects)
        monkeypatch.setattr(clock, "now", lambda: 6.0)
        background = mock.Mock(periods=dict(PERIODS), swept=list(PERIODS), queues=Fake(stalled={}))
        background.jobs = Fake(refresh=lambda: producers, producer_of=str, deliveries=[], at_stops={}, first_pause=60)
        background.jobs.table_worker = ""
        background.jobs.end = lambda: None
        background.stops = {}
        background.roles.unobserved = set(workers)
        background.roles.listening = {"admin"}
        background.brokers.tables = Fake(is_searching=True, names=tables, started=-20)
        effects.old_until = 3
        stack = mock.Mock(observer=lambda _: background, table=Fake(rows=[]))
        stack.timeline.disturbances.return_value = []
        own = EffectsObserver(stack)
        own.learn()
        return own, background

    return build


@pytest.mark.parametrize(
    ("settings", "witnessed", "of_table"),
    [
        ({}, {"worker"}, ""),
        ({"known": []}, set(), ""),
        ({"producers": ["web"]}, set(), ""),
        ({"tables": ["jobs"]}, set(), "worker"),
        ({"tables": ["jobs"], "workers": ["a", "b"]}, set(), ""),
        ({"tables": ["jobs"], "workers": ["worker", "admin"]}, set(), "worker"),
        ({"tables": ["jobs"], "workers": ["worker", "beat"], "producers": ["beat"]}, set(), "worker"),
    ],
)
def test_the_effects_stand_in_only_without_a_queue_that_can_be_read(learned, settings, witnessed, of_table):
    own, background = learned(**settings)

    assert (own.workers, background.jobs.table_worker) == (witnessed, of_table)


def test_a_state_of_the_release_without_any_effect_is_untested(learned):
    own, _ = learned(effects_at=[2])

    assert [(row.state, row.weight) for row in own.last_rows(Audits())] == [(State.NEW, Weight.GAP)]


def test_the_effects_are_counted_after_the_last_job_of_the_ledger(learned):
    own, background = learned()
    background.jobs.end = own.effects.ledger_ends

    own.conclude(None)

    steps = [name for name, *_ in own.effects.method_calls if name in ("conclude", "ledger_ends", "read")]
    assert steps == ["conclude", "ledger_ends", "read"]


def test_other_effects_and_repeated_jobs_only_warn(learned):
    own, _ = learned(effects_at=[2, 4])
    count = EffectCount(source="orders", table="mails", rows=9, done=4, lost={}, has_changed=True)
    own.effects.final = [count]
    own.effects.surpluses.return_value = [(State.UPDATE, "mails", 1), (State.WORKER_STOP, "mails", 0)]
    own.conclude(None)

    rows = [(row.state, row.symptom, row.weight) for row in own.last_rows(Audits())]

    assert rows == [(State.NEW, OTHER_EFFECTS, Weight.HINT), (State.UPDATE, REPEATED, Weight.HINT)]


@pytest.mark.parametrize(
    ("extras", "idle", "symptoms"),
    [
        ([-10, 5], None, []),
        ([5], [70, 85], []),
        ([5], [], [REPEATED]),
        ([-10, 5, 5.1], [70, 85], []),
        ([-10, 5, 5.1], [70, 70.1, 85, 85.1], [UNREQUESTED]),
    ],
    ids=["as before", "unseen before", "a repeated job", "twice only in the update", "in each replica"],
)
def test_a_scheduler_warns_only_if_it_writes_more_without_any_request(learned, extras, idle, symptoms):
    own, _ = learned(effects_at=[2, 4])
    own.effects.surpluses.return_value = [(State.NEW, "mails", len(extras))]
    own.effects.unrequested.return_value = {"mails": extras}
    own.effects.idle.return_value = {"mails": idle}

    own.conclude(None)

    assert [row.symptom for row in own.last_rows(Audits())] == symptoms
    assert own.effects.idle.called is (idle is not None)


@pytest.mark.parametrize(
    ("state", "runs", "effects_at", "needs_more"),
    [
        (State.MIGRATED, 1, [], True),
        (State.MIGRATED, SWEEPS_FOR_A_JOB, [], False),
        (State.NEW, SWEEPS_FOR_A_JOB, [2], True),
        (State.NEW, 1, [4], False),
    ],
)
def test_a_state_is_swept_until_its_first_effect_and_longer_if_it_starts_a_worker(
    learned, state, runs, effects_at, needs_more
):
    own, _ = learned(effects_at=effects_at)

    assert own.needs_more(state, 0.0, runs) is needs_more


@pytest.mark.parametrize(
    ("waited", "is_starting", "effects_at", "awaited"),
    [
        (0.0, False, [4], "rows are waiting for their effects"),
        (RUNNING_SECONDS, False, [], ""),
        (RUNNING_SECONDS, True, [], "a worker is starting"),
        (RUNNING_SECONDS, True, [4], ""),
    ],
)
def test_a_sweep_waits_longer_only_for_a_worker_that_is_starting(learned, waited, is_starting, effects_at, awaited):
    own, background = learned(effects_at=effects_at)
    own.effects.is_settled.return_value = False
    background.roles.is_any_starting.return_value = is_starting

    assert own.awaited(State.NEW, 4.0, waited) == awaited
