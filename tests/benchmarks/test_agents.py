"""What agents cost their leader: N of them, the real agent with an engine in memory, and three real managers.

`AGENTS=100,1000 pytest -m benchmark tests/benchmarks/test_agents.py` creates services until there are two tasks a node
(`AGENTS_TASKS`), updates one of 100 replicas, kills the leader, and removes all; one size after another. The figures go
to `agents-N.json`, after each step what is known by then.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import dataclasses
import json
import os
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import aiohttp
import msgspec
import pytest
import uvloop

from orchestrator import clock
from orchestrator.agent import session
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.network import FIRST_VNI, Network
from orchestrator.model.node import MANAGEMENT_PORT, Node, NodeDescription, NodeRole, NodeSpec
from orchestrator.model.replacing import replace
from orchestrator.pki import authority
from orchestrator.state.actions import Action, AddNode, Batch, CreateNetwork
from orchestrator.state.codec import encode_batch
from pytest_swarm.plugin.stash import session_of
from tests.benchmarks import measured_manager
from tests.benchmarks.book import DEFAULT_DIRECTORY, print_past_capture
from tests.benchmarks.results import table_of
from tests.consistency.process_manager import (
    BOOTSTRAP_FILE,
    CLUSTER_FILE,
    IDENTITY_FILE,
    MANAGERS,
    address_of,
    name_of,
    prepare_group,
)
from tests.consistency.process_target import ProcessTarget
from tests.fakes.memory_node import MemoryNode

SIZES = tuple(int(each) for each in os.environ.get("AGENTS", "100").split(","))
TASKS_PER_NODE = int(os.environ.get("AGENTS_TASKS", "2"))
REPLICAS, MANY_REPLICAS = 20, 100
SERVICES_PER_NETWORK = 5
JOIN_TOGETHER = 50
"""Nodes that join at the same moment."""
POLL = 0.1
PATIENCE = 60.0
"""Seconds that agents and managers wait for one another here."""
DEADLINE = float(os.environ.get("AGENTS_DEADLINE", "600"))
"""Seconds for each step."""
CLOSED_WITHIN = 60.0
"""Seconds for the connections of all nodes to end."""


@dataclasses.dataclass(frozen=True)
class Step:
    """What one step took. Times are seconds; those of the leader are of its process."""

    name: str
    tasks: int
    """Begun or ended by it."""
    seconds: float
    leader_cpu_per_task: float
    bytes_per_task: float
    messages_per_task: float
    longest_stall: float
    """Of the leader's event loop, by the clock."""
    longest_work: float
    """The same, in processor time: what a busy machine adds is not in it."""


class Managers(ProcessTarget):
    """Three managers that write down what they cost."""

    program = "tests.benchmarks.measured_manager"

    def costs(self, name: str) -> list[dict[str, float]]:
        """What the manager has written, oldest first."""
        lines = (self._directory / name / measured_manager.FILE_NAME).read_text().splitlines()
        return [json.loads(line) for line in lines if line.endswith("}")]

    def prepare_with(self, workers: int) -> list[MemoryNode]:
        """Start a cluster with so many workers; returns all its nodes, not started yet."""
        network = f"127.{1 + os.getpid() // 250 % 250}.{os.getpid() % 250}"
        prepare_group(self._directory, network)
        cluster = msgspec.json.decode((self._directory / CLUSTER_FILE).read_bytes(), type=Cluster)
        # A node is down after three periods of silence.
        cluster = replace(cluster, spec=ClusterSpec(heartbeat_period=PATIENCE / 3))
        (self._directory / CLUSTER_FILE).write_bytes(msgspec.json.encode(cluster))
        managers = [f"{address_of(self._directory, number)}:{MANAGEMENT_PORT}" for number in range(1, MANAGERS + 1)]
        nodes = []
        for number in range(1, MANAGERS + 1):
            file = self._directory / name_of(number) / IDENTITY_FILE
            own = msgspec.json.decode(file.read_bytes(), type=authority.NodeIdentity)
            nodes.append(MemoryNode(own, address_of(self._directory, number), managers))
        for number in range(workers):
            own = authority.issue(cluster, f"w{number:04}", NodeRole.WORKER, clock.now())
            nodes.append(MemoryNode(own, f"127.254.{number // 250}.{number % 250 + 1}", managers))
        # Every node takes an address of the routing mesh, and Docker's default network has 254.
        ingress = Network("ingress-id", "ingress", "10.64.0.0/16", FIRST_VNI, ingress=True)
        members = [Node(n.node_id, NodeSpec(), NodeDescription(n.node_id), n.address) for n in nodes[MANAGERS:]]
        batches: list[list[Action]] = [[CreateNetwork(ingress)]]
        batches += [list(map(AddNode, members[at : at + JOIN_TOGETHER])) for at in range(0, workers, JOIN_TOGETHER)]
        encoded = [encode_batch(Batch(0.0, tuple(batch))) for batch in batches]
        (self._directory / BOOTSTRAP_FILE).write_bytes(b"\n".join(encoded))
        self.restart(self.managers)
        return nodes


