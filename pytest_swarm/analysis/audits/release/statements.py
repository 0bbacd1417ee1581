"""What the SQL of the old version's tests does on the new schema, and when that is evidence. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated

from msgspec import Meta, Struct, field

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.audits.release.acceptance import AcceptedSubject, KnownProblem
from pytest_swarm.analysis.audits.release.schema import SchemaChange
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity

KEY = "statements_failed"
ON_ROWS = "the migration, on the rows that the old tests wrote"
"""Stands for the statement if the migration itself fails."""


class SqlFinding(FindingKind):
    SQL_UNREADABLE = Severity.UNPROVEN, "the statements of {service} could not be judged: {reason}"
    SQL_REJECTED = (
        Severity.UNPROVEN,
        "only {count} of the tests' {total} distinct statements work on the old schema ({example}): let "
        "{use.migrate} create the schema that the tests use",
    )
    SQL_NOT_MIGRATED = (
        Severity.UNPROVEN,
        "no migration reached the tests' database server, and its schema did not change: pass the command that "
        "migrates it with {use.migrate}",
    )
    SQL_ELSEWHERE = (
        Severity.UNPROVEN,
        "the migration changed {databases}, whose tables no statement of the tests used: run the tests on that server",
    )
    SQL_TESTS_FAILED = Severity.UNPROVEN, "on the old version, {failure}, so too little SQL was seen: fix the tests"
    SQL_TESTS_UNCOUNTED = (
        Severity.UNPROVEN,
        "on the old version, {failure}, and the tests wrote to only {count} of {total} tables: fix them, or write a "
        "JUnit report to $JUNIT_XML, which shows whether half of them pass",
    )
    SQL_NO_ROWS = Severity.CAVEAT, "the migration met no row in {tables}, and may fail on real data: add a --seed"
    SQL_UNMET = (
        Severity.NOTE,
        "{count} of the distinct updates and deletes met no row, and so tested no constraint or trigger",
    )
    SQL_PARTIAL = Severity.CAVEAT, "on the old version, {failure}, so statements may be missing"
    SQL_OMITTED = Severity.CAVEAT, "{count} of the statements were not replayed, because {reason}"
    SQL_INCONCLUSIVE = Severity.CAVEAT, "a statement fails on the new schema, but does not count, as {doubt}: {error}"
    SQL_NOT_JUDGED = Severity.NOTE, "not judged, because they fail on the old schema, too: {count} (such as: {example})"
    SQL_NO_VISIT = Severity.CAVEAT, "the tests sent no request, so no page was explored or replayed: do that separately"


class FailedStatement(Struct, frozen=True, kw_only=True, omit_defaults=True, forbid_unknown_fields=True):
    """A statement, and the database's error. Both have ? in place of each value."""

    service: str
    statement: str
    error: str
    change: Annotated[SchemaChange | None, Meta(description="The cause, if it is known.")] = None
    doubt: Annotated[str, Meta(description="Why the failure does not count.")] = ""

    @property
    def entry(self) -> KnownProblem:
        """The setting that accepts it, and the other statements with its cause."""
        return KnownProblem("migration", AcceptedSubject.SQL, str(self.change or self.error))


class StatementsAudit(Audit, frozen=True, kw_only=True):
    """The SQL of the old version's tests, replayed on both schemas. Distinct statements differ in more than values."""

    sent: int = 0
    of_setup: Annotated[int, Meta(description="Those that migrate or clean the tests' database; not judged.")] = 0
    omitted: Annotated[dict[str, int], Meta(description="The others that were not replayed, by the reason.")] = field(
        default_factory=dict
    )
    judged: Annotated[int, Meta(description="The distinct statements that use a table, and work on the old one.")] = 0
    rejected: Annotated[int, Meta(description="The distinct statements that fail on the old schema.")] = 0
    rejections: Annotated[tuple[FailedStatement, ...], Meta(description="The first of those.")] = ()
    tables: int = 0
    tables_used: int = 0
    tables_written: int = 0
    without_rows: Annotated[int, Meta(description="The distinct updates and deletes that met no row.")] = 0
    migrated_rows: Annotated[dict[str, int], Meta(description="The rows in each table that the migration used.")] = (
        field(default_factory=dict)
    )
    tests: Annotated[int, Meta(description="0 without a JUnit report.")] = 0
    tests_passed: int = 0
    tests_failure: Annotated[str, Meta(description="How the test command failed, if it did.")] = ""
    is_replayed: Annotated[bool, Meta(description="Whether the statements ran on the new schema.")] = False
    is_migrated: Annotated[bool, Meta(description="Whether a migration sent SQL, or the schema changed.")] = False
    has_new_schema: Annotated[bool, Meta(description="Whether any table, column or constraint changed.")] = False
    unused_databases: Annotated[tuple[str, ...], Meta(description="Changed, but used by no statement.")] = ()
    unreadable: Annotated[dict[str, str], Meta(description="Why a service's statements were not judged.")] = field(
        default_factory=dict
    )
    failures: Annotated[tuple[FailedStatement, ...], Meta(description="They fail only on the new schema.")] = ()
    inconclusive: Annotated[tuple[FailedStatement, ...], Meta(description="They timed out on the new schema.")] = ()

    def findings(self) -> Sequence[RunFinding]:
        found = [
            SqlFinding.SQL_INCONCLUSIVE(doubt=statement.doubt, error=statement.error) for statement in self.inconclusive
        ]
        found += [SqlFinding.SQL_OMITTED(count=count, reason=reason) for reason, count in self.omitted.items()]
        if self.tests_failure and self._has_enough_tests():
            found.append(SqlFinding.SQL_PARTIAL(failure=self.tests_failure))
        if 0 < self.rejected <= self.judged:
            found.append(SqlFinding.SQL_NOT_JUDGED(count=self.rejected, example=self.rejections[0].error))
        if self.without_rows:
            found.append(SqlFinding.SQL_UNMET(count=self.without_rows))
        empty = [table for table, rows in self.migrated_rows.items() if not rows]
        if empty and not self.failures:
            found.append(SqlFinding.SQL_NO_ROWS(tables=", ".join(empty)))
        return found

    def missing_evidence(self) -> Iterator[RunFinding]:
        """Yield why the release is unproven even if no statement has failed, the most fundamental reason first."""
        yield from (SqlFinding.SQL_UNREADABLE(service=name, reason=why) for name, why in self.unreadable.items())
        if self.rejected > self.judged or not self.judged:
            example = self.rejections[0].error if self.rejections else "none uses a table"
            yield SqlFinding.SQL_REJECTED(count=self.judged, total=self.judged + self.rejected, example=example)
        if self.tests and not self._has_enough_tests():
            yield SqlFinding.SQL_TESTS_FAILED(failure=f"only {self.tests_passed} of {self.tests} tests passed")
        elif not self._has_enough_tests():
            yield SqlFinding.SQL_TESTS_UNCOUNTED(
                failure=self.tests_failure, count=self.tables_written, total=self.tables
            )
        if self.unused_databases:
            yield SqlFinding.SQL_ELSEWHERE(databases=", ".join(self.unused_databases))
        if not self.is_migrated:
            yield SqlFinding.SQL_NOT_MIGRATED()

    def _has_enough_tests(self) -> bool:
        """Without a report, only its writes tell a suite with one failing test from one that hardly began."""
        if self.tests:
            return 2 * self.tests_passed >= self.tests
        return not self.tests_failure or 2 * self.tables_written >= self.tables > 0
