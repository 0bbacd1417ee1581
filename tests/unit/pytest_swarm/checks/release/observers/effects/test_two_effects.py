"""The stop of a worker whose jobs write two tables."""

from pytest_swarm.analysis.audits.release.jobs import EffectCount, WorkerStop
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.effects.effects import with_outcomes


def test_a_blocked_effect_does_not_hide_the_loss_of_another():
    usual = {"signal": "SIGTERM", "grace_seconds": 10, "exit_seconds": 2, "program": "php", "outcome": "unknown"}
    stop = WorkerStop(service="worker", handles_signal=True, was_killed=False, held=1, **usual)
    cut = EffectCount(source="orders", table="mails", rows=90, done=81, lost={State.WORKER_STOP: 9})
    lost = {State.WORKER_STOP: 9, State.AFTER_LOAD: 5}
    blocked = EffectCount(source="orders", table="invoices", rows=90, done=76, lost=lost)

    assert [each.outcome for each in with_outcomes([stop], [cut, blocked])] == ["lost"]
