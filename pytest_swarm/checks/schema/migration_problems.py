"""Explains a migration's effects on the database: blocked requests, vanished rows and rewritten values. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.schema import BlockedRoute, SchemaAudit, StrandedRows, VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.budget import ANY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.log_errors import shows_wrong_schema
from pytest_swarm.analysis.metrics import LOCK_KEY, LOCK_SECONDS, ROWS_KEY
from pytest_swarm.verdict.cause_claims import claim_of_skew
from pytest_swarm.verdict.claims import Claim, Consequence, Harm, ProblemKind, Rank
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import listed

_NOT_FOUND = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
_UNCHANGED = Source.DATABASES("schema", "it did not change, and no rows vanished")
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
    SCHEMA_CHANGED = Rank.RELEASE, "The {actor} {change}", "", ""
    BOTH_VERSIONS_FAILED = Rank.RELEASE, "Both versions fail once the release has begun", "", ""
    VALUES_REWRITTEN = (
        Rank.RELEASE,
        "The migration rewrites the values of {subject}, and a running version fails from then on",
        "Release a version that reads both the old and the new values first. Write the new ones, and rewrite the rows, "
        "only in a later release.",
        "",
    )
    ROWS_LOST = (
        Rank.DATA,
        "The {subject[1]} deletes rows of {subject[0]}",
        "If these rows are still needed, correct the statement that deletes them.",
    )
    VALUES_LOST = (
        Rank.DATA,
        "The {subject[1]} destroys the values of {subject[0]}",
        "If these values are still needed, copy them first, or correct the statement that erases them.",
    )
    ROWS_STRANDED = (
        Rank.DATA,
        "Rows that the old version writes to {subject} never reach the new version",
        "Write to both tables first, or copy the rest after the update.",
    )


def harms_of_migration(run: Measured) -> Iterator[Harm]:
    """Yield a lock that lasted too long, and each table that has lost rows."""
    schema = run.audits.schema or SchemaAudit()
    limit = run.budget.limit_of(LOCK_KEY)
    if routes := [wait for wait in schema.blocked if wait.seconds > min(limit, LOCK_SECONDS)]:
        claim = _with_lock(MigrationProblem.MIGRATION_LOCK.claim(seconds=routes[0].seconds), routes)
        claim = claim.citing("limit", f"the budget key {LOCK_KEY} allows {limit:g} s" if limit < ANY else "")
        yield Harm(claim, steps={Step.ROLLOUT}, keys={LOCK_KEY})
    for rows in schema.lost_rows():
        proof = Source.DATABASES("rows", str(rows))
        if isinstance(rows, StrandedRows):
            harm = MigrationProblem.ROWS_STRANDED(rows.table, proof, steps={Step.ROLLOUT})
            yield harm.count(ROWS_KEY, rows.rows, subject=rows.table)
        elif not (rows.is_dropped and is_on_empty_volume(run, rows.service)):
            step = Step.ROLLBACK if rows.step is State.ROLLBACK else Step.ROLLOUT
            kind = MigrationProblem.VALUES_LOST if rows.column else MigrationProblem.ROWS_LOST
            harm = kind((rows.subject, str(rows.step)), proof, steps={step})
            # A limit for a table covers those of its columns that have none.
            named = [name for name in (rows.subject, rows.table) if f"{ROWS_KEY}.{name}" in run.budget.limits]
            yield harm.count(ROWS_KEY, rows.rows, subject=next(iter(named), rows.subject))


def is_on_empty_volume(run: Measured, service: str) -> bool:
    """Whether the database has started on an empty volume. Then it has not dropped its tables."""
    return any(found.cause is Cause.EMPTY_VOLUME and found.full_name.endswith(f"_{service}") for found in run.inferred)


def claims_of_migration(run: Measured, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
    schema = run.audits.schema or SchemaAudit()
    yield from _of_locks(schema, harms)
    yield from _of_vanished_rows(schema.deleted_rows, harms, run.ledger)
    yield from _of_rewritten_values(schema, harms)
    if schema.shows_no_change:
        yield from (_without_its_fix(harm) for harm in harms if Trait.BLAMES_THE_SCHEMA in harm.traits)


def _of_locks(schema: SchemaAudit, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
    """A lock explains what was lost during the migration, even if it was too short to be a harm itself."""
    delayed = [harm for harm in harms if harm.kind is Cause.DURING_MIGRATION]
    if lock := next((harm for harm in harms if harm.kind is MigrationProblem.MIGRATION_LOCK), None):
        yield Consequence(lock, Source.DATABASES, delayed)
    elif schema.blocked:
        yield from (_with_lock(harm.claim, schema.blocked).about(harm) for harm in delayed)


def _without_its_fix(harm: Harm) -> Claim:
    """Rule the schema out. Of lost requests on both versions, only that they failed then remains known."""
    if harm.losses and harm.kind is SkewCause.MIGRATION_OF_BOTH:
        return MigrationProblem.BOTH_VERSIONS_FAILED.claim(proof=_UNCHANGED).refuting(harm)
    return harm.claim.proven_by(_UNCHANGED).refuting(harm)


def _of_rewritten_values(schema: SchemaAudit, harms: Sequence[Harm]) -> Iterator[Claim]:
    """Blame the values if the migration has changed nothing else that could break a version."""
    values = schema.rewritten_values
    failing = [harm for harm in harms if Trait.FOLLOWS_A_MIGRATION in harm.traits]
    is_of_schema = any(shows_wrong_schema(logged.line) for harm in failing for logged in harm.logged)
    if values and failing and not (schema.changes or schema.deleted_rows or is_of_schema):
        first, *others = map(str, values)
        names = listed(f"{each.table}.{each.column}" for each in values)
        claim = MigrationProblem.VALUES_REWRITTEN.claim(names, Source.DATABASES("rows", first))
        yield claim.citing("rows", *others).about(*failing)


def _with_lock(claim: Claim, routes: Sequence[BlockedRoute]) -> Claim:
    lock = routes[0].lock
    first, *others = (f"{route} while the migration ran" for route in routes)
    claim = claim.proven_by(Source.DATABASES("waits", first).with_fix(_QUEUE_FIX if lock.behind else _HOLD_FIX))
    claim = claim.citing("waits", *others).citing("lock", lock.statement and f"{lock.service}: {lock.statement}")
    return claim.citing("behind", lock.behind)


def _of_vanished_rows(vanished: Sequence[VanishedRows], harms: Sequence[Harm], ledger: Ledger) -> Iterator[Claim]:
    """Blame the vanished rows for the records that requests miss."""
    steps = {rows.step for rows in vanished} - {State.ROLLBACK}
    if not steps:
        return
    is_of_migration = State.MIGRATION in steps
    effects = [harm for harm in harms if harm.kind in (SkewCause.DATA_LOST, SkewCause.ROWS_LOST)]
    # What the old version has missed since the migration cannot be the rows that a later step deleted.
    effects += [harm for harm in harms if _misses_records(harm, ledger) and (is_of_migration or harm.age != "old")]
    if effects:
        tables = [harm for harm in harms if harm.kind is MigrationProblem.ROWS_LOST]
        first, *others = (f"{rows} {rows.step.description}" for rows in vanished)
        cause = SkewCause.DATA_LOST if is_of_migration else SkewCause.ROWS_LOST
        yield claim_of_skew(cause, Source.DATABASES("rows", first)).citing("rows", *others).about(*effects, *tables)


def _misses_records(harm: Harm, ledger: Ledger) -> bool:
    """Whether only the load has failed, with "not found", on routes that still find other records."""
    if Trait.MAY_LACK_ROWS not in harm.traits or harm.keys or not harm.losses:
        return False
    first = min(entry.record.scheduled for entry in harm.losses)
    served = [entry.record for entry in ledger.entries if not entry.is_lost]
    before = {(record.method, record.path) for record in served if record.finished < first}
    since = {(record.method, record.path) for record in served if record.scheduled > first}
    lost = [entry.record for entry in harm.losses]
    return all(record.status in _NOT_FOUND and (record.method, record.path) in before & since for record in lost)
