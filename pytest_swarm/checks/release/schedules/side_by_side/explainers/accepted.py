"""Suggests the settings that would accept a problem, and reports the problems that are accepted. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.metrics import ASSETS_KEY, ERRORS_KEY, ROUTES_KEY, TESTS_KEY
from pytest_swarm.checks.release.schedules.side_by_side.explainers.problems import step_of
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.claims import Draft
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, StepSupport, Support, Topic
from pytest_swarm.verdict.model import Problem, Step
from pytest_swarm.verdict.wording import listed

_ACCEPTABLE = {ROUTES_KEY, TESTS_KEY, ERRORS_KEY, ASSETS_KEY, "statements_failed"}
"""The budget keys of the symptoms that the settings can accept."""


class AcceptanceExplainer(Explainer):
    topic = Topic.CHANGE

    def complete(self, run: ExplainedRun, drafts: Sequence[Draft], dialect: Dialect) -> None:
        for draft in drafts:
            if dialect.is_command and _can_be_accepted(draft, run):
                draft.accept_lines = tuple(f'{key} = ""' for key in dict.fromkeys(draft.accept))
            if ASSETS_KEY in draft.keys:
                draft.when_to_accept.append("If a CDN keeps them, accept this.")

    def gaps(self, run: ExplainedRun, problems: Sequence[Problem]) -> Iterator[StepSupport]:
        yield from ((step, Support.ACCEPTED) for step in Step if has_accepted(step, run.audits))
        if run.audits.acceptance and run.audits.acceptance.covers_restart:
            yield Step.ROLLBACK, Support.ACCEPTED_AS_FAILING

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        if (audit := run.audits.acceptance) is None:
            return
        for accepted in audit.accepted:
            others = listed(name for name in accepted.covers if name != accepted.entry.name)
            covers = f" (covers {others})" if others else ""
            yield Section.ACCEPTANCE(f"accepted: {accepted.entry}: {accepted.entry.reason}{covers}")
        if unused := ", ".join(map(str, audit.unused)):
            yield Section.ACCEPTANCE(f"note: accepted in the settings, but not found in this run: {unused}")


def _can_be_accepted(draft: Draft, run: ExplainedRun) -> bool:
    """Whether accepting the problem would be enough. It is not after a crash, or losses in a measured update."""
    has_crash = draft.keys - _ACCEPTABLE and draft.code != "restart"
    return not (draft.has_failed_step or has_crash or (draft.losses and run.measures_update))


def has_accepted(step: Step, audits: Audits) -> bool:
    return any(
        step in map(step_of, entry.combinations) or (step is Step.ROLLBACK and entry.outlasts_rollback)
        for entry in (audits.acceptance.accepted if audits.acceptance else ())
    )
