"""What was observed of one service during a load: the input of the checker. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.services.service_spec import UpdatePolicy, fingerprint, update_policy, version_of_tasks
from pytest_swarm.runtime.nested import lookup


@dataclasses.dataclass(frozen=True)
class Revision:
    """The specification and the update status of a service, from the poll that first showed them."""

    time: float = dataclasses.field(compare=False)
    version: str
    """The fingerprint of the tasks that it asks for, as in `Transition.version`."""
    policy: UpdatePolicy
    """The rollback's policy during a rollback, and otherwise the update's."""
    replicas: int | None
    """None for a global service."""
    state: str = ""
    """The state of the last update, such as `updating` or `rollback_completed`."""
    request: str = ""
    """Changes whenever a client changes the service. That resumes a paused update."""
    surroundings: str = ""
    """The fingerprint of the ports and the placement, whose change replaces a task with one of the same version."""
    spec: str = ""
    previous_spec: str = ""
    """The fingerprints of the specification and of the one before it, if the swarm has kept that."""
    read: float = dataclasses.field(default=0.0, compare=False)
    """When the response arrived. That is long after `time` if the managers did not respond at first."""
    allows_early_start: bool = False
    """Whether a stop-first update may start a task beside one that only drains, as `swarmd` does by default."""

    @property
    def is_rollback(self) -> bool:
        return self.state.startswith("rollback")

    @property
    def is_in_progress(self) -> bool:
        return self.state in ("updating", "rollback_started")

    def skips_one_after(self, earlier: Revision) -> bool:
        """Whether the service had yet another specification between two polls of an update."""
        return earlier.is_in_progress and self.spec != earlier.spec and self.previous_spec not in ("", earlier.spec)


@dataclasses.dataclass(frozen=True)
class History:
    """The changes of one service from `began` until `ended`, which is its last poll."""

    service: str
    revisions: Sequence[Revision]
    transitions: Sequence[Transition]
    began: float
    ended: float
    unobserved_seconds: float = 0.0
    """How long the load went on after the last poll."""
    evicted: Collection[str] = ()
    """The tasks whose node was down, drained or relabelled when they were replaced."""
    unready: Mapping[str, float] = dataclasses.field(default_factory=dict)
    """The tasks that were reported as running before they were healthy, each with when it was, or infinity."""
    node_names: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """By node id."""
    full_name: str = ""
    """The service's name in the swarm."""


def revision_of(service: Mapping[str, Any], time: float, read: float, *, is_swarmd: bool) -> Revision:
    """Read a service's JSON."""
    spec = service["Spec"]
    status = service.get("UpdateStatus") or {}
    state = status.get("State") or ""
    config = spec.get("RollbackConfig" if state.startswith("rollback") else "UpdateConfig")
    return Revision(
        time=time,
        read=read,
        version=version_of_tasks(spec["TaskTemplate"]),
        policy=update_policy({"UpdateConfig": config}),
        replicas=lookup(spec, "Mode.Replicated.Replicas"),
        state=state,
        request=fingerprint([spec, status.get("StartedAt")]),
        spec=fingerprint(spec),
        previous_spec=fingerprint(service["PreviousSpec"]) if service.get("PreviousSpec") else "",
        surroundings=fingerprint([spec.get("EndpointSpec"), spec["TaskTemplate"].get("Placement")]),
        allows_early_start=is_swarmd and (spec.get("Labels") or {}).get("swarm.early-start") != "off",
    )
