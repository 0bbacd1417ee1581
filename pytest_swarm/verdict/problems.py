"""Turns everything that a run found into problems: one for each root cause, worst first. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.budget import LOCK_KEY, unit_of
from pytest_swarm.analysis.findings import Code, Severity
from pytest_swarm.audits.replay import MAX_ASSETS
from pytest_swarm.database.audit import SchemaChange, changes_named_in
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.verdict import deploy
from pytest_swarm.verdict.clients import cut_lines
from pytest_swarm.verdict.drafts import Draft, Logged, Rank, merge
from pytest_swarm.verdict.loss_problems import describe_losses, loss_drafts
from pytest_swarm.verdict.migration_problems import explain_by_rows, with_lock
from pytest_swarm.verdict.model import Evidence, Problem, Step
from pytest_swarm.verdict.outcome import Measured, Status
from pytest_swarm.verdict.schema_problems import explain_by_schema
from pytest_swarm.verdict.shutdown_problems import credit_new_version, shutdown_drafts
from pytest_swarm.verdict.skew_problems import skew_drafts
from pytest_swarm.verdict.stack_problems import crash_drafts, restart_drafts, with_failed_step, write_drafts
from pytest_swarm.verdict.statement_problems import statement_drafts
from pytest_swarm.verdict.wording import Versions, capitalized, listed
from swarm_loadgen.ids import without_ids
from swarm_loadgen.record import LOST_CLASSES

OVER_BUDGET = "over-budget"
_OF_LOSSES = {"ratio", "seconds_with_loss", *(each.replace("-", "_") for each in LOST_CLASSES)}
"""The budget keys that count lost requests in another way than `lost`."""
_ORDER = {
    "fails": 0,
    "waits": 0,
    "lost": 1,
    "rows": 1,
    "version": 2,
    "when": 2,
    "down": 3,
    "step": 4,
    "service": 5,
    "sql": 5,
    "log": 6,
    "test": 7,
    "requests": 7,
}
"""Other labels follow these. The requests before a failure stay with their test."""
_ACCEPTABLE = {"routes_failed", "tests_failed", "errors_logged", "assets_missing", "statements_failed"}
"""The budget keys of the symptoms that the settings can accept."""
_SAME_ENDING = 30
"""A driver puts its own prefix before the database's message."""


def problems_of(run: Measured, dialect: Dialect = KEYWORDS) -> list[Problem]:
    versions = Versions.of(run)
    return [_finish(each, run, versions, dialect) for each in _drafts(run, versions, dialect)]


def titles_beyond_losses(run: Measured) -> list[str]:
    """Return a clause for each problem that the number of lost requests does not show."""
    if not (run.audits.present() or run.change.failure):
        return []
    drafts = _drafts(run, Versions.of(run), KEYWORDS)
    shown = (each for each in drafts if each.keys or (run.change.failure and each.rank in (Rank.RELEASE, Rank.STEP)))
    return [each.title[:1].lower() + each.title[1:] for each in shown if each.rank is not Rank.LIMIT]


def unexplained_changes(run: Measured) -> list[SchemaChange]:
    """Return the risky schema changes that no problem states."""
    changes = _changes(run)
    drafts = _symptoms(run, Versions.of(run)) if changes else []
    stated = {one for each in drafts for one in explain_by_schema(each, changes, has_migration=True)}
    return [each for each in changes if each not in stated]


def _changes(run: Measured) -> Sequence[SchemaChange]:
    return run.audits.schema.changes if run.audits.schema else ()


def _symptoms(run: Measured, versions: Versions) -> list[Draft]:
    """A draft keeps the title of its first symptom, so the sources that know most about the cause come first."""
    losses = loss_drafts(run, versions)
    drafts = [*skew_drafts(run.audits, versions), *losses, *crash_drafts(run, versions), *restart_drafts(run)]
    drafts = [*statement_drafts(run.audits.statements), *drafts]
    return with_failed_step(run, merge([*drafts, *write_drafts(run)], _changes(run)))


def _drafts(run: Measured, versions: Versions, dialect: Dialect) -> list[Draft]:
    drafts = with_lock(run, _symptoms(run, versions))
    credit_new_version(run, drafts)
    drafts = [*drafts, *shutdown_drafts(run)]
    has_migration = bool(run.audits.release and run.audits.release.migrations)
    for draft in drafts:
        explain_by_schema(draft, _changes(run), has_migration=has_migration)
        explain_by_rows(draft, run)
        if draft.losses and not any(each.label == "fails" for each in draft.evidence):
            describe_losses(draft, run)
    drafts = [*drafts, *_doubts(run, dialect), *_limits(run, drafts, dialect)]
    if deploy.is_watched(run):
        drafts = deploy.with_deploy_details(run, drafts)
    return sorted(drafts, key=lambda each: (each.rank, -len(each.losses) if each.rank is Rank.LOSSES else 0))


