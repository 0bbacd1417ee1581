"""In-memory fakes of the node's network, whose connections the test defines."""

import asyncio
from collections.abc import Mapping, Set
from math import inf

from orchestrator.interfaces import DrainProgress
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.session import Flows, MemoryUse
from orchestrator.model.zero_loss import DrainReport


class FakeDataPlane:
    """A `DataPlane` that records its calls."""

    def __init__(self) -> None:
        self.applied: list[NetworkConfiguration] = []
        self.open: dict[str, int] = {}
        """Open connections by task ID, set by the test."""
        self.resolved: frozenset[str] = frozenset()
        """IDs of the draining tasks whose addresses a client may have cached."""
        self.gate: asyncio.Event | None = None
        """If not None, `apply` waits for this event, which simulates a slow kernel."""
        self.failures = 0
        """The number of upcoming calls that fail with `OSError`."""
        self.rejected_networks: frozenset[str] = frozenset()
        """IDs of the networks that the engine rejects."""
        self.removed = False
        self.idle_clients: dict[str, frozenset[str]] = {}
        """The last argument of `record_idle_clients`: the clients with keep-alive connections, by address."""
        self.avoided: frozenset[str] = frozenset()

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        """Record the configuration and return the rejected networks."""
        if self.gate is not None:
            await self.gate.wait()
        if self.failures:
            self.failures -= 1
            raise OSError("the kernel refused")
        self.applied.append(configuration)
        return self.rejected_networks & {network.network_id for network in configuration.networks}

    async def exclude_nodes(self, node_ids: frozenset[str]) -> None:
        if self.failures:
            self.failures -= 1
            raise OSError("the kernel refused")
        self.avoided = node_ids

    def recently_resolved(self, configuration: NetworkConfiguration) -> frozenset[str]:
        return self.resolved

    async def flows(self, configuration: NetworkConfiguration) -> Flows:
        """The counts in `open` for the draining endpoints."""
        draining = [endpoint.task_id for service in configuration.services for endpoint in service.draining]
        return tuple((task_id, self.open[task_id]) for task_id in draining if self.open.get(task_id))

    async def subnets(self) -> tuple[str, ...]:
        return ("192.0.2.0/24",)

    def record_idle_clients(self, clients: Mapping[str, frozenset[str]]) -> None:
        self.idle_clients = dict(clients)

    async def remove(self) -> None:
        self.removed = True


class FakeMemory:
    """The `Memory` of a node with ample free memory."""

    def __init__(self) -> None:
        self.free = 8 << 30

    async def measure(self, process_ids: Mapping[str, int]) -> MemoryUse:
        """Report 1 MiB for each task."""
        return MemoryUse(self.free, tuple((task_id, 1 << 20) for task_id in sorted(process_ids)))


class FakeConnections:
    """`Connections` of processes that the test defines."""

    def __init__(self) -> None:
        self.accepting: set[tuple[int, int]] = set()
        """The (process ID, port) pairs that accept connections."""
        self.open: dict[int, int] = {}
        """Open connections by process ID."""
        self.clients: dict[int, frozenset[tuple[str, str]]] = {}
        """(local address, server address) of keep-alive connections, by the client's process ID."""
        self.idle: dict[int, list[float]] = {}
        """The idle time of each idle connection in seconds, by process ID."""
        self.never_idle: set[int] = set()
        """The IDs of the processes with a further connection that is always busy."""
        self.ended_drains: list[int] = []

    async def is_listening(self, process_id: int, port: int | None = None) -> bool:
        """Whether the pair is in `accepting`; without a port, whether the process accepts on any port."""
        return any(pid == process_id and port in (None, listening) for pid, listening in self.accepting)

    async def listening(self, process_id: int) -> tuple[int, ...]:
        """The process's ports in `accepting`."""
        return tuple(sorted(port for pid, port in self.accepting if pid == process_id))

    async def idle_keep_alives(self, process_id: int) -> frozenset[tuple[str, str]]:
        return self.clients.get(process_id, frozenset())

    async def count_in_flight(
        self,
        process_id: int,
        idle_timeout: float = inf,
        known: Set[tuple[str, int]] = frozenset(),
        *,
        with_never_idle: bool = True,
    ) -> int:
        """Count the connections in `open`, and those in `idle` that have been idle for less than `idle_timeout`."""
        idle = sum(idle_for < idle_timeout for idle_for in self.idle.get(process_id, ()))
        return self.open.get(process_id, 0) + idle + (with_never_idle and process_id in self.never_idle)

    async def drain(self, process_id, idle_timeout, known, is_balancer, min_request_age=0.0) -> DrainProgress:
        count = await self.count_in_flight(process_id, idle_timeout, known, with_never_idle=False)
        return DrainProgress(count, process_id in self.never_idle)

    def end_drain(self, process_id: int) -> DrainReport:
        self.ended_drains.append(process_id)
        return DrainReport(busy=int(process_id in self.never_idle))

    async def block_new_requests(self, process_id: int) -> None:
        """Complete all in-flight requests in `open` immediately."""
        self.open.pop(process_id, None)
