"""Names the causes of a failed run so that those of two histories can be compared. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Hashable

from pytest_swarm.analysis.metrics import VIOLATIONS_KEY
from pytest_swarm.measure.result import Result
from pytest_swarm.verdict.problems import failing_problems


@dataclasses.dataclass(frozen=True)
class FailureCause:
    identity: Hashable
    label: str = dataclasses.field(compare=False)
    """Such as `policy-broken: web, parallelism`."""
    title: str = dataclasses.field(compare=False)


def failure_causes(result: Result) -> list[FailureCause]:
    """Return the causes of the problems that the run's budget does not allow, the worst first."""
    causes = []
    for cause, problem in failing_problems(result).items():
        subject = ", ".join(_words(cause.subject))
        causes.append(FailureCause(cause, f"{problem.code}: {subject}" if subject else problem.code, problem.title))
    return causes


def _words(subject: object) -> list[str]:
    if isinstance(subject, tuple):
        return [word for part in subject for word in _words(part)]
    if isinstance(subject, frozenset):
        return sorted(map(str, subject))
    return [str(subject)] if isinstance(subject, str | int) and subject else []


def tolerated_faults(result: Result) -> dict[str, str]:
    """Return an example of each fault of the orchestrator that has not failed the run, by a name that runs share."""
    found = {}
    is_broken = any(verdict.key == VIOLATIONS_KEY for verdict in result.broken)
    for policy in result.audits.policy.services if result.audits.policy and not is_broken else ():
        for violation in policy.violations:
            if not violation.lost:
                found[f"the update policy of {policy.service} was broken ({violation.rule})"] = violation.message
    for discrepancy in result.audits.recovery.tolerated if result.audits.recovery else ():
        found["a surplus task remained after the faults"] = discrepancy.message
    return found
