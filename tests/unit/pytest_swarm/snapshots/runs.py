"""Recorded and scripted runs, as results."""

import dataclasses
from pathlib import Path

from pytest_swarm.analysis.audits.release.schema import SchemaAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.phases import operations_in
from pytest_swarm.checks.shutdown.check import add_audit
from tests.unit.pytest_swarm.checks.shutdown.test_after_loads import FAULT, STOP
from tests.unit.pytest_swarm.rollouts import books, load_run
from tests.unit.pytest_swarm.verdict import releases

RECORDINGS = sorted((Path(__file__).parents[1] / "analysis/causes/recordings").iterdir())


def diagnosed(recording):
    result = load_run(recording.ledger, operations_in(recording.ledger.phases))
    return dataclasses.replace(result, inferred=recording.causes())


def failing(*states, path="/list", status=500):
    return lambda state, requested, _: status if state in states and requested == path else 200


def logging_in(state, service="web"):
    return lambda now: [(service, f"ERROR {releases.MISSING}")] if now is state else []


RELEASES = {
    "correct": {},
    "old version fails after the migration": {
        "respond": failing(State.MIGRATED, State.OLD_WEB),
        "log": logging_in(State.MIGRATED),
        "schema": SchemaAudit(compared=("db",), changes=(releases.UNUSED, releases.DROPPED)),
    },
    "new version fails": {"respond": failing(State.NEW, State.OLD_WORKERS)},
    "new error in the log": {"log": logging_in(State.NEW, "worker")},
    "old worker fails a job": {"jobs": lambda state: ["failed" if state is State.OLD_WORKERS else "finished"] * 5},
    "stop loses jobs": {"cut_by_update": 2, "stop": {"outcome": "lost", "was_killed": True}},
    "no jobs": {"jobs": lambda _: []},
    "old version does not start again": {"unstartable": ("old web",)},
}


def with_faulty_shutdown(budget):
    ledger, update = books(60, {30: "reset"})
    result = dataclasses.replace(load_run(ledger, [update], budget=budget), verdicts=())
    audit = ShutdownAudit(service="web", image="web:2", is_own_request=True, stops=(STOP,), fault=FAULT, abandoned=1)
    return add_audit(result, audit)
