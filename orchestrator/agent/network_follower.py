"""Applies the newest configuration to the node's data plane, following `network_rules`, and counts connections."""

import asyncio
from collections.abc import Callable, Mapping
from itertools import chain

from orchestrator import clock
from orchestrator.agent.client_rules import (
    LONG_REQUEST_S,
    LOOK_INTERVAL_S,
    IdleMoments,
    clients_of_draining,
    idle_after,
    ingress_sockets,
    possible_clients,
    reads_api,
)
from orchestrator.agent.network_rules import RETRY_INTERVAL_S, NetworkProgress, draining_in
from orchestrator.duties import report_failure, wait_set
from orchestrator.interfaces import Connections, DataPlane, Memory
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.session import Flows, Heartbeat, MemoryUse
from orchestrator.model.task import Task


class NetworkFollower:
    """Applies configurations one at a time, always the newest, and measures the flows to what was withdrawn."""

    def __init__(
        self,
        data_plane: DataPlane,
        connections: Connections,
        memory: Memory,
        *,
        process_ids: Callable[[], Mapping[str, int]],
        task: Callable[[str], Task | None],
        progressed: Callable[[], None],
    ) -> None:
        self._data_plane = data_plane
        self._connections = connections
        self._memory = memory
        self._process_ids = process_ids
        self._task = task
        self._progressed = progressed
        self._state = NetworkProgress()
        self._idle_moments = IdleMoments()
        self._look_at = 0.0
        """When to look at the clients of draining tasks again."""
        self._looked_at = frozenset[str]()
        """The draining tasks whose clients were looked at. The first look comes before the managers hear of a task's
        withdrawal: it may be released right after that."""
        self._memory_use: MemoryUse | None = None
        """At the last of these looks; None while no task is draining."""
        self._wake = asyncio.Event()
        self._carried = asyncio.Condition()

    @property
    def newest(self) -> NetworkConfiguration | None:
        """The configuration to reach; None before the managers said anything."""
        return self._state.newest

    @property
    def progress(self) -> Heartbeat:
        """The revision in force, and what was measured after it took effect."""
        return replace(self._state.said, memory=self._memory_use)

    def follow(self, configuration: NetworkConfiguration) -> None:
        """Make this the configuration to reach."""
        if self._state.follow(configuration):
            self._wake.set()

    async def wait_carried(self, task: Task) -> None:
        """Return when this node carries every network of the task; see `NetworkProgress.carries`."""
        async with self._carried:
            await self._carried.wait_for(lambda: self._state.carries(task))

    async def wait_reached(self, revision: int) -> None:
        """Return when the kernel has that revision or a later one, and all that was heard until now."""
        revision = max(revision, self._state.newest.revision if self._state.newest else 0)
        async with self._carried:
            await self._carried.wait_for(lambda: self.progress.revision >= revision)

    async def run(self) -> None:
        while True:
            try:
                await self._step()
            except OSError as error:
                report_failure("network", error)
                await asyncio.sleep(RETRY_INTERVAL_S)

    async def _step(self) -> None:
        idle_s = self._state.idle_for(clock.monotonic())
        if idle_s != 0:
            await wait_set(self._wake, idle_s)
        self._wake.clear()
        newest = self._state.newest
        if newest is None:
            return
        if self._state.must_apply(clock.monotonic()):
            self._state.note_refused(await self._data_plane.apply(newest), clock.monotonic())
        flows = await self._measure(newest)
        has_news = self._state.note_measured(newest, flows, self._data_plane.recently_resolved(newest))
        async with self._carried:
            self._carried.notify_all()
        if has_news:
            self._progressed()

    async def _measure(self, configuration: NetworkConfiguration) -> Flows:
        draining = draining_in(configuration)
        self._idle_moments.keep_only(draining)
        if not draining:
            self._memory_use = None
            return ()
        counts = dict(await self._data_plane.flows(configuration))
        process_ids = self._process_ids()
        sought = self._data_plane.recently_resolved(configuration)
        for task_id, process_id in process_ids.items():
            if task_id in draining:
                # Those that came in at this node itself are among both.
                silence, ingress = idle_after(self._task(task_id)), ingress_sockets(configuration, task_id)
                # What comes later is held back until the task has stopped (`task_runner`).
                in_hand_for = 0.0 if silence else LONG_REQUEST_S
                count = await self._connections.open_count(process_id, silence, ingress, in_hand_for)
                if silence:
                    counts[task_id] = max(counts.get(task_id, 0), count)
                else:
                    told = self._idle_moments.count_to_tell(task_id, count, clock.monotonic())
                    counts[task_id] = max(told, task_id in sought)
        if not draining <= self._looked_at or clock.monotonic() >= self._look_at:
            await self._look_at_clients(configuration, process_ids)
            own = {task_id: process_ids[task_id] for task_id in draining & process_ids.keys()}
            self._memory_use = await self._memory.look(own)
            self._looked_at = draining
        return tuple(sorted((task_id, count) for task_id, count in counts.items() if count))

    async def _look_at_clients(self, configuration: NetworkConfiguration, process_ids: Mapping[str, int]) -> None:
        self._look_at = clock.monotonic() + LOOK_INTERVAL_S
        found = [
            await self._connections.kept(process_ids[task_id])
            for task_id in sorted(possible_clients(configuration) & process_ids.keys())
        ]
        readers = frozenset(task_id for task_id in process_ids if reads_api(self._task(task_id)))
        clients = clients_of_draining(configuration, chain.from_iterable(found), readers)
        if clients:
            self._data_plane.note_idle_clients(clients)
