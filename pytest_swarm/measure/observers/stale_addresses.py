"""Finds the services that kept connecting to a stopped task of another service.

A task's own conntrack table keeps each unanswered connection attempt for two minutes, so it can be read after a load.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.analysis.causes.service_facts import StaleAddress
from pytest_swarm.analysis.connection_tracking import last_attempts
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.connections import task_addresses
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm


def find_stale_addresses(swarm: Swarm, callers: Sequence[Service], began: float) -> list[StaleAddress]:
    """Return the tasks that stopped after `began`, and that a caller then tried to reach. Local clusters only.

    A caller whose own tasks stopped is skipped, because that explains losses better.
    """
    callees = [service for service in swarm.services if _stops_since(service, began)]
    if not (callees and has_local_network(swarm)):
        return []
    found: list[StaleAddress] = []
    for caller in callers:
        if caller not in callees:
            with contextlib.suppress(*engine_errors(), KeyError, RuntimeError, ValueError):
                attempts = _attempts_of(swarm, caller)
                found += [address for callee in callees for address in _stale(caller, callee, attempts, began)]
    return found


def _stops_since(service: Service, began: float) -> dict[str, float]:
    """Return when each task was withdrawn, by id."""
    tasks = lifetimes_of(service.transitions)
    return {task.task: task.left_service for task in tasks if began <= task.left_service < math.inf}


def _attempts_of(cluster: Cluster, caller: Service) -> Mapping[str, float]:
    tables = []
    for task in filter(is_running, caller.tasks()):
        pid = str(task["Status"]["ContainerStatus"]["PID"])
        command = ["nsenter", "--net", "--target", pid, "conntrack", "-L", "-p", "tcp", "--state", "SYN_SENT"]
        tables.append(cluster.node_of(task).read_command(command))
    return last_attempts("\n".join(tables), clock.now())


def _stale(caller: Service, callee: Service, attempts: Mapping[str, float], began: float) -> Iterator[StaleAddress]:
    stops = _stops_since(callee, began)
    for task in callee.tasks():
        stopped = stops.get(task["ID"], math.inf)
        last_attempt = max((attempts.get(address, 0.0) for address in task_addresses(task)), default=0.0)
        if last_attempt > stopped:
            yield StaleAddress(caller.name, callee.name, stopped, last_attempt)
