"""Fakes of the HTTP layer's dependencies: a single-process cluster that applies actions immediately.

No control loop runs, so tests set task states themselves. The clock moves only when a test sets it.
"""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from aiohttp import web

from orchestrator.api.backend import ENGINE_TIMEOUT_S, InitOptions, JoinOptions, LocalNode, LocalNodeState
from orchestrator.api.errors import EngineResponseError
from orchestrator.identity import base36
from orchestrator.model.cluster import Cluster, ClusterSpec, RootRotation
from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.errors import InvalidArgument, NoLeader, Unavailable, WrongKey
from orchestrator.model.network import INGRESS_NETWORK_NAME, Network, NetworkConfiguration
from orchestrator.model.node import Availability, Node, NodeDescription, NodeRole, NodeSpec, NodeState, Reachability
from orchestrator.model.replacing import replace
from orchestrator.model.resolver_settings import ResolverSettings
from orchestrator.model.service import Resources
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.state import actions as act
from orchestrator.state.apply import apply
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.levels import MAX_FEATURE_LEVEL

START = 1_795_459_831.5
"""The initial time of the fake clock: 2026-11-23T18:50:31.5Z."""
UNLOCK_KEY = "SWMKEY-1-" + "k" * 43
_TOKEN = "SWMTKN-1-" + "3" * 50 + "-{}"


class FakeVault:
    """An `interfaces.SecretVault` without encryption: a sealed value is the ID followed by the reversed payload."""

    def seal(self, secret_id: str, payload: bytes) -> bytes:
        return secret_id.encode() + payload[::-1]

    def open(self, secret_id: str, sealed: bytes) -> bytes:
        """Return the payload. Raises `Unavailable` if it was sealed for another secret."""
        if not sealed.startswith(secret_id.encode()):
            raise Unavailable(f"secret {secret_id} cannot be decrypted with this manager's key")
        return sealed.removeprefix(secret_id.encode())[::-1]


