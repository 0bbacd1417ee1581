"""Finds the outages for which the loss of a node is no excuse. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.faults import NodeOutage
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import LONGEST_AFTERMATH_SECONDS, Operation
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.faults.expected_losses import ROUTING_SECONDS, PlacedTask

_DRAIN_SECONDS = 5.0
"""How soon a drain withdraws its node's tasks."""


class PlacedService(NamedTuple):
    name: str
    replicas: int
    confined_by: str
    """What restricts its nodes, if anything does."""
    tasks: Sequence[PlacedTask]


def node_outages(service: PlacedService, operations: Sequence[Operation], load_ended: float) -> Iterator[NodeOutage]:
    """Yield each time at which one node took all tasks of the service with it, although that was avoidable.

    Several replicas should outlast a node. A single one cannot, but a drain is a planned change and no fault. The
    diagnosis already knows a drain that the test has waited for.
    """
    nodes = {task.node for task in service.tasks}
    lives = [task.lifetime for task in service.tasks]
    is_confined = bool(service.confined_by) and len(nodes) == 1
    for operation in operations:
        node = _only_node_of(operation)
        serving = {task.node for task in service.tasks if task.lifetime.may_serve_at(operation.started)}
        is_open_drain = operation.kind is OperationKind.DRAIN and operation.finished == operation.started
        is_avoidable = is_open_drain or (is_confined and service.replicas > 1)
        if node and is_avoidable and serving == {node} and (until := _end_of_outage(lives, operation)):
            yield NodeOutage(
                service=service.name,
                node=node,
                replicas=service.replicas,
                confined_by=service.confined_by if is_confined else "",
                disturbance=operation.label,
                since=operation.started,
                until=min(until + ROUTING_SECONDS, load_ended),
            )


def _only_node_of(operation: Operation) -> str | None:
    if operation.kind is OperationKind.DRAIN:
        return operation.subject
    return operation.disrupted[0] if len(operation.disrupted) == 1 else None


def _end_of_outage(lives: Sequence[TaskLifetime], operation: Operation) -> float | None:
    """Return when a task served again; None if the operation has left one serving."""
    is_drain = operation.kind is OperationKind.DRAIN
    latest = operation.finished + (_DRAIN_SECONDS if is_drain else LONGEST_AFTERMATH_SECONDS)
    for left in sorted(life.left_service for life in lives if operation.started <= life.left_service <= latest):
        if not any(life.started <= left < life.left_service for life in lives):
            return min((life.started for life in lives if life.started > left), default=math.inf)
    # The managers may not yet know that the tasks have died.
    return operation.finished if operation.killed else None
