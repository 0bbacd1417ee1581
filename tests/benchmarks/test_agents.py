"""The leader's cost per agent: N real agents with in-memory engines, and three real managers.

`AGENTS=100,1000 pytest -m benchmark tests/benchmarks/test_agents.py` runs each size in turn. It creates services until
there are two tasks per node (`AGENTS_TASKS`), updates one of 100 replicas, kills the leader, and removes everything.
`agents-N.json` is rewritten after each step.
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
from tests.benchmarks.markdown import table_of
from tests.benchmarks.result_log import DEFAULT_DIRECTORY, print_uncaptured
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
JOIN_BATCH = 50
"""The number of nodes that join at once."""
POLL = 0.1
SESSION_TIMEOUT = 60.0
"""The timeout in seconds between agents and managers."""
DEADLINE = float(os.environ.get("AGENTS_DEADLINE", "600"))
"""Seconds for each step."""
CLOSE_TIMEOUT = 60.0
"""Seconds for the connections of all nodes to end."""


@dataclasses.dataclass(frozen=True)
class Step:
    """The cost of one step. Times are seconds; the leader's figures cover its process."""

    name: str
    tasks: int
    """The number of tasks that the step started or stopped."""
    seconds: float
    leader_cpu_per_task: float
    bytes_per_task: float
    messages_per_task: float
    longest_stall: float
    """The longest stall of the leader's event loop, in wall-clock time."""
    longest_work: float
    """The same in CPU time, which excludes delays from other load on the machine."""


class Managers(ProcessTarget):
    """Three managers that record their resource usage."""

    program = "tests.benchmarks.measured_manager"

    def costs(self, name: str) -> list[dict[str, float]]:
        """What the manager has written, oldest first."""
        lines = (self._directory / name / measured_manager.FILE_NAME).read_text().splitlines()
        return [json.loads(line) for line in lines if line.endswith("}")]

    def prepare_with(self, workers: int) -> list[MemoryNode]:
        """Start a cluster with this many workers; return all its nodes, not yet started."""
        network = f"127.{1 + os.getpid() // 250 % 250}.{os.getpid() % 250}"
        prepare_group(self._directory, network)
        cluster = msgspec.json.decode((self._directory / CLUSTER_FILE).read_bytes(), type=Cluster)
        # A node is down after three missed heartbeats.
        cluster = replace(cluster, spec=ClusterSpec(heartbeat_period=SESSION_TIMEOUT / 3))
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
        batches += [list(map(AddNode, members[at : at + JOIN_BATCH])) for at in range(0, workers, JOIN_BATCH)]
        encoded = [encode_batch(Batch(0.0, tuple(batch))) for batch in batches]
        (self._directory / BOOTSTRAP_FILE).write_bytes(b"\n".join(encoded))
        self.restart(self.managers)
        return nodes


class Api:
    """The Docker API of one manager."""

    def __init__(self, http: aiohttp.ClientSession) -> None:
        self._http = http

    async def request(self, method: str, path: str, body: object = None) -> Any:
        """Return the response's JSON, or None. Retries while there is no leader: elections are counted elsewhere."""
        end = time.monotonic() + DEADLINE
        while True:
            async with self._http.request(method, f"http://docker/v1.45{path}", json=body) as response:
                text = await response.text()
            if response.ok:
                return json.loads(text) if text else None
            if response.status in (404, 409):  # an earlier attempt succeeded
                return None
            is_leaderless = "leader" in text and time.monotonic() < end
            assert is_leaderless, f"{method} {path}: {response.status} {text}"
            await asyncio.sleep(POLL)


@contextlib.asynccontextmanager
async def api_of(socket: Path) -> AsyncIterator[Api]:
    connector = aiohttp.UnixConnector(str(socket))
    async with aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(DEADLINE)) as http:
        yield Api(http)


SOURCE: contextvars.ContextVar[str] = contextvars.ContextVar("SOURCE")