class Api:
    """The Docker API of one manager."""

    def __init__(self, http: aiohttp.ClientSession) -> None:
        self._http = http

    async def ask(self, method: str, path: str, body: object = None) -> Any:
        """The JSON of the answer, or None. Asks again while there is no leader: an election is counted elsewhere."""
        end = time.monotonic() + DEADLINE
        while True:
            async with self._http.request(method, f"http://docker/v1.45{path}", json=body) as answer:
                text = await answer.text()
            if answer.ok:
                return json.loads(text) if text else None
            if answer.status in (404, 409):  # the first attempt went well
                return None
            is_leaderless = "leader" in text and time.monotonic() < end
            assert is_leaderless, f"{method} {path}: {answer.status} {text}"
            await asyncio.sleep(POLL)


@contextlib.asynccontextmanager
async def api_of(socket: Path) -> AsyncIterator[Api]:
    connector = aiohttp.UnixConnector(str(socket))
    async with aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(DEADLINE)) as http:
        yield Api(http)


SOURCE: contextvars.ContextVar[str] = contextvars.ContextVar("SOURCE")


def play_all_nodes(patch: pytest.MonkeyPatch) -> None:
    """Let one process be all nodes.

    Every agent connects from its node's address, because the managers count connections by it. And it waits longer: on
    a machine of its own it would not share a processor with a thousand others.
    """
    connector = aiohttp.TCPConnector

    def bound(**options: Any) -> aiohttp.TCPConnector:
        return connector(**options, local_addr=(SOURCE.get(), 0))

    patch.setattr("aiohttp.client.TCPConnector", bound)
    patch.setattr(session, "CONNECT_TIMEOUT_S", PATIENCE)
    patch.setattr(session, "PING_PERIOD_S", PATIENCE)


@pytest.fixture
def all_nodes_here(monkeypatch: pytest.MonkeyPatch) -> None:
    play_all_nodes(monkeypatch)


