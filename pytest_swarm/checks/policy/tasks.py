"""Derives the life of each task from its transitions, with the uncertainty of each time. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.policy.history import History, Revision, around
from pytest_swarm.checks.policy.moments import BLIND_SECONDS, Moment, first_of

_ENDED = frozenset({"complete", "shutdown", "failed", "rejected", "remove", "orphaned", "removed"})
_FAILED = frozenset({"complete", "failed", "rejected"})
_WANTED = frozenset({"ready", "running", "accepted"})


@dataclasses.dataclass(frozen=True, eq=False)
class TaskLife:
    """One task. A moment that has not come lies between the last poll and infinity."""

    id: str
    slot: str
    """Such as `slot 2`, or for a global service `node n2`."""
    version: str
    origin: Sequence[Revision]
    """The revisions that may have created it, oldest first. It has none if no poll has shown its version."""
    created: Moment
    started: Moment
    """When its container started. With a healthcheck, that is before it runs."""
    running: Moment
    withdrawn: Moment
    """When the orchestrator decided to stop it."""
    ended: Moment
    has_failed: bool
    """Whether it exited or was rejected by itself."""
    was_rejected: bool
    run_seconds: float
    """How long it ran by its node's clock, which no late report distorts; infinity if that is unknown."""
    timed_out: Moment
    """When it missed the readiness timeout of `swarmd`. It may still get ready."""
    removed: float
    """The earliest time at which its slot was scaled away, or infinity."""
    evicted: float
    """From when its node did not let it stay, or infinity."""
    killed: float
    """When a fault killed its node, or infinity."""
    reported_early: Moment
    """When the swarm reported it as running before it was healthy. Docker then never adds it to the balancer."""

    @property
    def left(self) -> Moment:
        """When it left the service."""
        return first_of(self.withdrawn, self.ended)

    @property
    def earliest_run(self) -> Moment:
        """When it began to run, or may have: a task can run and crash between two polls."""
        if self.has_failed and not (self.running.has_come or self.was_rejected):
            return self.ended
        return self.running

    @property
    def has_served(self) -> bool:
        return self.running.latest < min(self.left.latest, self.killed) and not self.reported_early.has_come

    @property
    def failure(self) -> Moment | None:
        """When it failed, or missed the readiness timeout while it was wanted."""
        reported = self.timed_out.latest
        if self.timed_out.has_come and reported <= self.withdrawn.latest and min(self.evicted, self.removed) > reported:
            return self.timed_out
        return self.ended if self.has_failed else None

    def was_excused_by(self, time: float) -> bool:
        """Whether a restart, a move or a scaling was due at this time, so that the task left without an update."""
        crashed = self.ended.earliest if self.has_failed else math.inf
        return min(crashed, self.killed, self.evicted, self.removed) <= time

    @property
    def was_stopped_by_update(self) -> bool:
        return self.withdrawn.has_come and not self.was_excused_by(self.withdrawn.latest)


def lives_by_slot(history: History, operations: Sequence[Operation]) -> list[list[TaskLife]]:
    """Return the tasks of each slot, in the order of their creation."""
    by_task = defaultdict(list)
    for transition in history.transitions:
        by_task[transition.task].append(transition)
    by_node = defaultdict(list)
    for operation in operations:
        drained = operation.subject if operation.kind is OperationKind.DRAIN else None
        for node in filter(None, (*operation.killed, drained)):
            by_node[node].append(operation)
    by_slot = defaultdict(list)
    for transitions in sorted(by_task.values(), key=lambda own: (own[0].time, own[0].created or 0.0)):
        life = _life_of(transitions, history, by_node)
        by_slot[life.slot].append(life)
    return list(by_slot.values())


def _life_of(
    transitions: Sequence[Transition], history: History, by_node: Mapping[str, Sequence[Operation]]
) -> TaskLife:
    """Return the life of one task. `by_node` has the kills and drains of each node."""
    never = Moment(history.ended, math.inf)
    last = transitions[-1]
    node = history.node_names.get(last.node, last.node)
    start = next((each for each in transitions if each.state in ("starting", "running")), None)
    run = next((each for each in transitions if each.state == "running"), None)
    withdrawal = next((each for each in transitions if each.desired not in _WANTED), None)
    end = next((each for each in transitions if each.state in _ENDED), None)
    created = _dated(transitions[0], transitions[0].created)
    ended = _reported(end) if end else never
    was_told_first = withdrawal is not None and end is not None and withdrawal.time < end.time
    # A node that was dead when it got the task, or died later, may never report the task's end.
    of_node = [
        each for each in by_node.get(node, ()) if each.finished >= created.earliest and each.started < ended.latest
    ]
    running = _reported(run) if run else never
    # A task that began to run only after its node had returned has not died with it.
    kills = [each for each in of_node if each.killed and not (run and running.earliest > each.finished)]
    killed = min((each.started for each in kills), default=math.inf)
    drains = [each.started for each in of_node if not each.killed]
    removal = next((each for each in transitions if each.desired == "remove"), None)
    timed_out = history.timed_out.get(last.task, never)
    reported_early = never
    if (healthy := history.unready.get(last.task)) is not None:
        reported_early = running
        running = Moment(max(healthy - BLIND_SECONDS, running.latest), healthy) if healthy < math.inf else never
    return TaskLife(
        id=last.task,
        slot=f"slot {last.slot}" if last.slot else f"node {node}",
        version=last.version,
        origin=[each for each in around(history.revisions, transitions[0].time) if each.version == last.version],
        created=Moment(created.earliest, transitions[0].time),
        started=_start(start, created) if start else never,
        running=running,
        withdrawn=_polled(withdrawal) if withdrawal else never,
        ended=ended,
        has_failed=end is not None and end.state in _FAILED and not was_told_first and killed == math.inf,
        was_rejected=end is not None and end.state == "rejected",
        run_seconds=end.reported - run.reported if run and run.reported and end and end.reported else math.inf,
        timed_out=timed_out if timed_out.latest < running.latest else never,
        removed=_polled(removal).earliest if removal else math.inf,
        evicted=min([history.evicted.get(last.task, math.inf), *drains]),
        killed=killed,
        reported_early=reported_early,
    )


def _start(transition: Transition, created: Moment) -> Moment:
    """Return when a container started. The timestamp of a task that already runs is only the latest time for that."""
    seen = _dated(transition, transition.reported)
    if transition.state == "starting":
        return seen
    return Moment(max(created.earliest, min(seen.earliest, _polled(transition).earliest)), seen.latest)


def _polled(transition: Transition) -> Moment:
    return Moment(transition.time - transition.unseen_seconds, transition.time)


def _dated(transition: Transition, timestamp: float | None) -> Moment:
    """Return the time of a change. Another machine's clock may be wrong, so a timestamp counts only without polls."""
    polled = _polled(transition)
    if timestamp is None or transition.unseen_seconds <= BLIND_SECONDS:
        return polled
    return Moment(timestamp, timestamp) if polled.earliest <= timestamp <= polled.latest else polled


def _reported(transition: Transition) -> Moment:
    """Return when a task reached its state. That is before the previous poll if its report has waited for a leader."""
    dated = _dated(transition, transition.reported)
    return Moment(min(dated.earliest, transition.reported or math.inf), dated.latest)
