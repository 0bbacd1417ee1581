"""Starts the draft of a cause from the catalogues of losses and of version skew. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.audits.release.skew import CODES, SkewProblem
from pytest_swarm.analysis.audits.release.sweeps import SweepProblem
from pytest_swarm.analysis.causes.advice import VAGUE_CAUSES, Cause
from pytest_swarm.analysis.causes.known_errors import cause_of_error
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.analysis.log_errors import shows_missing_schema
from pytest_swarm.runtime.messages import Message
from pytest_swarm.verdict.drafts import Draft, ProblemCause, Rank
from pytest_swarm.verdict.wording import sentence


def draft_of_cause(cause: Cause) -> Draft:
    """The load, the tests and the sweeps have their own codes for a version skew, but it is one cause."""
    if cause.skew:
        return draft_of_skew(cause.skew, cause.code)
    rank = Rank.STEADY if cause is Cause.FAILS_ANYWAY else Rank.LOSSES
    advice = cause.advice if isinstance(cause.advice, str) else ""
    return Draft(ProblemCause(cause), rank, cause.code, Message("{cause.message}", cause=cause), advice)


def draft_of_skew(cause: SkewCause, code: str | None = None) -> Draft:
    title = Message("{cause.message}", cause=cause)
    return Draft(ProblemCause(cause), Rank.RELEASE, code or CODES[cause], title, sentence(cause.fix), age=cause.version)


def with_known_errors(drafts: list[Draft]) -> list[Draft]:
    """Prefer the cause that a quoted error identifies to an inferred one. One error may have many symptoms."""
    kept: list[Draft] = []
    for draft in drafts:
        inferred = draft.cause
        _restate_known_error(draft)
        homes = [other for other in kept if other.cause == draft.cause != inferred]
        if homes:
            homes[0].absorb(draft)
        else:
            kept.append(draft)
    return kept


def _restate_known_error(draft: Draft) -> None:
    lines = [logged.line for logged in draft.logged]
    known = next(filter(None, map(cause_of_error, lines)), None)
    # A missing column is a further fault, which the known fix would not repair.
    if known is None or any(map(shows_missing_schema, lines)):
        return
    if isinstance(draft.cause.kind, SkewCause) or draft.cause.kind in VAGUE_CAUSES:
        draft.restate(draft_of_skew(known))
    elif draft.rank is Rank.RELEASE:
        draft.fix = sentence(known.fix)


def draft_of_audited(problem: SkewProblem | SweepProblem) -> Draft:
    """Of an audit that was read from JSON, only the code of the cause is known."""
    kind = problem.message if isinstance(problem.message, SkewCause) else problem.cause
    title = Message("{problem.message}", problem=problem)
    fix = sentence(problem.fix) if problem.fix else ""
    return Draft(ProblemCause(kind), Rank.RELEASE, problem.cause, title, fix, age=problem.version)
