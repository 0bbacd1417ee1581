"""What a node reports about its data plane, and when."""

import asyncio
from collections.abc import Callable

from orchestrator.agent.network_reconciler import NetworkReconciler
from orchestrator.model.container import ContainerSpec
from orchestrator.model.dns_records import DnsClient, DnsZone
from orchestrator.model.network import AttachedNetwork, Endpoint, LoadBalancedService, NetworkConfiguration
from orchestrator.model.replacing import replace
from orchestrator.model.service import TaskSpec
from orchestrator.model.session import Heartbeat, MemoryUse
from orchestrator.model.task import NetworkAttachment, Task
from tests.fakes.fake_data_plane import FakeConnections, FakeDataPlane, FakeMemory
from tests.support import virtual_time

DEADLINE_S = 20.0


def configuration(
    revision: int, *, draining: tuple[str, ...] = (), networks: tuple[str, ...] = (), gateway: str = "10.0.0.2"
) -> NetworkConfiguration:
    endpoints = tuple(Endpoint(task_id, "web.1", "n1", "10.0.0.9") for task_id in draining)
    return NetworkConfiguration(
        revision,
        networks=tuple(AttachedNetwork(n, n, "10.0.0.0/24", 4096, gateway) for n in networks),
        services=(LoadBalancedService("s1", "web", (), (), endpoints),),
    )


class Node:
    """A `NetworkReconciler` with fake dependencies."""

    def __init__(self) -> None:
        self.data_plane = FakeDataPlane()
        self.connections = FakeConnections()
        self.memory = FakeMemory()
        self.process_ids: dict[str, int] = {}
        self.tasks: dict[str, Task] = {}
        self.reported: list[Heartbeat] = []
        self._changed = asyncio.Event()
        self.reconciler = NetworkReconciler(
            self.data_plane,
            self.connections,
            self.memory,
            process_ids=lambda: self.process_ids,
            task=self.tasks.get,
            report_progress=self._on_progress,
        )

    def _on_progress(self) -> None:
        self.reported.append(self.reconciler.progress)
        self._changed.set()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(DEADLINE_S):
            while not condition():
                self._changed.clear()
                await self._changed.wait()

    async def apply(self, desired: NetworkConfiguration) -> None:
        """Set the configuration, and wait until it is reported as applied."""
        self.reconciler.set_desired(desired)
        await self.until(lambda: self.reconciler.progress.revision == desired.revision)

    async def __aenter__(self) -> "Node":
        self._running = asyncio.create_task(self.reconciler.run())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._running.cancel()
        await asyncio.gather(self._running, return_exceptions=True)


def test_revision_is_reported_only_after_it_is_applied() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.gate = asyncio.Event()
            node.reconciler.set_desired(configuration(1))
            await asyncio.sleep(0)
            assert node.reconciler.progress.revision == 0
            node.data_plane.gate.set()
            await node.until(lambda: node.reconciler.progress.revision == 1)

    virtual_time.run(scenario())


def test_superseded_configurations_are_skipped() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.gate = asyncio.Event()
            for revision in (1, 2, 3):
                node.reconciler.set_desired(configuration(revision))
            node.data_plane.gate.set()
            await node.until(lambda: node.reconciler.progress.revision == 3)
            assert [applied.revision for applied in node.data_plane.applied] == [3]

    virtual_time.run(scenario())


def test_kernel_error_is_retried_before_the_revision_is_acknowledged() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.failures = 1
            await node.apply(configuration(1))
            assert [heartbeat.revision for heartbeat in node.reported] == [1]

    virtual_time.run(scenario())


def test_connections_to_a_withdrawn_task_are_reported_until_closed() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.open["t1"] = 2
            node.process_ids["t1"] = 77
            node.connections.open[77] = 3
            node.reconciler.set_desired(configuration(1, draining=("t1",)))
            # The two connections that entered through this node are among the three.
            await node.until(lambda: node.reconciler.progress.flows == (("t1", 3),))
            node.data_plane.open.clear()
            node.connections.open.clear()
            await node.until(lambda: node.reconciler.progress.flows == ())

    virtual_time.run(scenario())


def test_recent_dns_lookup_counts_even_if_clients_retry() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.tasks["old"] = replace(attached(), id="old", attachments=(), labels=(("swarm.drain-idle", "0s"),))
            node.process_ids["old"] = 7
            node.data_plane.resolved = frozenset({"old"})
            await node.apply(configuration(1, draining=("old",)))
            assert node.reported[-1].flows == (("old", 1),)
            node.data_plane.resolved = frozenset()
            await node.until(lambda: node.reported[-1].flows == ())

    virtual_time.run(scenario())


def test_only_the_sockets_count_while_a_connection_is_never_idle() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.process_ids["old"] = 7
            node.data_plane.open["old"] = 3
            node.connections.open[7] = 1
            await node.apply(configuration(1, draining=("old",)))
            assert (node.reported[-1].flows, node.reported[-1].never_idle) == ((("old", 3),), ())
            node.connections.never_idle.add(7)
            await node.until(lambda: node.reported[-1].never_idle == ("old",))
            assert node.reported[-1].flows == (("old", 1),)

    virtual_time.run(scenario())


def test_memory_is_reported_only_while_a_task_drains() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.process_ids |= {"t1": 77, "t2": 78}
            node.data_plane.open["t1"] = 2
            await node.apply(configuration(1))
            assert node.reported[-1].memory is None
            await node.apply(configuration(2, draining=("t1",)))
            assert node.reported[-1].memory == MemoryUse(node.memory.free, (("t1", 1 << 20),))
            await node.apply(configuration(3))
            assert node.reported[-1].memory is None

    virtual_time.run(scenario())


