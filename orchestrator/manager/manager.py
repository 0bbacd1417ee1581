"""A manager: wires together the components that run only on nodes that store the cluster state."""

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any

from aiohttp import web

from orchestrator import clock, identity
from orchestrator.control.allocator.networks import subnets_of_nodes
from orchestrator.control.loop import Reconciler
from orchestrator.interfaces import SecretVault, Store
from orchestrator.manager.access import AuthorizationMiddleware
from orchestrator.manager.dispatch_rules import Observations
from orchestrator.manager.dispatcher import Dispatcher
from orchestrator.manager.forwarding import FORWARD_PREFIX, Forwarder, LeaderTracker
from orchestrator.manager.host_prober import HostProber
from orchestrator.manager.joining import MembershipHandlers
from orchestrator.manager.leader_loop import LeaderLoop
from orchestrator.manager.leaving import LeaveHandler
from orchestrator.manager.listener import Listener
from orchestrator.manager.node_updates import NodeUpdates
from orchestrator.manager.roles import RoleManager
from orchestrator.manager.secret_vault import AesGcmVault
from orchestrator.model.cluster import RootRotation
from orchestrator.model.errors import Unavailable
from orchestrator.model.limits import MAX_API_BODY_BYTES
from orchestrator.model.session import LogFrame, LogRequest
from orchestrator.pki import roots
from orchestrator.pki.autolock import new_unlock_key
from orchestrator.state.actions import Action
from orchestrator.state.cluster_state import ClusterState
from orchestrator.supervision import cancel_and_wait, start_supervised

SHUTDOWN_TIMEOUT_S = 1.0


