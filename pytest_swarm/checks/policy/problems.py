"""States in one line whether the update policy was kept, and shows the witness of each violation. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.policy import PolicyAudit, PolicyRule, PolicyViolation, ServicePolicy
from pytest_swarm.analysis.budget import ANY
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import STOP_FIRST_LIMIT
from pytest_swarm.analysis.causes.proof import Source
from pytest_swarm.analysis.metrics import VIOLATIONS_KEY
from pytest_swarm.analysis.moments import time_origin
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.runtime.messages import Dialect, Message, counted
from pytest_swarm.verdict.claims import Claim, Harm, ProblemCause, Rank
from pytest_swarm.verdict.explainer import ExplainedRun, Explainer, Remark, Section, Topic
from pytest_swarm.verdict.model import Step
from pytest_swarm.verdict.outcome import Measured
from pytest_swarm.verdict.wording import listed

_VIOLATIONS_SHOWN = 3
_AFTER_A_CHANGE = (
    "Docker's swarm mode forgets which slots it is replacing whenever the service changes. Wait until an update has "
    "completed before you change the service again, or make both changes in one update."
)
_AFTER_A_DRAIN = (
    "Docker's swarm mode does not notice that a drain has already given a slot the new version. Drain a node before "
    "an update, or after it."
)
_FIX_AFTER = {
    **dict.fromkeys((OperationKind.SCALE, OperationKind.UPDATE, OperationKind.ROLLBACK), _AFTER_A_CHANGE),
    OperationKind.CHANGE: _AFTER_A_CHANGE,
    OperationKind.DRAIN: _AFTER_A_DRAIN,
}
_MORE_REPLICAS = "Run more replicas than twice the parallelism. Or use swarmd, which keeps the policy."
_AFTER_A_NEW_LEADER = (
    "A new leader of Docker's swarm mode does not know which slots were being replaced, and no setting changes that. "
    f"{_MORE_REPLICAS}"
)
_AFTER_A_FAULT = f"Docker's swarm mode did not keep the policy after that fault. {_MORE_REPLICAS}"
_FOR_FAILURE_ACTION = (
    "Docker's swarm mode stops monitoring an update when the service changes, and its rollback restores only the "
    "specification before the last change, which may be the broken version. Do not change or scale the service until "
    "the monitor period has ended. To roll back, update to the old image."
)
_FOR_FAILURE_ACTION_AFTER_A_FAULT = (
    "Do not rely on the failure action of Docker's swarm mode after a fault: check the new tasks yourself. To roll "
    "back, update to the old image."
)
_FOR_A_LONG_STOP = (
    f"{STOP_FIRST_LIMIT}, whatever the stop_grace_period is. If the two must never run together, make the task exit "
    "within that time, or scale the service to 0 and wait for the exit before you update it."
)
_REPLACE_UNREADY = "Docker sends no requests to a task that it has counted as running too early: force an update."
_OF_SWARMD = "This is a bug in swarmd: please report it with this run's summary.json."


class PolicyExplainer(Explainer):
    topic = Topic.TASKS

    def applies_to(self, run: Measured) -> bool:
        return run.audits.policy is not None

    def harms(self, run: ExplainedRun) -> Iterator[Harm]:
        """A violation that has lost no request is a harm only if the budget limits it."""
        for service in _audit_of(run).services:
            if service.violations and _is_limited(run):
                yield Harm(_claim_of(service, run), steps={Step.ROLLOUT}, keys={VIOLATIONS_KEY})

    def claims(self, run: ExplainedRun, harms: Sequence[Harm]) -> Iterator[Claim]:
        """A violation explains the losses in its outage, unless the run is too doubtful for a diagnosis."""
        diagnosed = {entry.record.request_id for harm in harms if isinstance(harm.kind, Cause) for entry in harm.losses}
        for service in _audit_of(run).services:
            if requests := diagnosed.intersection(run.losses_of_policies.get(service.full_name, ())):
                yield _claim_of(service, run).about(requests=requests)

    def remarks(self, run: ExplainedRun, dialect: Dialect) -> Iterator[Remark]:
        yield Section.FACT(_line(_audit_of(run)))
        for service in _audit_of(run).services:
            yield Section.FACT.routine(_early_starts(service))
            if not _is_limited(run) and service.violations and not any(each.lost for each in service.violations):
                first = service.violations[0]
                others = service.violation_count - 1
                more = f", and {counted(others, 'more violation')}" if others else ""
                found = f"{_title(service, first, run)} ({_when(first, run)}){more}"
                yield Section.WARNING(f"{found}; the budget {VIOLATIONS_KEY}=0 fails on this")
            if service.untested:
                rules = listed(rule.value for rule in service.untested)
                untested = f"the update policy of {service.service} was not tested for {rules}"
                yield Section.NOTE(f"{untested}: not every step was observed")


def _audit_of(run: Measured) -> PolicyAudit:
    assert run.audits.policy is not None
    return run.audits.policy


def _is_limited(run: Measured) -> bool:
    return run.budget.limit_of(VIOLATIONS_KEY) < ANY


def _line(audit: PolicyAudit) -> str:
    """Return a line such as "policy kept; at least 2 of 3 replicas served"."""
    measured = audit.services[0]
    of_service = f" of {measured.service}" if len(audit.services) > 1 else ""
    wanted = f"{counted(measured.replicas, 'replica')}{of_service}"
    if measured.fewest_serving:
        served = f"at least {measured.fewest_serving} of {wanted} served"
        if any(count.tasks < measured.fewest_serving for count in measured.serving):
            served += " while the managers responded"
    else:
        served = f"at times, 0 of {wanted} served"
    return f"policy {audit.result}; {served}" if audit.result else served


def _early_starts(service: ServicePolicy) -> str:
    if not service.early_starts:
        return ""
    tasks = counted(service.early_starts, "new task")
    return f"{tasks} of {service.service} started beside a draining one, which swarm.early-start=off prevents"


def _claim_of(service: ServicePolicy, run: Measured) -> Claim:
    violations = sorted(service.violations, key=lambda violation: -violation.lost)
    first = violations[0]
    fix = _fix(first, run)
    if any(violation.rule is PolicyRule.HEALTH for violation in violations):
        fix += f" {_REPLACE_UNREADY}"
    proof = Source.VIOLATIONS("events", _witness(first, run)).with_fix(fix)
    cause = ProblemCause(Cause.POLICY_BROKEN, (service.service, first.rule))
    claim = Claim(cause, Rank.LOSSES, Cause.POLICY_BROKEN.code, _title(service, first, run), proof)
    return claim.citing("also", *_others(violations[1:], service.violation_count - 1, run))


def _others(violations: Sequence[PolicyViolation], count: int, run: Measured) -> Iterator[str]:
    for violation in violations[:_VIOLATIONS_SHOWN]:
        yield f"{violation.message} ({_when(violation, run)})"
    if count > _VIOLATIONS_SHOWN:
        yield counted(count - _VIOLATIONS_SHOWN, "more violation")


def _title(service: ServicePolicy, violation: PolicyViolation, run: Measured) -> Message:
    engine = "Docker" if _is_docker(run) else "swarmd"
    template = "{engine} broke the update policy of {service}: {violation}"
    return Message(template, engine=engine, service=service.service, violation=violation.message)


def _is_docker(run: Measured) -> bool:
    return run.service is not None and run.service.engine == "docker"


def _origin(run: Measured) -> float:
    return time_origin(run.operations, run.ledger.began)


def _when(violation: PolicyViolation, run: Measured) -> str:
    after = f", after {violation.disturbance}" if violation.disturbance else ""
    return f"at {violation.time - _origin(run):.1f} s{after}"


def _disturbance(violation: PolicyViolation, run: Measured) -> Operation | None:
    """Return the operation that the violation refers to by its label."""
    begun = [each for each in run.operations if each.label == violation.disturbance and each.started <= violation.time]
    return max(begun, key=lambda operation: operation.started, default=None)


def _witness(violation: PolicyViolation, run: Measured) -> str:
    """Return the events and the disturbance in the order of time. They are one text, so that none is cut off."""
    events = [(event.time, event.text) for event in violation.events]
    if disturbance := _disturbance(violation, run):
        events.append((disturbance.started, disturbance.label))
    began = _origin(run)
    return "; ".join(f"{text} at {time - began:.1f} s" for time, text in sorted(events))


def _fix(violation: PolicyViolation, run: Measured) -> str:
    """Return the advice for the broken rule, or else for the disturbance that led to it."""
    if not _is_docker(run):
        return _OF_SWARMD
    disturbance = _disturbance(violation, run)
    leaders = {span.node for span in run.lanes.leaders if span.node and span.started <= violation.time}
    after_fault = _AFTER_A_NEW_LEADER if len(leaders) > 1 else _AFTER_A_FAULT
    of_disturbance = _FIX_AFTER.get(disturbance.kind, after_fault) if disturbance else ""
    if violation.rule is PolicyRule.FAILURE_ACTION:
        is_after_fault = disturbance is not None and disturbance.kind not in _FIX_AFTER
        return _FOR_FAILURE_ACTION_AFTER_A_FAULT if is_after_fault else _FOR_FAILURE_ACTION
    if violation.rule is PolicyRule.ORDER and not violation.stops_task:
        return f"{_FOR_A_LONG_STOP} {of_disturbance}".rstrip()
    return of_disturbance or str(Cause.POLICY_BROKEN.advice)