class Run:
    """One run. `steps` are done in the order of their methods."""

    def __init__(self, managers: Managers, nodes: Sequence[MemoryNode]) -> None:
        self.managers = managers
        self.nodes = nodes
        self.steps: list[Step] = []
        self.tasks = len(nodes) * TASKS_PER_NODE
        self.leader = ""
        self.note: Callable[[Run], None] = lambda run: None
        """Called after each step."""

    async def connect(self) -> None:
        for number, node in enumerate(self.nodes, start=1):
            SOURCE.set(node.address)
            node.start()
            if number % JOIN_TOGETHER == 0:
                await until(lambda met=self.nodes[:number]: all(each.manager for each in met), "agents to connect")
        await until(lambda: all(node.manager for node in self.nodes), "all agents to have a session")
        self.leader = self._find_leader()

    async def create(self, api: Api) -> None:
        """Services until there are ten tasks a node, the first with more replicas than the others."""
        replicas = [min(MANY_REPLICAS, self.tasks)]
        replicas += [REPLICAS] * ((self.tasks - replicas[0]) // REPLICAS)
        async with self._step("create", self.tasks):
            for number, count in enumerate(replicas):
                if (number - 1) % SERVICES_PER_NETWORK == 0 or number == 0:
                    network = f"net{number}"
                    subnet = f"10.{100 + number // 16}.{number % 16 * 16}.0/20"
                    await api.ask("POST", "/networks/create", a_network(network, subnet))
                await api.ask("POST", "/services/create", a_service(f"service{number}", count, network))
            await self._until_running(api, sum(replicas))
        self.tasks = sum(replicas)

    async def update(self, api: Api) -> None:
        """Another image for the service with the most replicas."""
        (service,) = await api.ask("GET", '/services?filters={"name":["service0"]}')
        count = service["Spec"]["Mode"]["Replicated"]["Replicas"]
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2"
        async with self._step("update", count):
            path = f"/services/{service['ID']}/update?version={service['Version']['Index']}"
            await api.ask("POST", path, service["Spec"])
            await until(lambda: self._running("web:2") == count, f"{count} updated tasks")
            await self._until_running(api, self.tasks)

    async def lose_leader(self) -> None:
        """Kill it, and wait until all agents have found the next."""
        lost, containers = self.leader, self._containers()
        address = next(node.address for node in self.nodes if node.node_id == lost)
        began = time.monotonic()
        self.managers.kill([lost])
        await until(
            lambda: all(node.manager and not node.manager.startswith(f"{address}:") for node in self.nodes),
            "all agents to have a session with the next leader",
        )
        seconds = time.monotonic() - began
        self.leader = self._find_leader()
        self._note("lose the leader", len(self.nodes), began, seconds)
        assert self._containers() == containers, "tasks were touched by a change of the leader"

    async def remove(self, api: Api) -> None:
        async with self._step("remove", self.tasks):
            for service in await api.ask("GET", "/services"):
                await api.ask("DELETE", f"/services/{service['ID']}")
            await until(lambda: not self._containers(), "all containers to be gone")

    @contextlib.asynccontextmanager
    async def _step(self, name: str, tasks: int) -> AsyncIterator[None]:
        began = time.monotonic()
        yield
        self._note(name, tasks, began, time.monotonic() - began)

    def _note(self, name: str, tasks: int, began: float, seconds: float) -> None:
        lines = self.managers.costs(self.leader)
        before = max((line for line in lines if line["at"] <= began), key=lambda line: line["at"], default=lines[0])
        during = [line for line in lines if line["at"] > began] or lines[-1:]
        spent = {key: (during[-1][key] - before[key]) / tasks for key in ("cpu", "bytes", "messages")}
        stall, busy = (max(line[key] for line in during) for key in ("stall", "busy"))
        self.steps.append(Step(name, tasks, seconds, spent["cpu"], spent["bytes"], spent["messages"], stall, busy))
        self.note(self)

    @property
    def figures(self) -> dict[str, Any]:
        """All that is known by now."""
        terms = {term for _, term in self.managers.leaderships(0)}
        asked_for = 1 + any(step.name == "lose the leader" for step in self.steps)
        return {
            "agents": len(self.nodes),
            "tasks": self.tasks,
            "steps": [dataclasses.asdict(step) for step in self.steps],
            "elections_unasked": len(terms) - asked_for,
            "leader_memory": max(self.managers.costs(name)[-1]["memory"] for name in self.managers.managers),
        }

    def _find_leader(self) -> str:
        """The manager that the agents have their sessions with."""
        host = (self.nodes[0].manager or "").rpartition(":")[0]
        return next(node.node_id for node in self.nodes if node.address == host)

    async def _until_running(self, api: Api, count: int) -> None:
        """So many containers run, and the managers know it."""
        await until(lambda: self._running() == count, f"{count} running tasks")
        known = 0
        while known != count:
            # The answer costs the leader the more, the more tasks there are.
            await asyncio.sleep(POLL + count / 5000)
            services = await api.ask("GET", "/services?status=true")
            known = sum(service["ServiceStatus"]["RunningTasks"] for service in services)

    def _running(self, image: str = "") -> int:
        running = (task for node in self.nodes for task in node.running())
        return sum(task.spec.container.image.startswith(image) for task in running)

    def _containers(self) -> set[str]:
        return {task_id for node in self.nodes for task_id in node.engine.containers}


def a_network(name: str, subnet: str) -> dict[str, Any]:
    return {"Name": name, "Driver": "overlay", "IPAM": {"Config": [{"Subnet": subnet}]}}


def a_service(name: str, replicas: int, network: str) -> dict[str, Any]:
    return {
        "Name": name,
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}, "Networks": [{"Target": network}]},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "UpdateConfig": {"Parallelism": 10, "Monitor": 1_000_000, "Order": "start-first"},
    }