def simulate_all_nodes(patch: pytest.MonkeyPatch) -> None:
    """Let one process act as all nodes.

    Every agent connects from its node's address, because the managers count connections by address. Its timeouts are
    longer, because it shares a CPU with a thousand other agents.
    """
    connector = aiohttp.TCPConnector

    def bound(**options: Any) -> aiohttp.TCPConnector:
        return connector(**options, local_addr=(SOURCE.get(), 0))

    patch.setattr("aiohttp.client.TCPConnector", bound)
    patch.setattr(session, "CONNECT_TIMEOUT_S", SESSION_TIMEOUT)
    patch.setattr(session, "PING_PERIOD_S", SESSION_TIMEOUT)


@pytest.fixture
def simulated_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    simulate_all_nodes(monkeypatch)


class Run:
    """One run. `steps` are done in the order of their methods."""

    def __init__(self, managers: Managers, nodes: Sequence[MemoryNode]) -> None:
        self.managers = managers
        self.nodes = nodes
        self.steps: list[Step] = []
        self.tasks = len(nodes) * TASKS_PER_NODE
        self.leader = ""
        self.on_step: Callable[[Run], None] = lambda run: None
        """Called after each step."""

    async def connect(self) -> None:
        for number, node in enumerate(self.nodes, start=1):
            SOURCE.set(node.address)
            node.start()
            if number % JOIN_BATCH == 0:
                await until(
                    lambda started=self.nodes[:number]: all(each.manager for each in started), "agents to connect"
                )
        await until(lambda: all(node.manager for node in self.nodes), "all agents to have a session")
        self.leader = self._find_leader()

    async def create(self, api: Api) -> None:
        """Create services until there are `TASKS_PER_NODE` tasks per node. The first has the most replicas."""
        replicas = [min(MANY_REPLICAS, self.tasks)]
        replicas += [REPLICAS] * ((self.tasks - replicas[0]) // REPLICAS)
        async with self._step("create", self.tasks):
            for number, count in enumerate(replicas):
                if (number - 1) % SERVICES_PER_NETWORK == 0 or number == 0:
                    network = f"net{number}"
                    subnet = f"10.{100 + number // 16}.{number % 16 * 16}.0/20"
                    await api.request("POST", "/networks/create", network_spec(network, subnet))
                await api.request("POST", "/services/create", service_spec(f"service{number}", count, network))
            await self._until_running(api, sum(replicas))
        self.tasks = sum(replicas)

    async def update(self, api: Api) -> None:
        """Update the image of the service with the most replicas."""
        (service,) = await api.request("GET", '/services?filters={"name":["service0"]}')
        count = service["Spec"]["Mode"]["Replicated"]["Replicas"]
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2"
        async with self._step("update", count):
            path = f"/services/{service['ID']}/update?version={service['Version']['Index']}"
            await api.request("POST", path, service["Spec"])
            await until(lambda: self._running("web:2") == count, f"{count} updated tasks")
            await self._until_running(api, self.tasks)

    async def kill_leader(self) -> None:
        """Kill the leader, and wait until all agents have a session with the next one."""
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
        self._record_step("lose the leader", len(self.nodes), began, seconds)
        assert self._containers() == containers, "tasks were touched by a change of the leader"

    async def remove(self, api: Api) -> None:
        async with self._step("remove", self.tasks):
            for service in await api.request("GET", "/services"):
                await api.request("DELETE", f"/services/{service['ID']}")
            await until(lambda: not self._containers(), "all containers to be gone")

    @contextlib.asynccontextmanager
    async def _step(self, name: str, tasks: int) -> AsyncIterator[None]:
        began = time.monotonic()
        yield
        self._record_step(name, tasks, began, time.monotonic() - began)

    def _record_step(self, name: str, tasks: int, began: float, seconds: float) -> None:
        lines = self.managers.costs(self.leader)
        before = max((line for line in lines if line["at"] <= began), key=lambda line: line["at"], default=lines[0])
        during = [line for line in lines if line["at"] > began] or lines[-1:]
        spent = {key: (during[-1][key] - before[key]) / tasks for key in ("cpu", "bytes", "messages")}
        stall, busy = (max(line[key] for line in during) for key in ("stall", "busy"))
        self.steps.append(Step(name, tasks, seconds, spent["cpu"], spent["bytes"], spent["messages"], stall, busy))
        self.on_step(self)

    @property
    def figures(self) -> dict[str, Any]:
        """The results so far."""
        terms = {term for _, term in self.managers.leaderships(0)}
        expected_terms = 1 + any(step.name == "lose the leader" for step in self.steps)
        return {
            "agents": len(self.nodes),
            "tasks": self.tasks,
            "steps": [dataclasses.asdict(step) for step in self.steps],
            "elections_unasked": len(terms) - expected_terms,
            "leader_memory": max(self.managers.costs(name)[-1]["memory"] for name in self.managers.managers),
        }

    def _find_leader(self) -> str:
        """The manager that the agents have their sessions with."""
        host = (self.nodes[0].manager or "").rpartition(":")[0]
        return next(node.node_id for node in self.nodes if node.address == host)

    async def _until_running(self, api: Api, count: int) -> None:
        """Wait until `count` containers run and the managers report them."""
        await until(lambda: self._running() == count, f"{count} running tasks")
        known = 0
        while known != count:
            # This request costs the leader more as the number of tasks grows.
            await asyncio.sleep(POLL + count / 5000)
            services = await api.request("GET", "/services?status=true")
            known = sum(service["ServiceStatus"]["RunningTasks"] for service in services)

    def _running(self, image: str = "") -> int:
        running = (task for node in self.nodes for task in node.running())
        return sum(task.spec.container.image.startswith(image) for task in running)

    def _containers(self) -> set[str]:
        return {task_id for node in self.nodes for task_id in node.engine.containers}


def network_spec(name: str, subnet: str) -> dict[str, Any]:
    return {"Name": name, "Driver": "overlay", "IPAM": {"Config": [{"Subnet": subnet}]}}


def service_spec(name: str, replicas: int, network: str) -> dict[str, Any]:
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
async def connected_run(managers: Managers, agents: int) -> AsyncIterator[Run]:
    """A cluster with this many connected agents."""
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
        await until(lambda: open_sockets() <= before, "all connections to end", CLOSE_TIMEOUT)


def open_sockets() -> int:
    """The number of this process's open sockets."""
    count = 0
    for entry in os.scandir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):
            count += os.readlink(entry.path).startswith("socket:")
    return count