class Manager:
    """Serves joins, sessions and forwarded API requests on the management port, and runs the leader loop."""

    def __init__(
        self,
        store: Store,
        *,
        server_tls: Callable[[], ssl.SSLContext],
        client_tls: Callable[[], ssl.SSLContext],
        secrets_key: str,
        add_raft_member: Callable[[str], Awaitable[None]],
        remove_raft_member: Callable[[str], Awaitable[None]],
        voters: Callable[[], Collection[str]],
        api: web.Application,
    ) -> None:
        self._store = store
        self._server_tls = server_tls
        self._vault = AesGcmVault(secrets_key)
        self._observations = Observations()
        self._leader_loop = LeaderLoop(store, self._observations, Reconciler())
        self._host_prober = HostProber(self._leader_loop.context, self._observations, self._leader_loop.wake)
        self._leader_tracker = LeaderTracker(store)
        self._forwarder = Forwarder(self._leader_tracker, client_tls)
        self._dispatcher = Dispatcher(
            store,
            self._observations,
            vault=self._vault,
            wake_leader_loop=self._leader_loop.wake,
            manager_addresses=self.manager_addresses,
        )
        self._updates = NodeUpdates(store, voters, self._observations.level_of)
        self._roles = RoleManager(store, remove_raft_member, voters)
        self._joining = MembershipHandlers(
            store,
            add_raft_member=add_raft_member,
            leave_handler=LeaveHandler(store, self._roles.demote),
            manager_addresses=self.manager_addresses,
            secrets_key=secrets_key,
        )
        self._runner = web.AppRunner(self._application(api), shutdown_timeout=SHUTDOWN_TIMEOUT_S)
        self._listener: Listener | None = None
        self._background_tasks: list[asyncio.Task[None]] = []

    # The API's interface to a manager: see `ClusterBackend` --------------------------------------------------

    @property
    def state(self) -> ClusterState:
        return self._store.state

    @property
    def is_leader(self) -> bool:
        return self._store.is_leader

    @property
    def has_recent_quorum(self) -> bool:
        return self._store.has_recent_quorum

    @property
    def leader_node_id(self) -> str | None:
        """The leader's node id, if known."""
        leader = self._store.leader_address
        return next((node.id for node in self._store.state.managers if node.address == leader), None)

    @property
    def node_subnets(self) -> frozenset[str]:
        """The subnets of the nodes' host interfaces, as reported to the leader."""
        return subnets_of_nodes(self._observations.by_node.values())

    @property
    def vault(self) -> SecretVault:
        return self._vault

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        return self._store.subscribe(callback)

    async def confirm_leadership(self, *, follower_reads: bool = False) -> bool:
        return await self._leader_tracker.read_barrier(follower_reads=follower_reads)

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit a batch; see `Store.propose` and `NodeUpdates`."""
        await self._updates.propose(actions)

    async def forward(self, request: web.Request) -> web.StreamResponse:
        return await self._forwarder.forward(request)

    async def request_leader(self, method: str, path: str, params: Mapping[str, str]) -> Any:
        return await self._forwarder.query(method, path, params)

    def logs(self, requests: Sequence[LogRequest]) -> AsyncIterator[LogFrame]:
        tasks = self._store.state.tasks
        located = [(tasks[request.task_id].node_id, request) for request in requests if request.task_id in tasks]
        return self._dispatcher.log_broker.logs(located)

    async def standalone_containers(self, network_id: str) -> Mapping[str, str]:
        ready = [node for node in self._store.state.nodes.values() if node.is_ready]
        responses = await asyncio.gather(*(self._dispatcher.attachment_broker.query(node.id) for node in ready))
        found = ((node, response.get(network_id)) for node, response in zip(ready, responses, strict=True))
        return {node.description.hostname: name for node, name in found if name is not None}

    def new_id(self) -> str:
        return identity.new_id()

    def new_unlock_key(self) -> str:
        return new_unlock_key()

    def new_root(self, certificate: str, key: str) -> RootRotation:
        """A rotation to this root CA (both PEM), or to a generated one if both are empty. Raises `InvalidArgument`."""
        cluster = self._store.state.cluster
        if cluster is None:
            raise Unavailable("this manager has no cluster yet")
        return roots.rotation_to(cluster, certificate, key, clock.now())

    def new_secret(self) -> str:
        return identity.new_secret()

    def now(self) -> float:
        return self._store.now()

    # Lifecycle ---------------------------------------------------------------------------------------------

    def manager_addresses(self) -> tuple[str, ...]:
        """ "address:port" of all managers, in order of address."""
        return tuple(sorted(node.management_address for node in self._store.state.managers))

    async def start(self, address: str, port: int) -> None:
        """Start listening, and start the background tasks. Raises `OSError` if the address cannot be bound."""
        await self._runner.setup()
        assert self._runner.server is not None
        self._listener = Listener(self._runner.server, self._server_tls, is_member_address=self._is_member_address)
        self._listener.start(address, port)
        self._background_tasks = [
            start_supervised(self._leader_loop.run, "leader loop"),
            start_supervised(self._dispatcher.run, "dispatcher"),
            start_supervised(self._host_prober.run, "silent node monitor"),
            start_supervised(self._roles.run, "role manager"),
        ]

    @property
    def port(self) -> int:
        assert self._listener is not None
        return self._listener.port

    async def close(self) -> None:
        """Stop the background tasks and the server. The caller owns the store and closes it."""
        await cancel_and_wait(*self._background_tasks)
        if self._listener is not None:
            await self._listener.close()
        await self._runner.cleanup()
        await self._forwarder.close()
        self._leader_tracker.close()
        self._updates.close()

    def _application(self, api: web.Application) -> web.Application:
        access = AuthorizationMiddleware(self._store, self.confirm_leadership)
        application = web.Application(middlewares=[access.check], client_max_size=MAX_API_BODY_BYTES)
        application.router.add_get("/ca", self._handle_ca)
        application.router.add_post("/join", self._joining.handle_join)
        application.router.add_post("/raft", self._joining.handle_raft_member)
        application.router.add_post("/renew", self._joining.handle_renew)
        application.router.add_post("/leave", self._joining.handle_leave)
        application.router.add_get("/session", self._dispatcher.handle_session)
        application.add_subapp(FORWARD_PREFIX, api)
        return application

    def _is_member_address(self, address: str) -> bool:
        return any(node.address == address for node in self._store.state.nodes.values())

    async def _handle_ca(self, _: web.Request) -> web.StreamResponse:
        """GET /ca: the root certificate. It is public; the client verifies it against the join token."""
        cluster = self._store.state.cluster
        if cluster is None:
            return web.Response(status=503, text="this manager has no cluster yet")
        return web.Response(text=cluster.ca_certificate, content_type="application/x-pem-file")