@dataclass
class FakeClusterBackend:
    """A manager that applies proposals immediately, or raises the errors in `failures`."""

    state: ClusterState = field(default_factory=lambda: ClusterState(MAX_FEATURE_LEVEL))
    is_leader: bool = True
    has_recent_quorum: bool = False
    has_leader: bool = True
    leader_node_id: str | None = None
    time: float = START
    failures: list[Exception] = field(default_factory=list)
    """Errors that the next proposals raise, one each, instead of being applied."""
    proposed: list[tuple[act.Action, ...]] = field(default_factory=list)
    forwarded: list[tuple[str, str]] = field(default_factory=list)
    """(method, path) of the requests forwarded to the leader."""
    subscribers: list[Callable[[], None]] = field(default_factory=list)
    attachments: dict[str, dict[str, str]] = field(default_factory=dict)
    """Network ID -> hostname -> name of an attached standalone container."""
    node_subnets: frozenset[str] = frozenset()
    log_frames: Callable[[LogRequest], Sequence[LogFrame]] = lambda request: ()
    _ids: "itertools.count[int]" = field(default_factory=lambda: itertools.count(1))

    @property
    def vault(self) -> "FakeVault":
        return FakeVault()

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Schedule the callback after every applied batch."""
        loop = asyncio.get_running_loop()

        def notify() -> None:
            loop.call_soon_threadsafe(callback)

        self.subscribers.append(notify)
        return lambda: self.subscribers.remove(notify)

    async def confirm_leadership(self, *, follower_reads: bool = False) -> bool:
        """Return `is_leader`; there is only one replica. Raises `NoLeader` if `has_leader` is false."""
        if not self.has_leader:
            raise NoLeader
        return self.is_leader

    async def propose(self, actions: Sequence[act.Action]) -> None:
        """Apply the actions as one batch."""
        if self.failures:
            raise self.failures.pop(0)
        self.apply(*actions)

    def apply(self, *actions: act.Action) -> None:
        """Apply a batch as if it had been committed, and notify the subscribers."""
        apply(self.state, act.Batch(at=self.time, actions=actions))
        self.proposed.append(actions)
        for callback in list(self.subscribers):
            callback()

    async def standalone_containers(self, network_id: str) -> Mapping[str, str]:
        return self.attachments.get(network_id, {})

    def new_id(self) -> str:
        """A deterministic ID; IDs differ in their first digit."""
        return base36(next(self._ids) * 7_919**10, 25)[::-1]

    def new_secret(self) -> str:
        """A deterministic secret for a join token."""
        return base36(next(self._ids), 25)

    def new_unlock_key(self) -> str:
        """A deterministic unlock key."""
        return "SWMKEY-1-" + base36(next(self._ids), 43)

    def new_root(self, certificate: str, key: str) -> RootRotation:
        """A root rotation with placeholder values."""
        if certificate and key == "bad":
            raise InvalidArgument("certificate key mismatch")
        return RootRotation(certificate or "", key, "cross-signed", digest="4" * 50, issuer_public_key="new")

    def now(self) -> float:
        return self.time

    async def forward(self, request: web.Request) -> web.StreamResponse:
        """Record the request and respond in place of the leader."""
        self.forwarded.append((request.method, request.path))
        return web.json_response({"forwarded": request.path})

    async def request_leader(self, method: str, path: str, params: Mapping[str, str]) -> Any:
        """Record the request and respond as if the leader had pruned one network."""
        self.forwarded.append((method, path))
        return {"NetworksDeleted": ["leaders"]}

    async def logs(self, requests: Sequence[LogRequest]) -> AsyncIterator[LogFrame]:
        """Yield the frames of `log_frames` for each request, followed by an end frame."""
        for request in requests:
            for frame in self.log_frames(request):
                yield replace(frame, request_id=request.request_id)
            yield LogFrame(request_id=request.request_id, end=True)


@dataclass
class FakeLifecycle:
    """A node that initializes and joins clusters in memory."""

    local: LocalNode = field(default_factory=LocalNode)
    backend: FakeClusterBackend | None = None
    join_error: Exception | None = None
    network_configuration: NetworkConfiguration = field(default_factory=NetworkConfiguration)
    get_consensus: Callable[[], ConsensusStatus | None] = lambda: None

    @property
    def raft_status(self) -> ConsensusStatus | None:
        return self.get_consensus()

    def cluster(self) -> FakeClusterBackend | None:
        """The cluster accessor to pass to `create_app`."""
        return self.backend

    async def init(self, options: InitOptions) -> str:
        """Initialize a single-node cluster."""
        address = options.addresses.advertise.partition(":")[0] or "127.0.0.1"
        if not address[0].isdigit():
            raise InvalidArgument("must specify a valid IP address or interface name")
        self.backend = single_node_cluster(options.spec, address, options.availability)
        node_id = self.backend.leader_node_id or ""
        self.local = LocalNode(
            LocalNodeState.ACTIVE, node_id, address, is_manager=True, managers=((node_id, f"{address}:2377"),)
        )
        return node_id

    async def join(self, options: JoinOptions) -> None:
        """Join as a worker, or raise `join_error`."""
        if self.join_error is not None:
            raise self.join_error
        self.local = LocalNode(
            LocalNodeState.ACTIVE, "w" * 25, "127.0.0.2", managers=(("m" * 25, options.remote_managers[0]),)
        )

    async def unlock(self, key: str) -> None:
        """Become active again if the key is `UNLOCK_KEY`."""
        if key != UNLOCK_KEY:
            raise WrongKey
        self.local = replace(self.local, state=LocalNodeState.ACTIVE)

    async def leave(self) -> None:
        self.local = LocalNode()
        self.backend = None


@dataclass
class FakeEngineClient:
    """An engine client with canned responses by path."""

    handle: Callable[[str, str, Mapping[str, str], Mapping[str, Any] | None], Any] | None = None
    """Handles `request`; called with (method, path, query, body)."""
    requests: list[tuple[str, str, dict[str, str], Mapping[str, Any] | None]] = field(default_factory=list)
    responses: dict[str, dict[str, Any]] = field(
        default_factory=lambda: {
            "/info": {"ID": "engine", "Name": "n1", "OSType": "linux", "Swarm": {"LocalNodeState": "inactive"}},
            "/version": {
                "Version": "26.1.5",
                "ApiVersion": "1.45",
                "MinAPIVersion": "1.24",
                "Components": [{"Name": "Engine", "Version": "26.1.5", "Details": {"ApiVersion": "1.45"}}],
            },
        }
    )

    resolver_files: dict[str, ResolverSettings] = field(default_factory=dict)
    """Path -> the settings in that resolv.conf."""
    managed_mount_dirs: tuple[str, ...] = ("/run/own",)
    lines: list[bytes] = field(default_factory=list)
    """The lines that `stream` yields."""
    stream_ends: asyncio.Event = field(default_factory=asyncio.Event)
    """A test sets this event to end `stream`."""

    def warnings(self) -> list[str]:
        return []

    async def get_json(self, path: str) -> dict[str, Any]:
        """Return a copy of the canned response. Raises `Unavailable` if there is none."""
        if path not in self.responses:
            raise Unavailable("the engine does not respond")
        return dict(self.responses[path])

    async def request(
        self,
        method: str,
        path: str,
        params: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        timeout_s: float = ENGINE_TIMEOUT_S,
    ) -> Any:
        """Delegate to `handle`; without a handler, respond like an engine that has no local networks."""
        self.requests.append((method, path, dict(params or {}), body))
        if self.handle is not None:
            return self.handle(method, path, params or {}, body)
        if (method, path) == ("GET", "/networks"):
            return []
        raise EngineResponseError(HTTPStatus.NOT_FOUND, f"network {path.split('/')[2]} not found")

    async def resolv_conf(self, settings: ResolverSettings) -> str:
        """Record the settings and return the path of their resolv.conf."""
        path = f"/resolv.conf.{len(self.resolver_files)}"
        self.resolver_files[path] = settings
        return path

    @contextlib.asynccontextmanager
    async def stream(self, path: str, params: Mapping[str, str]) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yield `lines`, then block until `stream_ends` is set."""
        self.requests.append(("GET", path, dict(params), None))

        async def lines() -> AsyncIterator[bytes]:
            for line in self.lines:
                yield line
            await self.stream_ends.wait()

        yield lines()


