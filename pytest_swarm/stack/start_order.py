"""Orders the first deploy of a stack as `docker compose up` would. Pure.

A swarm starts all services at once. Many stacks do not survive that on empty volumes, but the release is under test.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from pytest_swarm.cluster.compose.translation import STARTED, Dependencies


class StartWait(NamedTuple):
    """Wait until the service has started or, with `until_ready`, until it is healthy or has completed."""

    until_ready: bool
    service: str


def start_order(depends_on: Mapping[str, Dependencies], services: Collection[str]) -> Iterator[list[str] | StartWait]:
    """Yield the services to start together, and the waits between them. In the end, every service is ready."""
    pending = {
        name: {
            StartWait(how["condition"] != STARTED, dependency) for dependency, how in depends_on.get(name, {}).items()
        }
        for name in services
    }
    waits = {StartWait(until_ready, name) for name in services for until_ready in (False, True)}
    while pending:
        needed = waits & set().union(*pending.values())
        possible = [wait for wait in needed if wait.service not in pending]
        ready = [name for name, own in pending.items() if own.isdisjoint(waits)]
        if possible and not ready:
            wait = min(possible)  # the short waits first
            waits -= {wait, StartWait(False, wait.service)}
            yield wait
        else:
            ready = ready or list(pending)  # a cycle, which a swarm accepts
            pending = {name: own for name, own in pending.items() if name not in ready}
            yield ready
    yield from sorted(wait for wait in waits if wait.until_ready)


def awaited_until_healthy(depends_on: Mapping[str, Dependencies]) -> set[str]:
    """Return the services whose healthcheck decides when another one starts."""
    return {
        name
        for dependencies in depends_on.values()
        for name, how in dependencies.items()
        if how["condition"] == "service_healthy"
    }


def is_optional(service: str, depends_on: Mapping[str, Dependencies]) -> bool:
    """Whether other services depend on this one, and all of them with `required: false`."""
    return {needs[service].get("required", True) for needs in depends_on.values() if service in needs} == {False}