async def until(condition: Callable[[], bool], what: str, deadline: float = DEADLINE) -> None:
    try:
        async with asyncio.timeout(deadline):
            while not condition():
                await asyncio.sleep(POLL)
    except TimeoutError:
        raise AssertionError(f"{what}: not within {deadline:g} s") from None


@pytest.fixture
def managers(tmp_path: Path) -> Iterator[Managers]:
    with contextlib.closing(Managers(tmp_path)) as started:
        yield started


@contextlib.asynccontextmanager
async def a_run(managers: Managers, agents: int) -> AsyncIterator[Run]:
    """A cluster with so many agents, all of them connected."""
    run = Run(managers, managers.prepare_with(agents - MANAGERS))
    before = open_sockets()
    try:
        await run.connect()
        yield run
    finally:
        # First the managers: a connection ends at once when its other end is gone. uvloop's loop cannot be closed
        # while there are connections.
        managers.close()
        await asyncio.gather(*(node.close() for node in run.nodes))
        await until(lambda: open_sockets() <= before, "all connections to end", CLOSED_WITHIN)


def open_sockets() -> int:
    """Of this process."""
    count = 0
    for entry in os.scandir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):
            count += os.readlink(entry.path).startswith("socket:")
    return count


async def measure(managers: Managers, agents: int, note: Callable[[Run], None]) -> None:
    """Run all steps with so many agents, and `note` each."""
    async with a_run(managers, agents) as run:
        run.note = note
        async with api_of(managers.socket(run.leader)) as api:
            await run.create(api)
            await run.update(api)
        await run.lose_leader()
        async with api_of(managers.socket(run.leader)) as api:
            await run.remove(api)


@pytest.mark.benchmark
@pytest.mark.timeout(5 * DEADLINE)
@pytest.mark.parametrize("agents", SIZES)
def test_agents(request: pytest.FixtureRequest, managers: Managers, all_nodes_here: None, agents: int) -> None:
    directory: Path = session_of(request.config).options.report_dir or DEFAULT_DIRECTORY
    directory.mkdir(parents=True, exist_ok=True)

    def note(run: Run) -> None:
        (directory / f"agents-{agents}.json").write_text(json.dumps(run.figures, indent=1) + "\n")
        last = dataclasses.asdict(run.steps[-1])
        row = {key: value if isinstance(value, str) else f"{value:.4g}" for key, value in last.items()}
        rest = ", ".join(f"{key} {value}" for key, value in run.figures.items() if key != "steps")
        print_past_capture(request.config, f"{table_of([row])}\n{rest}")

    uvloop.run(measure(managers, agents, note))


@pytest.mark.timeout(120)
def test_a_few_agents(managers: Managers, all_nodes_here: None) -> None:
    """The same in a few seconds: everything begins and ends as asked, and each node hears little of it."""

    async def scenario() -> Run:
        async with a_run(managers, MANAGERS + 1) as run, api_of(managers.socket(run.leader)) as api:
            await run.create(api)
            await run.remove(api)
        return run

    create, remove = uvloop.run(scenario()).steps
    # Sent whole after every change, the assignments would be 100 kB.
    assert create.bytes_per_task + remove.bytes_per_task < 30_000
