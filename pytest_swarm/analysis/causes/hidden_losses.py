"""Finds where `swarmd` kept requests that Docker's swarm mode would lose, and the fix. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice_context import AdviceContext
from pytest_swarm.analysis.causes.fixes import Advice, Fix
from pytest_swarm.analysis.causes.long_requests import seconds_at_task
from pytest_swarm.analysis.causes.service_facts import ServiceFacts, TaskFacts
from pytest_swarm.analysis.causes.start_advice import for_missing_healthcheck
from pytest_swarm.analysis.causes.stops import Stop
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.metrics import HIDDEN_KEY
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.analysis.responses.changes import endpoint_of
from pytest_swarm.analysis.sample import is_sample
from pytest_swarm.analysis.task_lifetimes import SIGNAL_SECONDS, TaskLifetime, Transition, lifetimes_of

UPDATE_CONFIG = "update_config"
ROLLBACK_CONFIG = "rollback_config"


@dataclasses.dataclass(frozen=True)
class NewTask:
    """A task that was created during the load. Only one from an update or a rollback has a policy."""

    task: str
    replicas: int
    """How many tasks the service was to have."""
    section: str = ""
    """The policy's key below `deploy`."""
    order: str = ""
    parallelism: int = 1

    @property
    def stops_all_replicas(self) -> bool:
        """Whether its policy stops several replicas, and leaves none. A parallelism of 0 means all."""
        return self.order == "stop-first" and self.replicas > 1 and not 0 < self.parallelism < self.replicas


@dataclasses.dataclass(frozen=True)
class Safeguards:
    """What `swarmd` did for one service, and Docker's swarm mode would not."""

    awaited_listening: bool = False
    """Whether a new task had no healthcheck. Docker races its start against the traffic, however quick it is here."""
    overruled: Mapping[str, int] = dataclasses.field(default_factory=dict)
    """The sections whose policy stops all replicas at once, with the number of those."""
    drained_replicas: int = 0
    """How many replicas a drained node ran, if it ran all, and one of them served until a replacement did."""
    long_request: Entry | None = None
    """The longest request that a drain waits for, and a stop on Docker would cut."""

    def __bool__(self) -> bool:
        return bool(self.awaited_listening or self.overruled or self.drained_replicas or self.long_request)


@dataclasses.dataclass(frozen=True)
class HiddenLoss:
    """`text` says what both orchestrators do, and how to fix the service."""

    service: str
    text: str
    fixes: tuple[Fix, ...] = ()
    downtime: tuple[str, float] | None = None
    """A service that has no fix, and the seconds for which Docker may wait for its stop."""
    is_of_sample: bool = False

    @property
    def seen(self) -> str:
        """The first sentence."""
        return self.text.partition(". ")[0]

    @property
    def advice(self) -> str:
        return self.text.partition(". ")[2]


def counted_losses(losses: Sequence[HiddenLoss], budget: Budget) -> list[HiddenLoss]:
    """Return those that the budget judges. Unless it names their key, it leaves out the plugin's sample."""
    if HIDDEN_KEY in budget.limits:
        return list(losses)
    return [loss for loss in losses if budget.limits_losses and not loss.is_of_sample]


def safeguards_used(
    new_tasks: Sequence[NewTask],
    transitions: Sequence[Transition],
    facts: Mapping[str, TaskFacts],
    operations: Sequence[Operation],
) -> Safeguards:
    """`facts` are those of the tasks, by id. A safeguard counts only if another task served until the new one did."""
    lifetimes = lifetimes_of(transitions)
    nodes = {transition.task: transition.node for transition in transitions}
    started = {lifetime.task: lifetime.started for lifetime in lifetimes}
    beside = {new: _serving_at(started[new.task], lifetimes) for new in new_tasks if new.task in started}
    covered = [new for new, serving in beside.items() if serving]
    moved = {new: serving for new, serving in beside.items() if not new.section}
    drains = of_kind(operations, OperationKind.DRAIN)
    drained = [_replicas_bridged(drain, moved, lifetimes, nodes) for drain in drains]
    return Safeguards(
        awaited_listening=any(new.task in facts and not facts[new.task].healthcheck for new in covered),
        overruled={new.section: new.replicas for new in covered if new.stops_all_replicas},
        drained_replicas=max(drained, default=0),
    )


