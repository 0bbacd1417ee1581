"""Locks and vanished rows in the verdict."""

from __future__ import annotations

import pytest
from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.schema import (
    LockWait,
    RewrittenTable,
    RewrittenValues,
    SchemaAudit,
    SchemaChange,
    StrandedRows,
    VanishedRows,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict.conclusion import verdict_of
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.checks.budgets import budget_in
from tests.unit.pytest_swarm.verdict.releases import checked, of_one_service, problem, release
from tests.unit.pytest_swarm.verdicts import evidence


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


def vanished(table: str, step: State = State.MIGRATION) -> VanishedRows:
    return VanishedRows(service="db", database="app", table=table, before=7, after=0, step=step)


@pytest.mark.parametrize(
    ("step", "title", "safety"),
    [
        (State.MIGRATION, "The migration deletes rows of members", {"rollout": "unsafe", "rollback": "safe"}),
        (State.UPDATE, "The update deletes rows of members", {"rollout": "unsafe", "rollback": "safe"}),
        (State.ROLLBACK, "The rollback deletes rows of members", {"rollout": "safe", "rollback": "unsafe"}),
    ],
)
def test_deleted_rows_fail_their_step(step: State, title: str, safety: dict[str, str]) -> None:
    run = of_one_service(release(Audits(schema=SchemaAudit(vanished_rows=(vanished("members", step),)))))

    conclusion, (found,) = verdict_of(run, KEYWORDS)

    assert (run.status, conclusion.safety, conclusion.warnings) == ("over-budget", safety, ())
    assert (found.code, found.title) == ("rows-lost", title)
    assert evidence(found, "rows") == ["members went from 7 rows to 0"]


def test_deleted_rows_are_evidence_if_requests_fail_for_them() -> None:
    schema = SchemaAudit(vanished_rows=(vanished("members"), vanished("visits", State.UPDATE)))
    run = release(Audits(schema=schema), (Cause.OLD_VERSION_MIGRATED, range(110, 130, 2)))
    for entry in run.ledger.losses:
        entry.record.status = 404

    _, (found,) = verdict_of(run, KEYWORDS)

    assert evidence(found, "rows") == [
        "members went from 7 rows to 0 during the migration",
        "visits went from 7 rows to 0 during the update",
    ]


def test_deleted_rows_do_not_explain_a_server_error() -> None:
    schema = SchemaAudit(vanished_rows=(vanished("members"),))

    _, problems = verdict_of(release(Audits(**checked(problem("migration", "GET /studios")), schema=schema)), KEYWORDS)

    assert {each.code: len(evidence(each, "rows")) for each in problems} == {"migration": 0, "rows-lost": 1}


THREE_TABLES = SchemaAudit(
    compared=("db",),
    vanished_rows=(vanished("orders"), vanished("audit.Sessions")),
    stranded_rows=(StrandedRows(service="db", database="app", table="notes", rows=2, successor="comments"),),
)
COMMAND = type("Command", (Dialect,), {"is_command": True})()


def test_each_table_that_loses_rows_is_a_problem() -> None:
    _, problems = verdict_of(release(Audits(schema=THREE_TABLES)), KEYWORDS)

    assert [(each.title, each.accepted_by) for each in problems] == [
        ("The migration deletes rows of orders", '@pytest.mark.loss_budget(rows_lost={"orders": "any"})'),
        (
            "The migration deletes rows of audit.Sessions",
            '@pytest.mark.loss_budget(rows_lost={"audit.Sessions": "any"})',
        ),
        (
            "Rows that the old version writes to notes never reach the new version",
            '@pytest.mark.loss_budget(rows_lost={"notes": "any"})',
        ),
    ]


ERASED = structs.replace(vanished("orders"), column="address", gone=7)


@pytest.mark.parametrize(
    ("budget", "status"),
    [
        ("rows_lost.orders.address=any", "passed"),
        ("rows_lost.orders=7", "passed"),
        ("rows_lost.orders.id=any", "over-budget"),
    ],
)
def test_a_column_is_accepted_by_its_own_name_or_its_tables(budget: str, status: str) -> None:
    audits = Audits(schema=SchemaAudit(compared=("db",), vanished_rows=(ERASED,)))

    (found,) = verdict_of(release(audits), KEYWORDS)[1]

    assert found.title == "The migration destroys the values of orders.address"
    assert found.accepted_by == '@pytest.mark.loss_budget(rows_lost={"orders.address": "any"})'
    assert release(audits, budget=budget).status == status


@pytest.mark.parametrize(("column", "expected"), [("address", "column-dropped"), ("note", "column-renamed")])
def test_a_rename_needs_the_values(column: str, expected: str) -> None:
    guess = SchemaChange(kind="column-renamed", service="db", database="app", table="orders", column=column)

    assert guess.given([ERASED]).kind == expected


@pytest.mark.parametrize("dialect", [KEYWORDS, COMMAND], ids=["marker", "option"])
def test_the_printed_line_accepts_only_its_own_table(dialect: Dialect) -> None:
    def judged(budget: str) -> tuple[str, list[str]]:
        run = release(Audits(schema=THREE_TABLES), budget=budget)
        return run.status, [each.title for each in verdict_of(run, dialect)[1] if each.is_allowed]

    _, problems = verdict_of(release(Audits(schema=THREE_TABLES), budget="p99=2s"), dialect)
    budgets = [budget_in(each.accepted_by) for each in problems]

    assert list(map(judged, budgets)) == [("over-budget", [each.title]) for each in problems]
    together = ",".join({limit for budget in budgets for limit in budget.split(",")})
    assert judged(together) == ("passed", [each.title for each in problems])


@pytest.mark.parametrize(
    ("budget", "broken"),
    [
        ("rows_lost=16", []),
        ("rows_lost=15", ["rows_lost"]),
        ("rows_lost=9,rows_lost.orders=any", []),
        ("rows_lost=any,rows_lost.orders=6", ["rows_lost.orders"]),
        ("lost=any", ["rows_lost.orders", "rows_lost.audit.Sessions", "rows_lost.notes"]),
    ],
)
def test_a_limit_without_a_table_counts_the_rows_of_the_unnamed_ones(budget: str, broken: list[str]) -> None:
    assert [verdict.key for verdict in release(Audits(schema=THREE_TABLES), budget=budget).broken] == broken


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

    _, problems = verdict_of(run, KEYWORDS)

    (of_losses,) = [each for each in problems if each.lost]
    assert (of_losses.code == "data-lost") == is_their_cause
    assert bool(evidence(of_losses, "rows")) == is_their_cause
    assert [each.code for each in problems if not each.lost] == ["rows-lost"] * (bool(rows) and not is_their_cause)


def test_a_refilled_table_was_not_rewritten() -> None:
    rewritten = RewrittenTable(service="db", database="app", table="grants")

    assert SchemaAudit(rewritten_tables=(rewritten,)).findings() != []
    assert SchemaAudit(vanished_rows=(REFILLED,), rewritten_tables=(rewritten,)).findings() == []


def test_rewritten_values_are_no_problem_but_explain_the_failures_that_follow() -> None:
    values = RewrittenValues(service="db", database="app", table="orders", column="status", rows=40)
    schema = SchemaAudit(compared=("db",), unchanged=("db",), rewritten_values=(values,))
    assert not verdict_of(release(Audits(schema=schema)), KEYWORDS)[1]

    _, (found,) = verdict_of(release(Audits(**checked(problem("migration", "GET /orders")), schema=schema)), KEYWORDS)

    assert (found.code, evidence(found, "rows")) == ("migration", [str(values)])
    assert "reads both" in found.fix