async def measure(managers: Managers, agents: int, on_step: Callable[[Run], None]) -> None:
    """Run all steps with this many agents, and call `on_step` after each."""
    async with connected_run(managers, agents) as run:
        run.on_step = on_step
        async with api_of(managers.socket(run.leader)) as api:
            await run.create(api)
            await run.update(api)
        await run.kill_leader()
        async with api_of(managers.socket(run.leader)) as api:
            await run.remove(api)


@pytest.mark.benchmark
@pytest.mark.timeout(5 * DEADLINE)
@pytest.mark.parametrize("agents", SIZES)
def test_agents(request: pytest.FixtureRequest, managers: Managers, simulated_nodes: None, agents: int) -> None:
    directory: Path = session_of(request.config).options.report_dir or DEFAULT_DIRECTORY
    directory.mkdir(parents=True, exist_ok=True)

    def on_step(run: Run) -> None:
        (directory / f"agents-{agents}.json").write_text(json.dumps(run.figures, indent=1) + "\n")
        last = dataclasses.asdict(run.steps[-1])
        row = {key: value if isinstance(value, str) else f"{value:.4g}" for key, value in last.items()}
        rest = ", ".join(f"{key} {value}" for key, value in run.figures.items() if key != "steps")
        print_uncaptured(request.config, f"{table_of([row])}\n{rest}")

    uvloop.run(measure(managers, agents, on_step))


@pytest.mark.timeout(120)
def test_a_few_agents(managers: Managers, simulated_nodes: None) -> None:
    """A short variant: tasks start and stop as requested, and each node receives little data."""

    async def scenario() -> Run:
        async with connected_run(managers, MANAGERS + 1) as run, api_of(managers.socket(run.leader)) as api:
            await run.create(api)
            await run.remove(api)
        return run

    create, remove = uvloop.run(scenario()).steps
    # Full assignments after every change, instead of deltas, would be 100 kB.
    assert create.bytes_per_task + remove.bytes_per_task < 30_000
