"""Reads to which addresses the tasks of a service connected, and which of those did not respond.

A task's own conntrack table keeps closed connections and unanswered attempts for two minutes, so it can be read after
a load.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.connection_tracking import last_attempts, parse_track
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.service_inspection import tracked_connections
from pytest_swarm.measure.observers.unobserved import Unobserved
from pytest_swarm.measure.observers.watched_services import WatchedService
from pytest_swarm.runtime import clock


@dataclasses.dataclass(frozen=True)
class Outgoing:
    ports: Mapping[str, int]
    """The destination port, by address."""
    unanswered: Mapping[str, float]
    """When each address last left a connection attempt unanswered."""


def read_outgoing(swarm: Swarm, tasks: Sequence[ApiObject], unobserved: Unobserved) -> Outgoing:
    """The result is empty on an existing swarm."""
    if not has_local_network(swarm):
        return Outgoing({}, {})
    lines = []
    for task in tasks:
        with unobserved.recording("connections"):
            lines += tracked_connections(swarm, task)
    ports = {track.asked: track.asked_port for track in map(parse_track, lines) if track}
    return Outgoing(ports, last_attempts("\n".join(line for line in lines if "SYN_SENT" in line), clock.now()))


def stale_addresses(caller: str, outgoing: Outgoing, callee: WatchedService) -> Iterator[StaleAddress]:
    """Yield the tasks of the load that the caller tried to reach after their withdrawal."""
    for task in callee.lifetimes:
        addresses = callee.stops[task.task].addresses if task.task in callee.stops else frozenset()
        last_attempt = max((outgoing.unanswered.get(address, 0.0) for address in addresses), default=0.0)
        if last_attempt > task.left_service:
            yield StaleAddress(caller, callee.service.name, task.left_service, last_attempt)