def _serving_at(moment: float, lifetimes: Sequence[TaskLifetime]) -> list[TaskLifetime]:
    """One poll may show both a new task running, and the withdrawal that this has caused."""
    return [task for task in lifetimes if task.started < moment <= task.left_service]


def _replicas_bridged(
    drain: Operation,
    moved: Mapping[NewTask, Sequence[TaskLifetime]],
    lifetimes: Sequence[TaskLifetime],
    nodes: Mapping[str, str],
) -> int:
    """`moved` are the new tasks that no update created, each with the tasks that served when it began to."""
    old = _serving_at(drain.started, lifetimes)
    if len({nodes[task.task] for task in old}) != 1 or not all(task.has_left_by(drain.finished) for task in old):
        return 0
    # With fewer old tasks than replicas, the new one may only have ended an earlier drain.
    is_bridged = any(new.replicas == len(old) and task in old for new, serving in moved.items() for task in serving)
    return len(old) if is_bridged else 0


def hidden_loss(used: Safeguards, facts: ServiceFacts) -> HiddenLoss | None:
    """Return None if the service's newest version needs none of these safeguards."""
    parts = [*_of_start(used, facts), *_of_policy(used, facts), *_of_drain(used, facts), *_of_grace(used, facts)]
    if not parts:
        return None
    is_named = not facts.is_measured or facts.form is fixes.Form.COMPOSE
    settings = [fix for _, part in parts for fix in part]
    text = " ".join(f"{sentences.rstrip(':.')}." for sentences, _ in parts)
    is_unavoidable = used.drained_replicas == 1 and facts.harm_of_second_task
    downtime = (facts.name, facts.newest.grace_seconds) if is_unavoidable else None
    to_paste = fixes.for_service(settings, facts.name if is_named else "", facts.form)
    return HiddenLoss(facts.name, text, to_paste, downtime, is_of_sample=is_sample(facts.newest.image))


def _of_start(used: Safeguards, facts: ServiceFacts) -> Iterator[Advice]:
    # Neither orchestrator can withhold the traffic that goes straight to a node's port.
    is_direct = facts.has_host_ports and not facts.is_proxied
    if used.awaited_listening and facts.awaits_listening and not facts.has_healthcheck and not is_direct:
        advice, settings = for_missing_healthcheck(AdviceContext(facts, 0.0, 0.0, Stop()))
        yield (
            f"A new task of {facts.name} had no healthcheck: swarmd withheld its traffic until it listened, but Docker "
            f"routes to it at once. {advice}",
            settings,
        )


def _of_policy(used: Safeguards, facts: ServiceFacts) -> Iterator[Advice]:
    for section, replicas in used.overruled.items():
        yield (
            f"The {section.removesuffix('_config')} policy of {facts.name} is stop-first for all {replicas} replicas "
            "at once: swarmd kept one serving, but Docker stops them all. Replace one task at a time",
            [Fix(f"deploy.{section}.parallelism", 1)],
        )


def _of_grace(used: Safeguards, facts: ServiceFacts) -> Iterator[Advice]:
    if used.long_request:
        route = facts.redact(" ".join(endpoint_of(used.long_request.record)))
        seconds = seconds_at_task(used.long_request)
        yield (
            f"{route} took {seconds:.1f} s: swarmd waits for such a request before it stops a task of {facts.name}, "
            f"but Docker kills the task after {SIGNAL_SECONDS:g} s and its grace period of "
            f"{facts.newest.grace_seconds:g} s. Raise stop_grace_period, and finish such requests on the stop signal",
            [fixes.stop_grace_period(math.ceil(2 * seconds))],
        )


def _of_drain(used: Safeguards, facts: ServiceFacts) -> Iterator[Advice]:
    if not used.drained_replicas:
        return
    replicas = "The only replica" if used.drained_replicas == 1 else f"All {used.drained_replicas} replicas"
    observed = (
        f"{replicas} of {facts.name} ran on the drained node: swarmd started a replacement first, but Docker stops "
        "first, whatever the update order."
    )
    if used.drained_replicas > 1:
        yield f"{observed} Spread the replicas over the nodes before a drain, as a forced update does", []
    elif facts.harm_of_second_task:
        yield f"{observed} Accept that downtime: {facts.name} {facts.harm_of_second_task}", []
    else:
        condition = ", if two tasks can safely share its volumes" if facts.shares_data else ""
        yield f"{observed} Run a second replica{condition}", [Fix("deploy.replicas", 2)]
