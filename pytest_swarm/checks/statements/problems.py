"""The problems and the scope of a migration that was judged by the SQL of the old tests. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.release.statements import KEY, ON_ROWS, FailedStatement, StatementsAudit
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.causes.traits import Trait
from pytest_swarm.checks.release.schedules.side_by_side.explainers.accepted import has_accepted
from pytest_swarm.checks.release.schedules.side_by_side.explainers.scope import summary_without_update
from pytest_swarm.runtime.messages import Dialect, counted
from pytest_swarm.verdict.claims import Harm, LoggedLine, ProblemKind, Rank
from pytest_swarm.verdict.counts import BudgetCount, measured
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.sections import ListItem, ReportSection, list_section
from pytest_swarm.verdict.stack_problems import MIGRATION_FIX

ONLY_SQL = "this covers only the old code on the new schema: not the new code, its data, or requests"
_FIX = "Keep what the statement needs in this release, and change it in the next."
_FIXTURES = "only inserts fail: if a fixture sends them and the application does not, correct the fixture first"
_OF_A_MIGRATION = "migration", Trait.BLAMES_THE_MIGRATION
_QUOTED = 3
_SHORT = 80
_ITEM = r"""[\w."`?:]++(?: AS [\w"`]++| ?= ?[\w?:]++)?"""
_LIST = re.compile(rf"""(?<![\w."`?:]){_ITEM}(?:, ?{_ITEM}){{2,}}""", re.IGNORECASE)


class SqlProblem(ProblemKind):
    STATEMENTS_FAIL = Rank.RELEASE, "The migration breaks the old version's SQL: {subject}", _FIX, *_OF_A_MIGRATION
    FAILS_ON_ROWS = (
        Rank.RELEASE,
        "The migration fails on the rows that the old tests wrote",
        MIGRATION_FIX,
        *_OF_A_MIGRATION,
    )


class StatementsExplainer(Explainer):
    topic = Topic.VERSIONS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.statements is not None

    def counts(self, run: ExplainedRun) -> Iterator[BudgetCount]:
        if _audit_of(run).is_replayed:
            yield from measured(KEY)

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        groups: dict[object, list[FailedStatement]] = {}
        for failure in _audit_of(run).failures:
            groups.setdefault(failure.change or failure.error, []).append(failure)
        for failures in sorted(groups.values(), key=len, reverse=True):
            failures.sort(key=lambda failure: len(failure.statement))
            first = failures[0]
            statements = list(dict.fromkeys(failure.statement for failure in failures))
            kind = SqlProblem.FAILS_ON_ROWS if first.statement == ON_ROWS else SqlProblem.STATEMENTS_FAIL
            logged = LoggedLine(first.error, origin=first.service)
            harm = kind(first.change or first.error, Source.STATES("log", str(logged)), steps=Step)
            harm.count(KEY, names={(failure.service, failure.statement) for failure in failures})
            harm.age = "old"
            harm.known_changes = [first.change] if first.change else []
            harm.accept = [first.entry.key]
            harm.logged.append(logged)
            if kind is SqlProblem.FAILS_ON_ROWS:
                yield harm
                continue
            harm.add("fails", f"{counted(len(statements), 'statement')} of the old tests, on the new schema only")
            column = first.change.column if first.change else ""
            abridged = [_abridged(statement, f"{column} {first.error}") for statement in statements[:_QUOTED]]
            harm.add("sql", *dict.fromkeys(abridged))
            are_inserts = all(statement.upper().startswith("INSERT") for statement in statements)
            if are_inserts and first.change and first.change.kind == "column-dropped":
                harm.add("note", _FIXTURES)
            yield harm

    def summary(self, run: ExplainedRun, titles: Sequence[str], dialect: Dialect) -> str:
        if_passed = "the old tests' SQL works on the new schema"
        if _audit_of(run).without_rows:
            if_passed = f"no replayed statement fails; not tested: {_without_rows(_audit_of(run))}"
        return summary_without_update(run, titles, dialect, if_passed)

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        restart = run.audits.services.restart if run.audits.services else None
        is_tested = {Step.ROLLOUT: _audit_of(run).is_replayed, Step.ROLLBACK: restart and not restart.untested}
        for step in Step:
            yield step, Support.TESTED if is_tested[step] else Support.UNTESTED
            if not has_accepted(step, run.audits):  # an accepted failure says more than the limits of the method
                yield step, Support.INCOMPLETE

    def sections(self, run: ExplainedRun) -> Iterator[ReportSection]:
        audit = _audit_of(run)
        yield from list_section("Statements that fail only on the new schema", map(_item, audit.failures))
        yield from list_section(
            "Failing statements that do not count", map(_item, audit.inconclusive + audit.rejections)
        )
        setup = f"of which {audit.of_setup} only migrated or cleaned their database"
        yield ReportSection(sentences=[f"The old tests sent {counted(audit.sent, 'statement')}, {setup}."])

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.COVERAGE(replayed(_audit_of(run)))
        yield Section.NOTE(ONLY_SQL)


def _audit_of(run: Measured) -> StatementsAudit:
    assert run.audits.statements is not None
    return run.audits.statements


def _item(failure: FailedStatement) -> ListItem:
    doubt = f" ({failure.doubt})" if failure.doubt else ""
    return ListItem(f"{failure.service}: {failure.error}{doubt}", failure.statement)


def replayed(audit: StatementsAudit) -> str:
    if not audit.is_replayed:
        return f"The old tests sent {counted(audit.sent, 'SQL statement')}; none ran on the new schema."
    tables = f"{audit.tables_used} of {counted(audit.tables, 'table')}"
    same = "" if audit.has_new_schema else "; no column or constraint changed"
    skipped = audit.of_setup + sum(audit.omitted.values())
    rest = f" Left out {skipped} of {counted(audit.sent, 'statement')}, {audit.of_setup} as setup." if skipped else ""
    if audit.without_rows:
        rest += f" Not tested: {_without_rows(audit)}."
    return f"Replayed the old tests' SQL: {counted(audit.judged, 'distinct statement')} on {tables}{same}.{rest}"


def _without_rows(audit: StatementsAudit) -> str:
    """Describe the writes that matched no row, and so no constraint or trigger. A replay may generate other ids."""
    return f"{audit.without_rows} of {counted(audit.judged, 'distinct statement')}, which met no row"


def _abridged(statement: str, error: str) -> str:
    """Shorten the column lists of a long statement, as from an ORM, to the columns that the error names."""
    named = set(re.findall(r"\w+", error))

    def shorten(found: re.Match[str]) -> str:
        items = re.split(", ?", found[0])
        kept = (item if re.split("[ =]", item)[0].rpartition(".")[2].strip('"`') in named else "..." for item in items)
        return re.sub(r"\.\.\.(?:, \.\.\.)+", "...", ", ".join(kept))

    return statement if len(statement) <= _SHORT else _LIST.sub(shorten, statement)
