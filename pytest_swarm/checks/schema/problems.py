"""Names the schema change behind a problem of the old version, and its fix. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.schema import UPSERT_ERROR, Kind, SchemaAudit, SchemaChange
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.analysis.metrics import ROWS_KEY
from pytest_swarm.checks.schema.migration_problems import (
    MigrationProblem,
    claims_of_migration,
    harms_of_migration,
    is_on_empty_volume,
)
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict.claims import Claim, Consequence, Draft, Harm
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.problems import judged
from pytest_swarm.verdict.sections import ListItem, ReportSection, list_section
from pytest_swarm.verdict.wording import listed

_CHANGES_SHOWN = 5
_NO_CHANGE = (
    "The comparison of the schemas in {} found no incompatible change. It does not cover requests during a migration, "
    "or a new start of the old version."
)


class _Text(NamedTuple):
    what: str
    fix: str


_USED = "which the old version still uses"
_DEFAULT = "Give the column a default in the database, or keep it nullable until the next release."
_TEXTS: Mapping[Kind, _Text] = {
    "table-dropped": _Text(
        f"drops the table {{table}}, {_USED}", "Stop using the table in this release, and drop it in the next."
    ),
    "table-renamed": _Text(
        f"renames the table {{table}}, {_USED}", "Keep the old name for one release, for example as a view."
    ),
    "column-dropped": _Text(
        f"drops {{table}}.{{column}}, {_USED}", "Stop using the column in this release, and drop it in the next."
    ),
    "column-renamed": _Text(
        f"renames {{table}}.{{column}}, {_USED}",
        "Add the new column beside the old one, write to both, and drop the old one in the next release.",
    ),
    "required-column-added": _Text(
        "adds the required column {table}.{column}, which the old version does not set", _DEFAULT
    ),
    "column-made-required": _Text("makes {table}.{column} required, which the old version does not set", _DEFAULT),
    "type-narrowed": _Text(
        "narrows {table}.{column}, so values of the old version no longer fit",
        "Write only values that fit in this release, and narrow the column in the next.",
    ),
    "type-changed": _Text(
        f"changes the type of {{table}}.{{column}}, {_USED}",
        "Add a column of the new type, write to both, and drop the old one in the next release.",
    ),
    "constraint-added": _Text(
        "adds the constraint {constraint}, which the old version's writes violate",
        "Make the writes satisfy the constraint in this release, and add it in the next.",
    ),
    "unique-dropped": _Text(
        f"drops the unique index {{constraint}}, {_USED}", "Keep the old index until no upsert needs it."
    ),
}


class SchemaExplainer(Explainer):
    """Explains the schema's changes, and the migration's locks and vanished rows."""

    topic = Topic.DATABASES

    def applies_to(self, run: Measured) -> bool:
        return run.audits.schema is not None

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if run.audits.schema and run.audits.schema.compared:
            yield from measured(ROWS_KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        yield from harms_of_migration(run)

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim | Consequence]:
        actor = "migration" if run.audits.release and run.audits.release.migrations else "new version"
        changes = _changes_of(run)
        for harm in harms:
            if harm.age == "old" and (named := harm.schema_changes(changes)):
                yield _claim_of(named[0], actor).about(harm)
        yield from claims_of_migration(run, harms)

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for draft in drafts:
            named = draft.schema_changes(_changes_of(run))
            if not named:
                draft.add("suspect", *(change.with_use() for change in _suspects(draft, _changes_of(run))))
            elif draft.kind is not MigrationProblem.SCHEMA_CHANGED:
                draft.add("schema", *map(str, named))
            elif others := [change for change in named if _subject(change) != draft.claim.cause.subject]:
                draft.add("schema", f"{counted(len(others), 'more change')}: {'; '.join(map(str, others))}")

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        schema = run.audits.schema or SchemaAudit()
        # A migration may have damaged any store.
        is_unread = bool(schema.unread_stores or schema.not_compared)
        if schema.has_untested_change or (is_unread and run.audits.release and run.audits.release.migrations):
            yield Step.ROLLOUT, Support.INCOMPLETE

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        schema = run.audits.schema or SchemaAudit()
        changes = (f"{each.service}: {each.with_use()}" for each in schema.changes)
        yield from list_section("Schema changes that can break old", changes)
        vanished = (f"{each.service}, during the {each.step}: {each}" for each in schema.vanished_rows)
        yield from list_section("Tables that lost rows or values", vanished)
        rewritten = (f"{each.service}: {each.table}" for each in schema.rewritten_tables)
        yield from list_section("Tables that the migration rewrote", rewritten)
        blocked = (ListItem(str(each), each.lock.statement) for each in schema.blocked)
        yield from list_section("Routes that the migration blocked", blocked)
        if schema.compared and not schema.changes:
            yield ReportSection(sentences=[_NO_CHANGE.format(", ".join(schema.compared))])

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        changes = unexplained_changes(run)
        is_ambiguous = len({(change.service, change.database) for change in changes}) > 1
        for change in changes[:_CHANGES_SHOWN]:
            where = f" in {change.service}/{change.database.lstrip('/')}" if is_ambiguous else ""
            yield Section.WARNING(f"a schema change{where} can break the old version: {change.with_use()}")
        if rest := changes[_CHANGES_SHOWN:]:
            yield Section.WARNING(f"{counted(len(rest), 'more schema change')} can break the old version")
        schema = run.audits.schema
        # The statistics omit statements that fail.
        if schema and run.status is Status.PASSED and not any(change.is_in_exception for change in schema.changes):
            unused = {"read": schema.unread_tables, "inserted into": schema.uninserted_tables}
            if clauses := [f"never {verb} {listed(tables)}" for verb, tables in unused.items() if tables]:
                yield Section.NOTE(
                    f"of the tables that the migration changed, the old version {', and '.join(clauses)}"
                )


def _changes_of(run: Measured) -> list[SchemaChange]:
    """Return the risky schema changes."""
    return [change for change in run.audits.schema_changes() if not is_on_empty_volume(run, change.service)]


def unexplained_changes(run: ExplainedRun) -> list[SchemaChange]:
    """Return the risky schema changes that no problem states."""
    changes = _changes_of(run)
    if not changes:
        return []
    stated = {change for draft in judged(run) for change in draft.schema_changes(changes) or _suspects(draft, changes)}
    return [change for change in changes if change not in stated]


def _suspects(draft: Draft, changes: Sequence[SchemaChange]) -> list[SchemaChange]:
    """Return the changes that may have broken the old version, whose exceptions name none."""
    suspects = list(changes) if Trait.BLAMES_THE_MIGRATION in draft.traits else []
    if any(UPSERT_ERROR in logged.line for logged in draft.logged):
        return [change for change in suspects if change.kind == "unique-dropped"] or suspects
    return suspects


def _subject(change: SchemaChange) -> tuple[str, ...]:
    return change.kind, change.table, change.column, change.constraint


def _claim_of(change: SchemaChange, actor: str) -> Claim:
    what, fix = _TEXTS[change.kind]
    text = Message(what, table=change.table, column=change.column, constraint=change.constraint)
    proof = Source.DATABASES("schema", str(change)).with_fix(fix)
    return MigrationProblem.SCHEMA_CHANGED.claim(_subject(change), proof, actor=actor, change=text)
