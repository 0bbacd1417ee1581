"""Collects which task of a test's services ran on which node."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_spans import TaskSpan, spans_of
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.measure.observers.watched_services import WatchedService


def task_spans(swarm: Swarm, watched: Sequence[WatchedService], operations: Sequence[Operation]) -> list[TaskSpan]:
    """Return the tasks of the services that existed when the load began, and of those that were added since."""
    node_names = {}
    with contextlib.suppress(*api_errors()):  # a fault may keep the managers from responding
        node_names = {node_id: name for name, node_id in swarm.node_ids().items()}
    services = {service.id: service for service in (*(each.service for each in watched), *swarm.services)}
    return [
        span
        for service in services.values()
        for span in spans_of(name_in_stack(service), service.transitions, node_names, operations)
    ]


def name_in_stack(service: Service) -> str:
    """Return the name that the service has in its Compose file, or else its own."""
    stack = service.deployment.stack
    return service.name.removeprefix(f"{stack}_") if stack else service.name
