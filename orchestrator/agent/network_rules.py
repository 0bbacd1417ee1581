"""Tracks the progress of a node's data plane, and decides when it has work to do.

The managers rely on these reports: a task may stop only after every live node has reported that it no longer routes to
the task and has no connections to it.

`network_follower.py` runs these rules against the real kernel, the simulated node against a fake. Pure: no clock, no
I/O. All times are seconds on one monotonic clock.
"""

from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Flows, Heartbeat
from orchestrator.model.task import Task

FLOW_POLL_INTERVAL_S = 0.1
"""Between looks at the connections of withdrawn tasks."""
RETRY_INTERVAL_S = 0.5
"""Before a configuration is tried again that the kernel refused, or a network that the engine did."""


class NetworkProgress:
    """The configuration to reach, the one in force, and the connections to what was withdrawn."""

    def __init__(self) -> None:
        self.newest: NetworkConfiguration | None = None
        """The configuration to reach; None before the managers said anything."""
        self._applied: NetworkConfiguration | None = None
        self._refused: frozenset[str] = frozenset()
        """Ids of networks that the engine will not have as they should be for now."""
        self._retry_at = 0.0
        self._flows: Flows = ()
        self._resolved: tuple[str, ...] | None = None
        self._has_draining = False
        """Whether the configuration in force has withdrawn tasks. A node looks ten times a second while it has."""

    @property
    def said(self) -> Heartbeat:
        """The revision in force and the flows measured after it took effect."""
        return Heartbeat(self._applied.revision if self._applied else 0, self._flows, resolved=self._resolved)

    def follow(self, configuration: NetworkConfiguration) -> bool:
        """Make this the configuration to reach; returns whether that is news."""
        if configuration == self.newest:
            return False
        self.newest = configuration
        return True

    def idle_for(self, now: float) -> float | None:
        """For how long there is nothing to do unless something new comes; None: for ever."""
        if self.newest is not self._applied:
            return 0.0
        if self._has_draining:
            return FLOW_POLL_INTERVAL_S
        return max(self._retry_at - now, 0.0) if self._refused else None

    def must_apply(self, now: float) -> bool:
        """Whether the kernel is to be given the newest configuration, before the flows are measured."""
        return self.newest is not self._applied or (bool(self._refused) and self._retry_at <= now)

    def note_refused(self, network_ids: frozenset[str], now: float) -> None:
        """The kernel has been given a configuration; these networks the engine refused."""
        self._refused = network_ids
        self._retry_at = now + RETRY_INTERVAL_S

    def note_measured(
        self, configuration: NetworkConfiguration, flows: Flows, resolved: frozenset[str] | None = None
    ) -> bool:
        """The configuration is in force, and with it there are these flows; returns whether the managers are to hear.

        Both at once: a revision is only ever reported with flows measured after it took effect. `resolved` has the ids
        of the tasks that a recent DNS response named.
        """
        before = self.said
        if configuration is not self._applied:
            self._has_draining = any(service.draining for service in configuration.services)
        self._applied, self._flows = configuration, flows
        self._resolved = tuple(sorted(resolved)) if flows and resolved is not None else None
        return self.said != before

    def carries(self, task: Task) -> bool:
        """Whether the node carries every network of the task as the managers now want it.

        A node that had given a network back may get it anew with another gateway: a container that joined the old
        bridge would keep it from ever being replaced.
        """
        if self._applied is None or self.newest is None:
            return not task.attachments
        as_wanted = set(self._applied.networks) & set(self.newest.networks)
        carried = {network.network_id for network in as_wanted} - self._refused
        return {attachment.network_id for attachment in task.attachments} <= carried


def draining_in(configuration: NetworkConfiguration) -> frozenset[str]:
    """Ids of the withdrawn tasks whose connections are to be counted."""
    drained = [service.draining for service in configuration.services if service.draining]
    return frozenset(endpoint.task_id for endpoints in drained for endpoint in endpoints)
