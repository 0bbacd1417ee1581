"""Decides from the checks' problems and gaps whether a release can be rolled out and rolled back. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from pytest_swarm.analysis.findings import Severity
from pytest_swarm.verdict.explainer import ExplainedRun, Support
from pytest_swarm.verdict.model import Problem, Safety, Step
from pytest_swarm.verdict.outcome import Status

_RESERVATIONS = {
    Support.UNPROVEN: Safety.UNPROVEN,
    Support.SUSPECT: Safety.SUSPECT,
    Support.INCOMPLETE: Safety.PARTLY_TESTED,
    Support.ACCEPTED: Safety.ACCEPTED,
}
"""The first one that a tested step has is its result."""


def safety_of(run: ExplainedRun, problems: Sequence[Problem]) -> dict[Step, Safety]:
    """Return the result of each step; nothing unless the run is a release."""
    if not any(explainer.is_of_release for explainer in run.explainers):
        return {}
    if run.status in (Status.INVALID, Status.UNPROVEN):
        return dict.fromkeys(Step, Safety.UNPROVEN)
    gaps = [gap for explainer in run.explainers for gap in explainer.gaps(run, problems)]
    # The status of a failed run does not show its doubts.
    if any(finding.severity in (Severity.INVALID, Severity.UNPROVEN) for finding in run.findings):
        gaps += [(step, Support.UNPROVEN) for step in Step]
    safety = {}
    for step in Step:
        known = {support for own_step, support in gaps if own_step is step}
        safety[step] = _safety(known, [problem for problem in problems if step in problem.affects])
    return safety


def _safety(known: Collection[Support], problems: Sequence[Problem]) -> Safety:
    if not all(problem.is_allowed for problem in problems):
        return Safety.UNSAFE
    if Support.ACCEPTED_AS_FAILING in known:
        return Safety.ACCEPTED
    if Support.TESTED not in known or Support.UNTESTED in known:
        if Support.SUSPECT in known:
            return Safety.SUSPECT
        return Safety.WITHIN_BUDGET if problems else Safety.NOT_TESTED
    for support, safety in _RESERVATIONS.items():
        if support in known:
            return safety
    if problems:
        return Safety.WITHIN_BUDGET
    return Safety.DOWNTIME_ACCEPTED if Support.DOWNTIME_ACCEPTED in known else Safety.SAFE
