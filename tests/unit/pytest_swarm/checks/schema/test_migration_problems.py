"""Locks and vanished rows in the verdict."""

from __future__ import annotations

import dataclasses

import pytest

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.schema import LockWait, RewrittenTable, SchemaAudit, VanishedRows
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.conclusion import verdict_of
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.verdict.releases import checked, of_one_service, problem, release


def audits(locked: float, latency: float, usual: float = 0.0) -> Audits:
    records = [record(1, at=0, seconds=usual), record(2, at=50, seconds=latency)]
    lock = LockWait("db", 50, 50 + locked, "invoices", "ALTER TABLE invoices", "SELECT ?")
    schema = SchemaAudit(compared=("db",), locks=(lock,) if locked else ())
    return Audits(schema=schema.with_requests(balance(records, [], split_into_phases(0, 99, []), 2)))


@pytest.mark.parametrize(
    ("seconds", "budget", "safety"),
    [
        pytest.param((20, 20), "lost=0", "unsafe", id="blocked"),
        pytest.param((20, 20), "migration_lock=30s", "within budget", id="allowed"),
        pytest.param((5, 5), "migration_lock=2s", "unsafe", id="strict"),
        pytest.param((5, 20), "lost=0", "safe", id="short lock"),
        pytest.param((0, 20), "migration_lock=0", "safe", id="slow machine"),
        pytest.param((20, 0.1), "lost=0", "safe", id="no request waits"),
        pytest.param((20, 15, 14), "lost=0", "safe", id="slow route"),
    ],
)
def test_a_problem_needs_both_a_lock_and_a_late_request(seconds: tuple[float, ...], budget: str, safety: str) -> None:
    conclusion, problems = verdict_of(of_one_service(release(audits(*seconds), budget=budget)), KEYWORDS)
    assert conclusion.safety == {"rollout": safety, "rollback": "safe"}
    assert [each.code for each in problems] == ["migration-lock"] * (safety != "safe")


def test_a_lock_explains_the_losses_during_the_migration() -> None:
    _, (found,) = verdict_of(release(audits(20, 20), (Cause.DURING_MIGRATION, range(60, 63))), KEYWORDS)
    assert (found.lost, found.title) == (3, "The migration blocks requests for 20.0 s")
    assert {"waits", "lost", "lock", "behind"} <= {each.label for each in found.evidence}


@pytest.mark.parametrize("has_failed", [False, True])
def test_vanished_rows_are_either_a_warning_or_evidence(has_failed: bool) -> None:
    schema = SchemaAudit(
        vanished_rows=(VanishedRows(service="db", database="app", table="members", before=7, after=0),)
    )
    run = release(Audits(**checked(*[problem("migration", "GET /studios")] * has_failed), schema=schema))

    conclusion, problems = verdict_of(dataclasses.replace(run, findings=tuple(schema.findings())), KEYWORDS)

    lines = ["rows vanished during the migration: members went from 7 rows to 0"]
    evidence = [one.text for each in problems for one in each.evidence if one.label == "rows"]
    assert (evidence, list(conclusion.warnings)) == ((lines, []) if has_failed else ([], lines))


REFILLED = VanishedRows(service="db", database="app", table="grants", before=20, after=40, gone=20)


@pytest.mark.parametrize(
    ("status", "tenths", "rows", "is_their_cause"),
    [
        (404, range(110, 130, 2), (REFILLED,), True),
        (404, range(110, 130, 2), (), False),
        (500, range(110, 130, 2), (REFILLED,), False),
        pytest.param(404, range(110, 350), (REFILLED,), False, id="the route is gone"),
    ],
)
def test_vanished_rows_explain_records_that_are_not_found(
    status: int, tenths: range, rows: tuple[VanishedRows, ...], is_their_cause: bool
) -> None:
    run = release(Audits(schema=SchemaAudit(vanished_rows=rows)), (Cause.OLD_VERSION_MIGRATED, tenths))
    for entry in run.ledger.losses:
        entry.record.status = status

    _, (found,) = verdict_of(run, KEYWORDS)

    assert (found.code == "data-lost") == is_their_cause
    assert any(each.label == "rows" for each in found.evidence) == is_their_cause


def test_a_refilled_table_was_not_rewritten() -> None:
    rewritten = RewrittenTable(service="db", database="app", table="grants")

    (finding,) = SchemaAudit(vanished_rows=(REFILLED,), rewritten_tables=(rewritten,)).findings()

    assert "rows vanished" in str(finding)
