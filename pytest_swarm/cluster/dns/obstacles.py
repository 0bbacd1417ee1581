"""Detects that a DNS watch cannot get an address on every node."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_swarm.cluster.dns.ledger import PROPAGATION_SECONDS, Sample
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.service_spec import image_of
from pytest_swarm.cluster.services.task_failures import permanent_failure


def is_unknown_name(samples: Sequence[Sample]) -> bool:
    """Whether no watcher has received an address, for longer than a new record takes to reach its node."""
    times = [sample.asked for sample in samples]
    has_waited = bool(times) and max(times) - min(times) > 2 * PROPAGATION_SECONDS
    return has_waited and not any(sample.is_useful for sample in samples)


def watcher_obstacle(service: ApiObject, tasks: Sequence[ApiObject], nodes: Sequence[ApiObject]) -> str:
    """Return the cause with its remedy, or "". `service` and `tasks` are those of the watchers."""
    served = {task.get("NodeID") for task in tasks}
    for node in nodes:
        availability = node["Spec"]["Availability"]
        if availability != "active" and node["ID"] not in served:
            name = node["Description"]["Hostname"]
            return f"{name} runs no watcher, because its availability is {availability}: begin the watch before that"
    if failure := permanent_failure(service, tasks):
        image = image_of(service["Spec"])
        return f"the watchers fail in {image}: {failure}; pass image= with one that contains python3"
    return ""
