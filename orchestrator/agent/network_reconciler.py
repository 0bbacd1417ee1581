"""Applies the desired configuration to the node's data plane, following `network_rules`, and counts connections."""

import asyncio
from collections.abc import Callable, Mapping
from itertools import chain

from orchestrator import clock
from orchestrator.agent.client_rules import (
    LONG_REQUEST_S,
    SCAN_INTERVAL_S,
    IdleLatch,
    balancer_test,
    clients_of_draining,
    drain_settings,
    ingress_sockets,
    mounts_docker_socket,
    possible_clients,
)
from orchestrator.agent.network_rules import RETRY_INTERVAL_S, NetworkProgress, draining_in
from orchestrator.interfaces import Connections, DataPlane, DrainProgress, Memory
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.session import Flows, Heartbeat, MemoryUse
from orchestrator.model.task import Task
from orchestrator.supervision import report_failure, wait_set


class NetworkReconciler:
    """Applies the desired configuration, one at a time, and counts the flows to withdrawn tasks."""

    def __init__(
        self,
        data_plane: DataPlane,
        connections: Connections,
        memory: Memory,
        *,
        process_ids: Callable[[], Mapping[str, int]],
        task: Callable[[str], Task | None],
        report_progress: Callable[[], None],
    ) -> None:
        self._data_plane = data_plane
        self._connections = connections
        self._memory = memory
        self._process_ids = process_ids
        self._task = task
        self._on_progress = report_progress
        self._state = NetworkProgress()
        self._idle_latch = IdleLatch()
        self._next_scan_at = 0.0
        """When to scan the clients of draining tasks next."""
        self._scanned = frozenset[str]()
        """The draining tasks whose clients have been scanned. The first scan must precede the report of a task's
        withdrawal, because the managers may release the task immediately afterwards."""
        self._memory_use: MemoryUse | None = None
        """Memory use at the latest scan; None while no task is draining."""
        self._wake = asyncio.Event()
        self._applied = asyncio.Condition()

    @property
    def desired(self) -> NetworkConfiguration | None:
        """The desired configuration; None before the first assignments."""
        return self._state.desired

    @property
    def progress(self) -> Heartbeat:
        """The applied revision, and the measurements taken after it took effect."""
        return replace(self._state.heartbeat, memory=self._memory_use)

    def set_desired(self, configuration: NetworkConfiguration) -> None:
        """Set the desired configuration."""
        if self._state.set_desired(configuration):
            self._wake.set()

    async def wait_networks_ready(self, task: Task) -> None:
        """Wait until all of the task's networks are set up on this node; see `NetworkProgress.are_networks_ready`."""
        async with self._applied:
            await self._applied.wait_for(lambda: self._state.are_networks_ready(task))

    async def wait_revision_applied(self, revision: int) -> None:
        """Wait until the kernel has at least this revision, and every configuration received so far."""
        revision = max(revision, self._state.desired.revision if self._state.desired else 0)
        async with self._applied:
            await self._applied.wait_for(lambda: self.progress.revision >= revision)

    async def run(self) -> None:
        while True:
            try:
                await self._step()
            except OSError as error:
                report_failure("network", error)
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def _step(self) -> None:
        idle_s = self._state.next_poll_delay(clock.monotonic())
        if idle_s != 0:
            await wait_set(self._wake, idle_s)
        self._wake.clear()
        desired = self._state.desired
        if desired is None:
            return
        if self._state.must_apply(clock.monotonic()):
            self._state.record_rejected(await self._data_plane.apply(desired), clock.monotonic())
        flows, never_idle = await self._measure(desired)
        resolved = self._data_plane.recently_resolved(desired)
        has_changed = self._state.record_applied(desired, flows, resolved, never_idle)
        async with self._applied:
            self._applied.notify_all()
        if has_changed:
            self._on_progress()

    async def _measure(self, configuration: NetworkConfiguration) -> tuple[Flows, tuple[str, ...]]:
        """Return `Heartbeat.flows` and `Heartbeat.never_idle`."""
        draining = draining_in(configuration)
        self._idle_latch.retain(draining)
        if not draining:
            self._memory_use = None
            return (), ()
        counts = dict(await self._data_plane.flows(configuration))
        process_ids = self._process_ids()
        resolved = self._data_plane.recently_resolved(configuration)
        local = {task_id: process_ids[task_id] for task_id in sorted(draining & process_ids.keys())}
        never_idle: list[str] = []
        for task_id, process_id in local.items():
            progress = await self._drain(configuration, task_id, process_id)
            if progress.has_never_idle:
                never_idle.append(task_id)
            # Connections that entered through this node appear in both counts, but only sockets show their requests.
            is_own_count = progress.has_never_idle or drain_settings(self._task(task_id)).clients_retry
            counts[task_id] = max(progress.in_flight, task_id in resolved if is_own_count else counts.get(task_id, 0))
        if not draining <= self._scanned or clock.monotonic() >= self._next_scan_at:
            await self._scan_clients(configuration, process_ids)
            self._memory_use = await self._memory.measure(local)
            self._scanned = draining
        return tuple(sorted((task_id, count) for task_id, count in counts.items() if count)), tuple(never_idle)

    async def _drain(self, configuration: NetworkConfiguration, task_id: str, process_id: int) -> DrainProgress:
        settings, ingress = drain_settings(self._task(task_id)), ingress_sockets(configuration, task_id)
        idle_s = settings.drain_idle_timeout
        if settings.clients_retry:
            # Later requests are blocked until the task has stopped (`task_runner`).
            progress = await self._connections.drain(process_id, idle_s, ingress, lambda _: False, LONG_REQUEST_S)
            return DrainProgress(self._idle_latch.count_to_report(task_id, progress.in_flight, clock.monotonic()))
        if not settings.drain:
            return DrainProgress(await self._connections.count_in_flight(process_id, idle_s, ingress))
        return await self._connections.drain(process_id, idle_s, ingress, balancer_test(configuration))

    async def _scan_clients(self, configuration: NetworkConfiguration, process_ids: Mapping[str, int]) -> None:
        self._next_scan_at = clock.monotonic() + SCAN_INTERVAL_S
        found = [
            await self._connections.idle_keep_alives(process_ids[task_id])
            for task_id in sorted(possible_clients(configuration) & process_ids.keys())
        ]
        api_clients = frozenset(task_id for task_id in process_ids if mounts_docker_socket(self._task(task_id)))
        clients = clients_of_draining(configuration, chain.from_iterable(found), api_clients)
        if clients:
            self._data_plane.record_idle_clients(clients)
