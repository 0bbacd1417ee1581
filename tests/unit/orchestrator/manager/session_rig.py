"""A real session between an agent and a dispatcher: WebSocket over mutual TLS on 127.0.0.1."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping

from aiohttp import web
from aiohttp.test_utils import TestServer

from orchestrator import clock
from orchestrator.agent.session import Session
from orchestrator.manager.access import AuthorizationMiddleware
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.manager.dispatcher import Dispatcher
from orchestrator.manager.forwarding import LeaderTracker
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.container import ContainerSpec
from orchestrator.model.node import Node, NodeDescription, NodeRole, NodeSpec
from orchestrator.model.service import Service, ServiceSpec, TaskSpec
from orchestrator.model.session import Assignments, Heartbeat, Hello, LogFrame, LogRequest
from orchestrator.model.task import Task, TaskStatus
from orchestrator.pki import authority
from orchestrator.state.actions import (
    AddNode,
    AllocateTask,
    AssignTask,
    CreateCluster,
    CreateService,
    CreateTask,
)
from tests.fakes.cluster_backend import FakeVault
from tests.fakes.memory_store import MemoryStore

DEADLINE_S = 20.0
CLUSTER = authority.bootstrap_cluster("c1", ClusterSpec(heartbeat_period=0.1), clock.now())
OWN = authority.issue(CLUSTER, "n1", NodeRole.WORKER, clock.now())
SPEC = TaskSpec(ContainerSpec("web:1"))


class AgentStub:
    """The minimal agent that a session needs."""

    def __init__(self, node_id: str = "n1") -> None:
        self.node_id = node_id
        self.heartbeat = Heartbeat(0)
        self.statuses: tuple[tuple[str, TaskStatus], ...] = ()
        self.received: list[Assignments] = []
        self.attachments: dict[str, str] | None = {"net1": "byhand"}
        """None simulates an unresponsive engine."""
        self.log: tuple[str, ...] = ("one\n", "two\n")
        self.term = 0

    async def hello(self) -> Hello:
        return Hello(
            self.node_id, NodeDescription("n1"), "10.1.0.5", statuses=self.statuses, tracks_all_dns_clients=True
        )

    def progress(self) -> Heartbeat:
        return self.heartbeat

    async def accepts_leader(self, term: int) -> bool:
        if term < self.term:
            return False
        self.term = term
        return True

    async def apply_assignments(self, assignments: Assignments) -> None:
        self.received.append(assignments)

    async def standalone_containers(self) -> Mapping[str, str]:
        if self.attachments is None:
            raise OSError("the engine hangs")
        return self.attachments

    async def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        for line in self.log:
            yield LogFrame(request.request_id, 1, line)
        yield LogFrame(request.request_id, end=True)


class Relay:
    """A TCP proxy between an agent and a manager, with its own address. After `die`, it silently drops all data."""

    def __init__(self, manager: str) -> None:
        self._host, _, self._port = manager.rpartition(":")
        self._streams: list[asyncio.StreamWriter] = []
        self._pumps: set[asyncio.Task[None]] = set()
        self._is_dead = False
        self.address = ""

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        server = await asyncio.start_server(self._accept, "127.0.0.2")
        host, port = server.sockets[0].getsockname()
        self.address = f"{host}:{port}"
        try:
            yield
        finally:
            server.close()
            for pump in self._pumps:
                pump.cancel()
            for stream in self._streams:
                stream.close()

    def die(self) -> None:
        self._is_dead = True

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there_reader, there_writer = await asyncio.open_connection(self._host, int(self._port))
        self._streams += [writer, there_writer]
        for pump in (self._pump(reader, there_writer), self._pump(there_reader, writer)):
            self._pumps.add(asyncio.create_task(pump))

    async def _pump(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        while data := await source.read(65536):
            if not self._is_dead:
                sink.write(data)


class Rig:
    """A store, a dispatcher behind TLS, and one agent's session with it."""

    def __init__(self, cluster: Cluster = CLUSTER) -> None:
        self.store = MemoryStore(clock=clock.now)
        self.observations = Observations()
        self.woken = 0
        self.agent = AgentStub()
        self.dispatcher = Dispatcher(
            self.store,
            self.observations,
            vault=FakeVault(),
            wake_leader_loop=self._wake,
            manager_addresses=lambda: ("10.1.0.1:2377",),
        )
        self._cluster = cluster
        self.address = ""
        self.managers: list[str] | None = None
        """The manager addresses that the agent tries; None means only this rig's manager."""

    def _wake(self) -> None:
        self.woken += 1

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[Session]:
        await self.store.propose(
            (
                CreateCluster(self._cluster),
                AddNode(Node("n1", NodeSpec(), NodeDescription(""), "10.1.0.5")),
                CreateService(Service("s1", ServiceSpec("web", SPEC), 0)),
                CreateTask(Task("t1", "s1", "web", 1, SPEC, 1)),
                AllocateTask("t1", ()),
                AssignTask("t1", "n1"),
            )
        )
        application = web.Application(
            middlewares=[AuthorizationMiddleware(self.store, LeaderTracker(self.store).read_barrier).check]
        )
        application.router.add_get("/session", self.dispatcher.handle_session)
        server = TestServer(application, scheme="https")
        await server.start_server(ssl=authority.server_context(_manager()))
        self.address = f"{server.host}:{server.port}"
        tls = authority.client_context(OWN)
        session = Session(self.agent, lambda: [self.address] if self.managers is None else self.managers, lambda: tls)
        tasks = [asyncio.create_task(self.dispatcher.run()), asyncio.create_task(session.run())]
        try:
            yield session
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await server.close()


def _manager() -> authority.NodeIdentity:
    return authority.issue(CLUSTER, "m1", NodeRole.MANAGER, clock.now())