def _doubts(run: Measured, dialect: Dialect) -> Iterator[Draft]:
    """A change that failed is a result, whatever else is in doubt."""
    is_in_doubt = run.status in (Status.INVALID, Status.UNPROVEN) and not run.change.was_interrupted
    for each in run.findings if is_in_doubt else ():
        if each.severity in (Severity.INVALID, Severity.UNPROVEN):
            text = each.message.render(dialect)
            yield Draft(Rank.DOUBT, each.code, text if each.message.template.startswith("{") else capitalized(text))


def _limits(run: Measured, drafts: Sequence[Draft], dialect: Dialect) -> Iterator[Draft]:
    """A limit of zero that a problem breaks says nothing new, and the problem of a lock states its own limit."""
    stated = {key for each in drafts for key in each.keys} | ({"lost"} if run.ledger.lost else set())
    broken = [each for each in run.broken if each.key not in stated or (each.allowed and each.key != LOCK_KEY)]
    if not broken:
        return
    keys = {each.key for each in broken}
    draft = Draft(Rank.LIMIT, OVER_BUDGET, f"The run exceeds its budget for {listed(each.key for each in broken)}")
    # Other problems name the step of the failures that they count.
    draft.steps = {Step.ROLLOUT} if keys - stated - _OF_LOSSES else set()
    draft.add("limit", *map(str, broken))
    # Without a limit, these are only warnings.
    if any(each.startswith(("websocket", "stream")) for each in keys):
        draft.add("seen", *cut_lines(run.ledger))
    if any(verdict.key.endswith("_dropped") and verdict.seen for verdict in broken):
        draft.fix = "On the stop signal, close each WebSocket with code 1001 and end each stream, and then exit."
    if "changed" in keys:
        draft.add("seen", *run.ledger.change_lines())
    if any(unit_of(each) == "seconds" for each in keys):
        stalls = (each for each in run.findings if each.kind is Code.STALLED_DURING_MIGRATION)
        draft.add("seen", *(each.message.render(dialect) for each in stalls))
    yield draft


def _finish(draft: Draft, run: Measured, versions: Versions, dialect: Dialect) -> Problem:
    own = [Evidence(each.label, versions.shorten(each.text)) for each in draft.evidence]
    logs = [
        Evidence("log", f"{each.source}: {each.line}".removeprefix(": "))
        for each in _distinct(draft.logged, _changes(run))
    ]
    evidence = sorted(dict.fromkeys([*own, *logs]), key=lambda each: _ORDER.get(each.label, len(_ORDER)))
    accept, fix = _accept_lines(draft, run) if dialect.is_command else (), draft.fix
    if "assets_missing" in draft.keys:
        how = "accept this" if accept else f"allow this with the loss budget lost=0,assets_missing={MAX_ASSETS}"
        fix += f" If a CDN keeps them, {how}."
    return Problem(
        code=draft.code,
        title=draft.title,
        lost=len(draft.losses),
        evidence=tuple(evidence),
        fix=fix,
        accept=accept,
        config=textwrap.dedent(draft.config).rstrip(),
        affects=tuple(each for each in Step if each in draft.steps),
        is_allowed=_is_allowed(draft, run),
    )


def _accept_lines(draft: Draft, run: Measured) -> tuple[str, ...]:
    """Offer no line that would leave the problem failing, by a crash or by the losses of a measured update."""
    has_crash = draft.keys - _ACCEPTABLE and draft.code != "restart"
    if draft.has_failed_step or has_crash or (draft.losses and run.measures_update):
        return ()
    return tuple(f'{key} = ""' for key in dict.fromkeys(draft.accept))


def _distinct(logged: Sequence[Logged], changes: Sequence[SchemaChange]) -> Iterator[Logged]:
    """The application, its driver and the database all log one error. The application's line comes first."""
    seen: set[object] = set()
    for each in sorted(logged, key=lambda each: not each.source.startswith(("old ", "new "))):
        traces = {without_ids(each.line)[-_SAME_ENDING:], *changes_named_in(changes, each.line)}
        if not traces & seen:
            yield each
        seen |= traces


def _is_allowed(draft: Draft, run: Measured) -> bool:
    if run.status is Status.PASSED:
        return bool(run.verdicts)
    is_judged = bool(run.verdicts and draft.keys) and not (draft.losses or draft.has_failed_step)
    return is_judged and not draft.keys & {each.key for each in run.broken}
