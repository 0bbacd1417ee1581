"""Turns the steps of a plan into the calls of the public API that take them on a real cluster. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.plans.calls import Attribute, MethodCall, Variable, source_code
from pytest_swarm.plans.cluster_kinds import FAULTS
from pytest_swarm.plans.plan import Moment, PlannedStep, StepKind, StepTarget, UpdatePlan, VersionKind

SWARM = Variable("swarm")
SERVICE = Variable("service")
RESTARTED = Variable("restarted")

_LEADER = Attribute(SWARM, "leader")
_DROPPED_PERCENT = 20
_RESTART_SECONDS = 1
"""A node restarts a killed daemon by itself, and the fault's limit only begins the wait for that."""
_UNCHANGED_REPLICAS = UpdatePlan.replicas or 0


@dataclasses.dataclass(frozen=True, kw_only=True)
class PlanSubject:
    """The cluster and the service that a plan is to disturb."""

    managers: tuple[str, ...]
    workers: tuple[str, ...]
    is_swarmd: bool
    replicas: int | None
    """None if the service is global, or has a port, a volume or a limit that a scaling could conflict with."""
    moments: frozenset[Moment]
    """The moments that its update passes through."""
    versions: Mapping[VersionKind, Mapping[str, object]] = dataclasses.field(default_factory=dict)
    """The keywords of an update to each kind of version. Only the sample service has any."""
    is_protected: bool = False
    """Whether no step may kill one of its tasks."""
    restarted: str = ""
    """The full name of the service whose task a restart kills."""
    seeks_harm: bool = False
    """Whether the search accepts that Docker fails an update for a drain."""


class TimedCall(NamedTuple):
    pause: float
    """The seconds to wait before the call."""
    call: MethodCall


@dataclasses.dataclass(frozen=True)
class PlanScript:
    """The arguments `when` and `during` of an update."""

    moment: Moment
    calls: tuple[TimedCall, ...]
    may_fail: bool
    left_out: tuple[StepKind, ...]
    """The steps that the service does not allow."""
    restarted: str = ""

    def names(self, service: str) -> dict[Variable, str]:
        """Return the code of each variable of the calls."""
        return {SWARM: "swarm", SERVICE: service, RESTARTED: f'swarm.service("{self.restarted}")'}

    def as_code(self, service: str) -> str:
        """Return the code of the argument `during`, in which the expression `service` is the service."""
        items = []
        for pause, call in self.calls:
            if pause:
                items.append(f'"{pause:g}s"')
            items.append(f"lambda: {source_code(call, self.names(service))}")
        if self.may_fail:
            items.append("may_fail=True")
        if len(items) <= 1:
            return f"Steps({''.join(items)})"
        return "".join(["Steps(\n", *(f"    {item},\n" for item in items), ")"])


def script_of(plan: UpdatePlan, subject: PlanSubject, *, may_fail: bool = False) -> PlanScript:
    """Return the calls of a plan's steps. `may_fail` says that the update may fail even without a disturbance."""
    timeline: list[tuple[float, MethodCall]] = []
    left_out = []
    time = 0.0
    for number, step in enumerate(plan.steps, start=1):
        time += step.after
        calls = list(_calls(step, number, subject))
        timeline += [(time, call) for call in calls]
        if calls:
            may_fail = may_fail or _can_fail_update(step, subject)
        else:
            left_out.append(step.kind)
        if step.kind is StepKind.DRAIN:
            timeline.append((time + step.seconds, MethodCall(SWARM, "activate_all")))
    timeline.sort(key=lambda entry: entry[0])
    previous = [0.0, *(time for time, _ in timeline)]
    timed = (TimedCall(round(time - before, 3), call) for (time, call), before in zip(timeline, previous, strict=False))
    return PlanScript(_moment(plan.moment, subject), tuple(timed), may_fail, tuple(left_out), subject.restarted)