def attached() -> Task:
    """A task on the network `net`."""
    task = Task("t1", "s1", "web", 1, TaskSpec(ContainerSpec("x")), 1)
    return replace(task, attachments=(NetworkAttachment("net", "10.0.0.9"),))


def test_task_waits_until_its_networks_are_set_up() -> None:
    async def scenario() -> None:
        async with Node() as node:
            waiting = asyncio.create_task(node.reconciler.wait_networks_ready(attached()))
            await node.apply(configuration(1))
            assert not waiting.done()
            node.reconciler.set_desired(configuration(2, networks=("net",)))
            await asyncio.wait_for(waiting, DEADLINE_S)

    virtual_time.run(scenario())


def test_a_task_does_not_join_a_network_that_is_about_to_be_replaced() -> None:
    """The node still has the old network, with a gateway that it has released."""

    async def scenario() -> None:
        async with Node() as node:
            await node.apply(configuration(1, networks=("net",)))
            node.data_plane.gate = asyncio.Event()
            node.reconciler.set_desired(configuration(3, networks=("net",), gateway="10.0.0.7"))
            waiting = asyncio.create_task(node.reconciler.wait_networks_ready(attached()))
            await asyncio.sleep(1)
            assert not waiting.done()
            node.data_plane.gate.set()
            await asyncio.wait_for(waiting, DEADLINE_S)

    virtual_time.run(scenario())


def test_task_waits_while_a_rejected_network_is_retried() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.rejected_networks = frozenset({"net"})
            # The other nodes need not wait for the network: the revision is applied.
            await node.apply(configuration(1, networks=("net",)))
            waiting = asyncio.create_task(node.reconciler.wait_networks_ready(attached()))
            await asyncio.sleep(1)
            assert not waiting.done()
            node.data_plane.rejected_networks = frozenset()
            await asyncio.wait_for(waiting, DEADLINE_S)

    virtual_time.run(scenario())


def test_rejected_network_is_not_retried_at_the_flow_poll_rate() -> None:
    async def scenario() -> None:
        async with Node() as node:
            node.data_plane.rejected_networks = frozenset({"net"})
            node.data_plane.open["t1"] = 1
            await node.apply(configuration(1, draining=("t1",), networks=("net",)))
            for count in range(2, 4):
                node.data_plane.open["t1"] = count
                await node.until(lambda count=count: node.reconciler.progress.flows == (("t1", count),))  # type: ignore[misc]
            assert len(node.data_plane.applied) == 1

    virtual_time.run(scenario())


def test_idle_connections_do_not_count_and_their_clients_are_recorded() -> None:
    async def scenario() -> None:
        async with Node() as node:
            old = Endpoint("old", "web.1", "n1", "", (("front", "10.0.4.11"),))
            names = DnsZone("front", "front", clients=(DnsClient("pool", "10.0.4.21"),))
            node.process_ids |= {"old": 7, "pool": 8}
            node.connections.idle[7] = [2.0, 10.0]
            node.connections.clients[8] = frozenset({("10.0.4.21", "10.0.4.11")})
            desired = replace(
                configuration(1), services=(LoadBalancedService("s1", "web", (), (), (old,)),), dns_zones=(names,)
            )
            await node.apply(desired)
            assert node.reported[-1].flows == (("old", 1),)
            assert node.data_plane.idle_clients == {"10.0.4.11": {"10.0.4.21"}}
            node.connections.idle[7] = [6.0, 14.0]
            await node.until(lambda: node.reported[-1].flows == ())

    virtual_time.run(scenario())


def test_clients_are_recorded_before_a_withdrawal_is_reported() -> None:
    """The task may be released immediately afterwards, so the next regular scan would be too late."""

    async def scenario() -> None:
        async with Node() as node:
            names = DnsZone("front", "front", clients=(DnsClient("pool", "10.0.4.21"),))
            node.process_ids["pool"] = 8
            for revision, address in ((1, "10.0.4.11"), (2, "10.0.4.12")):
                old = Endpoint(f"old{revision}", f"web.{revision}", "n1", "", (("front", address),))
                node.connections.clients[8] = frozenset({("10.0.4.21", address)})
                service = LoadBalancedService("s1", "web", (), (), (old,))
                await node.apply(replace(configuration(revision), services=(service,), dns_zones=(names,)))
                assert node.data_plane.idle_clients == {address: {"10.0.4.21"}}

    virtual_time.run(scenario())


def test_idle_report_is_not_retracted_immediately() -> None:
    """With `swarm.drain-idle=0s` behind a busy proxy, the managers would otherwise rarely see an idle period."""

    async def scenario() -> None:
        async with Node() as node:
            labels = (("swarm.drain-idle", "0s"),)
            node.tasks["old"] = replace(attached(), id="old", attachments=(), labels=labels)
            node.process_ids["old"] = 7
            node.connections.open[7] = 1
            await node.apply(configuration(1, draining=("old",)))
            assert node.reported[-1].flows == (("old", 1),)
            node.connections.open[7] = 0
            await node.until(lambda: node.reported[-1].flows == ())
            node.connections.open[7] = 1
            await node.apply(configuration(2, draining=("old",)))
            assert node.reported[-1].flows == ()
            await node.until(lambda: node.reported[-1].flows == (("old", 1),))

    virtual_time.run(scenario())
