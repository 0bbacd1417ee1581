"""Makes a violation the cause of the requests that were lost in the outage that it began. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import structs

from pytest_swarm.analysis.audits.policy import PolicyRule, PolicyViolation, ServicePolicy
from pytest_swarm.analysis.causes.advice import START_CAUSES, STOP_CAUSES, VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.causes.traffic import sent_at
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS
from pytest_swarm.checks.policy.serving import outages_in
from pytest_swarm.checks.policy.tasks import BLIND_SECONDS

_STOPPING_RULES = (PolicyRule.PARALLELISM, PolicyRule.ORDER, PolicyRule.FAILURE_ACTION, PolicyRule.DELAY)
_LOST_ANYWAY = VERSION_SKEW_CAUSES | STOP_CAUSES | START_CAUSES | {Cause.FAILS_ANYWAY, Cause.POLICY_BROKEN}
"""The causes that would have lost their requests in a correct update too."""


def blame_violations(policy: ServicePolicy, causes: Sequence[LossCause]) -> tuple[ServicePolicy, tuple[LossCause, ...]]:
    """Return the policy with the losses of each violation, and the causes with those losses in a cause of their own."""
    violations = list(policy.violations)
    losses: list[Entry] = []
    for since, until in outages_in(policy.serving):
        beginning = [number for number, violation in enumerate(violations) if _begins(violation, since)]
        if not beginning:
            continue
        lost = [
            entry
            for cause in causes
            if cause.cause not in _LOST_ANYWAY
            for entry in cause.losses
            if since - NEAR_SECONDS <= sent_at(entry) <= until + NEAR_SECONDS
        ]
        violations[beginning[0]] = structs.replace(violations[beginning[0]], lost=len(lost))
        causes = list(_without(causes, lost))
        losses += lost
    policy = structs.replace(policy, violations=tuple(violations))
    if not losses:
        return policy, tuple(causes)
    broken = LossCause(Cause.POLICY_BROKEN, 0, (), str(Cause.POLICY_BROKEN.advice), full_name=policy.full_name)
    return policy, (broken.with_losses(losses), *causes)


def _begins(violation: PolicyViolation, outage: float) -> bool:
    """Whether the violation stopped the last serving task."""
    return violation.rule in _STOPPING_RULES and abs(violation.time - outage) <= BLIND_SECONDS


def _without(causes: Sequence[LossCause], lost: Sequence[Entry]) -> Iterator[LossCause]:
    removed = {entry.record.request_id for entry in lost}
    for cause in causes:
        rest = [entry for entry in cause.losses if entry.record.request_id not in removed]
        if len(rest) == len(cause.losses):
            yield cause
        elif rest:
            yield cause.with_losses(rest)
