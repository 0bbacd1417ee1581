"""Tracks the progress of a node's data plane, and decides when it has work to do.

The managers rely on these reports: a task may stop only after every ready node has reported that it no longer routes to
the task and has no connections to it.

`network_reconciler.py` runs these rules against the real kernel, the simulated node against a fake. Pure: no clock, no
I/O. All times are seconds on one monotonic clock.
"""

from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Flows, Heartbeat
from orchestrator.model.task import Task

FLOW_POLL_INTERVAL_S = 0.1
"""Interval between counts of the connections to withdrawn tasks."""
RETRY_INTERVAL_S = 0.5
"""Delay before retrying a configuration that the kernel rejected, or a network that the engine rejected."""


class NetworkProgress:
    """The desired configuration, the applied configuration, and the flows to withdrawn tasks."""

    def __init__(self) -> None:
        self.desired: NetworkConfiguration | None = None
        """The desired configuration; None before the first assignments."""
        self._applied: NetworkConfiguration | None = None
        self._rejected: frozenset[str] = frozenset()
        """Ids of the networks that the engine currently fails to create or update."""
        self._retry_at = 0.0
        self._flows: Flows = ()
        self._resolved: tuple[str, ...] | None = None
        self._never_idle: tuple[str, ...] = ()
        self._has_draining = False
        """Whether the applied configuration has withdrawn tasks. If so, the node polls flows ten times a second."""

    @property
    def heartbeat(self) -> Heartbeat:
        """The applied revision, and the flows measured after it took effect."""
        revision = self._applied.revision if self._applied else 0
        return Heartbeat(revision, self._flows, recently_resolved=self._resolved, never_idle=self._never_idle)

    def set_desired(self, configuration: NetworkConfiguration) -> bool:
        """Set the desired configuration, and return whether it changed."""
        if configuration == self.desired:
            return False
        self.desired = configuration
        return True

    def next_poll_delay(self, now: float) -> float | None:
        """Seconds until the next work is due, unless a new configuration arrives; None if no work is pending."""
        if self.desired is not self._applied:
            return 0.0
        if self._has_draining:
            return FLOW_POLL_INTERVAL_S
        return max(self._retry_at - now, 0.0) if self._rejected else None

    def must_apply(self, now: float) -> bool:
        """Whether the desired configuration must be applied before the flows are measured."""
        return self.desired is not self._applied or (bool(self._rejected) and self._retry_at <= now)

    def record_rejected(self, network_ids: frozenset[str], now: float) -> None:
        """Record that a configuration was applied, and which networks the engine rejected."""
        self._rejected = network_ids
        self._retry_at = now + RETRY_INTERVAL_S

    def record_applied(
        self,
        configuration: NetworkConfiguration,
        flows: Flows,
        resolved: frozenset[str] | None = None,
        never_idle: tuple[str, ...] = (),
    ) -> bool:
        """Record the applied configuration and its flows, and return whether the managers must be notified.

        Both are recorded together, so a revision is only reported with flows measured after it took effect.
        `recently_resolved` has the ids of the tasks that a recent DNS response named.
        """
        before = self.heartbeat
        if configuration is not self._applied:
            self._has_draining = any(service.draining for service in configuration.services)
        self._applied, self._flows, self._never_idle = configuration, flows, never_idle
        self._resolved = tuple(sorted(resolved)) if flows and resolved is not None else None
        return self.heartbeat != before

    def are_networks_ready(self, task: Task) -> bool:
        """Whether all of the task's networks are set up on this node in their desired configuration.

        A node that has released a network may get it again with another gateway. A container attached to the old bridge
        would block the bridge's replacement indefinitely.
        """
        if self._applied is None or self.desired is None:
            return not task.attachments
        up_to_date = set(self._applied.networks) & set(self.desired.networks)
        ready = {network.network_id for network in up_to_date} - self._rejected
        return {attachment.network_id for attachment in task.attachments} <= ready


def draining_in(configuration: NetworkConfiguration) -> frozenset[str]:
    """Ids of the withdrawn tasks whose connections must be counted."""
    drained = [service.draining for service in configuration.services if service.draining]
    return frozenset(endpoint.task_id for endpoints in drained for endpoint in endpoints)