def single_node_cluster(
    spec: ClusterSpec | None = None, address: str = "127.0.0.1", availability: Availability = Availability.ACTIVE
) -> FakeClusterBackend:
    """An initialized cluster with the ingress network and one manager, "n1", which is the leader."""
    backend = FakeClusterBackend()
    cluster = Cluster(
        id=backend.new_id(),
        spec=spec or ClusterSpec(),
        worker_token=_TOKEN.format("w" * 25),
        manager_token=_TOKEN.format("m" * 25),
    )
    ingress = Network(backend.new_id(), INGRESS_NETWORK_NAME, subnet="10.0.0.0/24", vni=4096, ingress=True)
    backend.apply(act.CreateCluster(cluster), act.CreateNetwork(ingress))
    backend.leader_node_id = add_node(backend, "n1", NodeRole.MANAGER, address, availability)
    return backend


def add_node(
    backend: FakeClusterBackend,
    hostname: str,
    role: NodeRole = NodeRole.WORKER,
    address: str = "127.0.0.2",
    availability: Availability = Availability.ACTIVE,
) -> str:
    """Add a ready node and return its ID."""
    node = Node(
        id=backend.new_id(),
        spec=NodeSpec(role=role, availability=availability),
        description=NodeDescription(
            hostname,
            engine_version="26.1.5",
            resources=Resources(nano_cpus=2_000_000_000, memory_bytes=8 * 2**30),
            plugins=(("Network", "overlay"), ("Volume", "local")),
        ),
        address=address,
        role=role,
        state=NodeState.READY,
        reachability=Reachability.REACHABLE if role is NodeRole.MANAGER else Reachability.UNKNOWN,
    )
    backend.apply(act.AddNode(node))
    return node.id
