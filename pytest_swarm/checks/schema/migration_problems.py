"""Explains a migration's effects on the database: blocked requests and vanished rows. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.schema import BlockedRoute, StrandedRows
from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.budget import ANY, LOCK_KEY, LOCK_SECONDS, ROWS_KEY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.verdict.cause_drafts import draft_of_skew
from pytest_swarm.verdict.drafts import Draft, ProblemKind, Rank
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.stack_problems import StackProblem

_NOT_FOUND = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
_MAY_MISS_RECORDS = {
    cause.code for cause in (Cause.OLD_VERSION_MIGRATED, Cause.BOTH_VERSIONS_BROKEN, Cause.REJECTED, Cause.UNEXPLAINED)
}
_ABOUT_THE_SCHEMA = {
    *(SkewCause.STARTUP, SkewCause.MIGRATION, SkewCause.MIGRATION_OF_BOTH, SkewCause.RESTART),
    Cause.DURING_MIGRATION,
}
_SAME_SCHEMA_FIX = "The schema did not change, and no rows vanished. Read the saved log for the error."
_QUEUE_FIX = (
    "Set a short lock_timeout (MySQL: lock_wait_timeout) in the migration and retry, so that requests do not queue "
    "behind it."
)
_HOLD_FIX = (
    "Shorten the transaction that locks a table or its rows: update rows in batches and commit each, build indexes "
    "concurrently, and set a lock_timeout and retry."
)


class MigrationProblem(ProblemKind):
    MIGRATION_LOCK = Rank.RELEASE, "The migration blocks requests for {seconds:.1f} s"
    SCHEMA_CHANGED = Rank.RELEASE, "The {actor} {change}"
    BOTH_VERSIONS_FAILED = Rank.RELEASE, "Both versions fail once the release has begun", _SAME_SCHEMA_FIX
    ROWS_LOST = (
        Rank.DATA,
        "The {subject[1]} deletes rows of {subject[0]}",
        "If these rows are still needed, correct the statement that deletes them.",
    )
    ROWS_STRANDED = (
        Rank.DATA,
        "Rows that the old version writes to {subject} never reach the new version",
        "Write to both tables first, or copy the rest after the update.",
    )


def with_lock(run: Measured, drafts: Sequence[Draft]) -> list[Draft]:
    """Add the problem of a lock that lasted too long. It explains the requests that failed during the migration."""
    blocked = run.audits.schema.blocked if run.audits.schema else ()
    limit = run.budget.limit_of(LOCK_KEY)
    effects = [draft for draft in drafts if draft.code == Cause.DURING_MIGRATION.code]
    if not (routes := [wait for wait in blocked if wait.seconds > min(limit, LOCK_SECONDS)]):
        for effect in effects if blocked else ():
            _add_lock(effect, blocked)
        return list(drafts)
    draft = MigrationProblem.MIGRATION_LOCK(steps={Step.ROLLOUT}, keys={LOCK_KEY}, seconds=routes[0].seconds)
    _add_lock(draft, routes)
    draft.add("limit", f"the budget key {LOCK_KEY} allows {limit:g} s" if limit < ANY else "")
    for effect in effects:
        draft.absorb(effect)
    return [*(draft for draft in drafts if draft not in effects), draft]


def _add_lock(draft: Draft, routes: Sequence[BlockedRoute]) -> None:
    lock = routes[0].lock
    draft.fix = _QUEUE_FIX if lock.behind else _HOLD_FIX
    draft.add("waits", *(f"{route} while the migration ran" for route in routes))
    draft.add("lock", lock.statement and f"{lock.service}: {lock.statement}")
    draft.add("behind", lock.behind)


def explain_by_rows(draft: Draft, run: Measured) -> None:
    """Blame the vanished rows for the records that requests miss."""
    steps = {rows.step for rows in run.audits.schema.vanished_rows} if run.audits.schema else set()
    if draft.code == Cause.OLD_VERSION_MIGRATED.code:
        steps &= {State.MIGRATION}
    if steps - {State.ROLLBACK} and _misses_records(draft, run):
        cause = SkewCause.DATA_LOST if State.MIGRATION in steps else SkewCause.ROWS_LOST
        draft.code = CODES[cause]
        draft.restate(draft_of_skew(cause))


def with_lost_rows(run: Measured, drafts: list[Draft]) -> list[Draft]:
    """Add a problem for each table that has lost rows, unless a problem of failed requests has that cause."""
    home = next((draft for draft in drafts if draft.cause.kind in (SkewCause.DATA_LOST, SkewCause.ROWS_LOST)), None)
    added = []
    for rows in run.audits.schema.lost_rows() if run.audits.schema else ():
        keys = {run.budget.key_for(ROWS_KEY, rows.table)}
        if isinstance(rows, StrandedRows):
            draft = MigrationProblem.ROWS_STRANDED(rows.table, steps={Step.ROLLOUT}, keys=keys)
        else:
            step = Step.ROLLBACK if rows.step is State.ROLLBACK else Step.ROLLOUT
            draft = MigrationProblem.ROWS_LOST((rows.table, str(rows.step)), steps={step}, keys=keys)
        if home is None or isinstance(rows, StrandedRows):
            draft.add("rows", str(rows))
            added.append(draft)
        else:
            draft.add("rows", f"{rows} {rows.step.description}")
            home.absorb(draft)
    return [*drafts, *added]


def _misses_records(draft: Draft, run: Measured) -> bool:
    """Whether only the load has failed, with "not found", on routes that still find other records."""
    if draft.code not in _MAY_MISS_RECORDS or draft.keys or not draft.losses:
        return False
    first = min(entry.record.scheduled for entry in draft.losses)
    served = [entry.record for entry in run.ledger.entries if not entry.is_lost]
    before = {(record.method, record.path) for record in served if record.finished < first}
    since = {(record.method, record.path) for record in served if record.scheduled > first}
    lost = [entry.record for entry in draft.losses]
    return all(record.status in _NOT_FOUND and (record.method, record.path) in before & since for record in lost)


def rule_out_the_schema(draft: Draft, run: Measured) -> None:
    is_crash_of_old = draft.cause.kind is StackProblem.SERVICE_FAILED and draft.age == "old"
    is_about_the_schema = is_crash_of_old or draft.cause.kind in _ABOUT_THE_SCHEMA
    if is_about_the_schema and run.audits.schema and run.audits.schema.shows_no_change:
        draft.fix = _SAME_SCHEMA_FIX
        if draft.code == Cause.BOTH_VERSIONS_BROKEN.code:
            draft.restate(MigrationProblem.BOTH_VERSIONS_FAILED())
