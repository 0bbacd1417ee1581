"""Decides whether to go on waiting for a task that listens, but not on the target of a published port. Pure.

`swarmd` keeps such a task from running. The first tasks of a service run after a minute anyway, whereas a task that
replaces one that served the port never does.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Set
from typing import Any

from pytest_swarm.cluster.services.service_spec import update_policy

OTHER_PORTS_SECONDS = 15.0
"""How long a server may take from one port to the next, as `swarmd` allows. A metrics port may come first."""
FIRST_PORT_SECONDS = 60.0
"""How long `swarmd` waits for a port on which no earlier task listened."""
_TIMEOUT_LABEL = "swarm.readiness-timeout"


@dataclasses.dataclass(frozen=True)
class HeldTask:
    """A starting task that listens on none of the `targets`."""

    targets: Set[int]
    ports: Set[int]
    """Where it listens instead, also on localhost."""
    seconds: float
    """For how long it has done so."""
    age_at_deadline: float
    """Its age, in seconds, at the end of the wait."""
    exposed: Set[int]
    """The ports that its image declares."""
    old_ports: Set[int]
    """Where a running task of the service listens."""


def target_ports(spec: Mapping[str, Any]) -> dict[int, int]:
    """Return the service's published TCP ports by their targets."""
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    return {port["TargetPort"]: port.get("PublishedPort", 0) for port in ports if port.get("Protocol", "tcp") == "tcp"}


def has_wrong_port(task: HeldTask) -> bool:
    """Whether nothing suggests any more that the task opens a target later."""
    is_declared = not task.targets.isdisjoint(task.exposed)
    # The old task has that port besides the target, so it is the first of several.
    is_first_of_several = not task.ports.isdisjoint(task.old_ports - task.targets)
    return task.seconds >= OTHER_PORTS_SECONDS and not is_declared and not is_first_of_several


def is_held_in_vain(spec: Mapping[str, Any], task: HeldTask) -> bool:
    """Whether a task with a wrong port can only end the wait with an error.

    A service's own readiness timeout stands, and so does its automatic rollback, which a test may want to observe.
    """
    if _TIMEOUT_LABEL in (spec.get("Labels") or {}):
        return False
    if task.targets.isdisjoint(task.old_ports):
        return task.age_at_deadline < FIRST_PORT_SECONDS
    return update_policy(spec).failure_action == "pause"