def _moment(wanted: Moment, subject: PlanSubject) -> Moment:
    if wanted == "submitted" or wanted in subject.moments:
        return wanted
    return "starting" if "starting" in subject.moments else "submitted"


def _can_fail_update(step: PlannedStep, subject: PlanSubject) -> bool:
    """Docker counts a task that its node has failed against the update, and `swarmd` does not."""
    if step.kind is StepKind.UPDATE:
        return not step.version.works
    if step.kind is StepKind.DRAIN:
        return subject.seeks_harm and not subject.is_swarmd
    return step.kind in (StepKind.KILL_TASK, StepKind.RESTART) or (step.kind in FAULTS and not subject.is_swarmd)


def _calls(step: PlannedStep, number: int, subject: PlanSubject) -> Iterator[MethodCall]:
    node = _node(step.target, subject)
    limit = {"limit": step.seconds}
    match step.kind:
        case StepKind.LABEL:
            yield _change("update", labels={"step": str(number)})
        case StepKind.SCALE if subject.replicas is not None:
            yield _change("scale", _scaled(subject.replicas, step))
        case StepKind.FORCE:
            yield _change("update", force=True)
        case StepKind.POLICY:
            yield _change("update", **dataclasses.asdict(step.policy))
        case StepKind.UPDATE if step.version in subject.versions:
            yield _change("update", force=True, **subject.versions[step.version])
        case StepKind.ROLLBACK:
            yield _change("rollback")
        case StepKind.DRAIN:
            yield MethodCall(SWARM, "drain", (node,), {"wait": False})
        case StepKind.DEMOTE_LEADER:
            yield MethodCall(SWARM, "demote", (_LEADER,), limit)
        case StepKind.KILL | StepKind.ISOLATE:
            yield MethodCall(SWARM, step.kind.value, (node,), limit)
        case StepKind.KILL_SWARMD if subject.is_swarmd:
            yield MethodCall(SWARM, "kill_swarmd", (node,), {"limit": _RESTART_SECONDS})
        case StepKind.KILL_SWARMD | StepKind.KILL_ENGINE:
            yield MethodCall(SWARM, "kill_engine", (node,), {"limit": _RESTART_SECONDS})
        case StepKind.KILL_TASK if not subject.is_protected:
            yield MethodCall(SWARM, "kill_task", (_task(step.target),), {"wait": False})
        case StepKind.RESTART if subject.restarted:
            yield MethodCall(SWARM, "kill_task", (_task(step.target, RESTARTED),), {"wait": False})
        case StepKind.LOSE_QUORUM:
            half = subject.managers[: (len(subject.managers) + 1) // 2]
            yield from (MethodCall(SWARM, "isolate", (manager,), limit) for manager in half)
        case StepKind.DROP:
            yield MethodCall(SWARM, "drop", (_DROPPED_PERCENT, node), limit)


def _change(method: str, *arguments: object, **keywords: object) -> MethodCall:
    return MethodCall(SERVICE, method, arguments, {**keywords, "wait": False})


def _scaled(replicas: int, step: PlannedStep) -> int:
    """A step's number is relative to that of the plainest plan, so that it fits a service of any size."""
    wanted = max(replicas + step.replicas - _UNCHANGED_REPLICAS, 1)
    return replicas + 1 if wanted == replicas else wanted


def _node(target: StepTarget, subject: PlanSubject) -> object:
    if target is StepTarget.LEADER:
        return _LEADER
    if target is StepTarget.FOLLOWER and len(subject.managers) > 1:
        return Attribute(SWARM, "follower")
    if target in (StepTarget.FOLLOWER, StepTarget.WORKER):
        return (*subject.managers, *subject.workers)[-1]
    return MethodCall(SWARM, "node_of", (_task(target),))


def _task(target: StepTarget, service: Variable = SERVICE) -> MethodCall:
    return MethodCall(service, "oldest_task" if target is StepTarget.OLDEST_TASK else "newest_task")
