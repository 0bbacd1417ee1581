"""What was observed of one service during a load: the input of the checker. Pure."""

from __future__ import annotations

import bisect
import dataclasses
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.checks.policy.conduct import Conduct, conduct_of
from pytest_swarm.checks.policy.moments import Moment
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
    """Changes whenever a client changes the service, or an update begins."""
    surroundings: str = ""
    """The fingerprint of the ports and the placement, whose change replaces a task with one of the same version."""
    spec: str = ""
    previous_spec: str = ""
    """The fingerprints of the specification and of the one before it, if the swarm has kept that."""
    previous_version: str = ""
    previous_policies: tuple[UpdatePolicy, ...] = ()
    """The version of the specification before it, with the policies of its update and of its rollback."""
    update_policy: UpdatePolicy | None = None
    """The update's policy, even during a rollback."""
    read: float = dataclasses.field(default=0.0, compare=False)
    """When the response arrived. That is long after `time` if the managers did not respond at first."""
    allows_early_start: bool = False
    """Whether a stop-first update may start a task beside one that only drains, as `swarmd` does by default."""
    unseen_seconds: float = dataclasses.field(default=0.0, compare=False)
    """The time since the previous poll: the service may have changed that long before `time`."""

    @property
    def is_rollback(self) -> bool:
        return self.state.startswith("rollback")

    @property
    def is_in_progress(self) -> bool:
        return self.state in ("updating", "rollback_started")

    @property
    def is_paused(self) -> bool:
        return self.state.endswith("paused")

    @property
    def is_completed(self) -> bool:
        return self.state.endswith("completed")

    def is_automatic_rollback_after(self, earlier: Revision) -> bool:
        """Both orchestrators keep the previous specification only if a client has asked for the rollback."""
        return self.is_rollback and not earlier.is_rollback and not self.previous_spec

    def skipped_policies(self, earlier: Revision, version: str) -> tuple[UpdatePolicy, ...]:
        """Return the policies under which the service may have had this version between two polls."""
        if self.previous_version != version or earlier.spec in (self.spec, self.previous_spec):
            return ()
        may_be_rollback = earlier.is_rollback or self.is_rollback or self.previous_spec == earlier.previous_spec
        return self.previous_policies if may_be_rollback else self.previous_policies[:1]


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
    evicted: Mapping[str, float] = dataclasses.field(default_factory=dict)
    """The tasks whose node was down, drained or relabelled, each with the first poll that showed it."""
    skipped: Collection[str] = ()
    """The tasks of a global service whose node was paused when an update completed. They are replaced later."""
    timed_out: Mapping[str, Moment] = dataclasses.field(default_factory=dict)
    """The tasks for which `swarmd` reported an error. Before a task runs, that is its readiness timeout."""
    unready: Mapping[str, float] = dataclasses.field(default_factory=dict)
    """The tasks that were reported as running before they were healthy, each with when it was, or infinity."""
    node_names: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """By node id."""
    full_name: str = ""
    """The service's name in the swarm."""
    is_swarmd: bool = False

    @property
    def conduct(self) -> Conduct:
        return conduct_of(is_swarmd=self.is_swarmd)


def between(revisions: Sequence[Revision], since: float, until: float) -> Sequence[Revision]:
    """Return the revisions that may have been in force from the poll before `since` until that of `until`."""
    first = max(bisect.bisect_left(revisions, since, key=lambda each: each.time) - 1, 0)
    return revisions[first : max(bisect.bisect_right(revisions, until, key=lambda each: each.time), first + 1)]


def around(revisions: Sequence[Revision], time: float) -> Sequence[Revision]:
    """Return the revision before the poll at this time, followed by any that the poll has shown."""
    return between(revisions, time, time)


def with_unseen_policies(history: History) -> History:
    """Add each new policy that caused a rollback before a poll showed it, if the restored spec has kept it."""
    revisions: list[Revision] = []
    by_version: dict[str, UpdatePolicy | None] = {}
    has_changed = False
    for revision in history.revisions:
        last = revisions[-1] if revisions else revision
        if history.conduct.keeps_policy_in_rollback and revision.is_automatic_rollback_after(last):
            policy = revision.update_policy
            # The rollback restores the earlier version's policy, unless a client has changed it during the update.
            expected = last.policy if has_changed else by_version.get(revision.version, policy)
            if policy is not None and policy not in (last.policy, expected):
                revisions.append(dataclasses.replace(last, time=revision.time, policy=policy))
        has_changed = revision.version == last.version and (has_changed or revision.policy != last.policy)
        revisions.append(revision)
        by_version[revision.version] = revision.update_policy
    return dataclasses.replace(history, revisions=revisions)


def revision_of(service: Mapping[str, Any], time: float, read: float, *, is_swarmd: bool) -> Revision:
    """Read a service's JSON."""
    spec = service["Spec"]
    status = service.get("UpdateStatus") or {}
    state = status.get("State") or ""
    config = spec.get("RollbackConfig" if state.startswith("rollback") else "UpdateConfig")
    previous = service.get("PreviousSpec")
    is_early_start_off = (spec.get("Labels") or {}).get("swarm.early-start") == "off"
    previous_configs = [previous.get("UpdateConfig"), previous.get("RollbackConfig")] if previous else []
    return Revision(
        time=time,
        read=read,
        version=version_of_tasks(spec["TaskTemplate"]),
        policy=update_policy({"UpdateConfig": config}),
        replicas=lookup(spec, "Mode.Replicated.Replicas"),
        state=state,
        request=fingerprint([spec, status.get("StartedAt")]),
        spec=fingerprint(spec),
        previous_spec=fingerprint(previous) if previous else "",
        previous_version=version_of_tasks(previous["TaskTemplate"]) if previous else "",
        previous_policies=tuple(update_policy({"UpdateConfig": each}) for each in previous_configs),
        update_policy=update_policy(spec),
        surroundings=fingerprint([spec.get("EndpointSpec"), spec["TaskTemplate"].get("Placement")]),
        allows_early_start=conduct_of(is_swarmd=is_swarmd).starts_early and not is_early_start_off,
    )
