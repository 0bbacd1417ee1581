"""Admits nodes: checks the token, signs the certificate, adds the node to the state and managers to the Raft group.

A manager joins in two steps: first as a node (`/join`), then, when its Raft transport listens, as a voter (`/raft`).
Adding a voter that does not respond yet could cost the cluster its quorum.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import wraps

import msgspec
from aiohttp import web

from orchestrator import clock
from orchestrator.admission.network_admission import check_node_address
from orchestrator.interfaces import Store
from orchestrator.manager.access import node_id_of
from orchestrator.manager.access_rules import check_feature_level
from orchestrator.manager.leaving import LeaveHandler
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import ClusterError, InvalidArgument, Unavailable
from orchestrator.model.limits import MAX_JOIN_BYTES
from orchestrator.model.network import is_ipv4
from orchestrator.model.node import Node, NodeRole, NodeSpec, Reachability
from orchestrator.model.session import JoinReply, JoinRequest, RenewRequest
from orchestrator.pki import authority
from orchestrator.state.actions import AddNode, SetNodeRole
from orchestrator.state.levels import MIN_FEATURE_LEVEL

logger = logging.getLogger(__name__)

_Handler = Callable[["MembershipHandlers", web.Request], Awaitable[web.StreamResponse]]


def _with_error_responses(handler: _Handler) -> _Handler:
    """Convert a handler's errors to one-line 400 or 503 responses."""

    @wraps(handler)
    async def wrapper(joining: "MembershipHandlers", request: web.Request) -> web.StreamResponse:
        try:
            return await handler(joining, request)
        except (ValueError, RecursionError, InvalidArgument) as error:
            return web.Response(status=400, text=str(error))
        except ClusterError as error:
            return web.Response(status=503, text=str(error))

    return wrapper


class MembershipHandlers:
    """The leader's membership endpoints. `AuthorizationMiddleware` has already authorized the requests."""

    def __init__(
        self,
        store: Store,
        *,
        add_raft_member: Callable[[str], Awaitable[None]],
        leave_handler: LeaveHandler,
        manager_addresses: Callable[[], tuple[str, ...]],
        secrets_key: str,
    ) -> None:
        self._store = store
        self._add_raft_member = add_raft_member
        self._leave_handler = leave_handler
        self._manager_addresses = manager_addresses
        self._secrets_key = secrets_key
        # Raft allows one membership change at a time.
        self._membership_lock = asyncio.Lock()

    @_with_error_responses
    async def handle_join(self, request: web.Request) -> web.StreamResponse:
        """POST /join: respond to a `JoinRequest` with a `JoinReply`."""
        body = msgspec.json.decode(await _read(request), type=JoinRequest)
        return _json(await self._admit(body, request.remote))

    @_with_error_responses
    async def handle_raft_member(self, request: web.Request) -> web.StreamResponse:
        """POST /raft: add the calling manager as a voter."""
        node_id = node_id_of(request)
        check_feature_level(self._store.state, int(await _read(request) or MIN_FEATURE_LEVEL))
        node = self._store.state.node(node_id)
        if node.spec.role is not NodeRole.MANAGER:
            raise InvalidArgument(f"node {node_id} has not been promoted to manager")
        async with self._membership_lock:
            await self._add_raft_member(node.address)
        if node.role is not NodeRole.MANAGER:
            await self._store.propose((SetNodeRole(node_id, NodeRole.MANAGER),))
            logger.info("promoted node=%s", node_id)
        return web.Response(status=204)

    @_with_error_responses
    async def handle_renew(self, request: web.Request) -> web.StreamResponse:
        """POST /renew: respond to a `RenewRequest` with a `JoinReply` whose certificate has the node's current role."""
        node_id = node_id_of(request)
        body = msgspec.json.decode(await _read(request), type=RenewRequest)
        cluster, node = self._cluster(), self._store.state.node(node_id)
        role = node.certificate_role
        certificate = authority.sign(cluster, body.certificate_request, node_id, role, clock.now())
        logger.info("certificate renewed node=%s role=%s", node_id, role)
        return _json(self._reply(cluster, node, role, certificate))

    @_with_error_responses
    async def handle_leave(self, request: web.Request) -> web.StreamResponse:
        """POST /leave: respond once the calling node may stop its containers."""
        await self._leave_handler.drain(node_id_of(request))
        return web.Response(status=204)

    async def _admit(self, body: JoinRequest, remote_address: str | None) -> JoinReply:
        cluster = self._cluster()
        role = authority.verify_token(cluster, body.token)
        if not is_ipv4(body.address) or not is_ipv4(body.description.data_path_address or body.address):
            # Every node programs this address into its kernel, so it is validated even with a valid token.
            raise InvalidArgument("the node's address is not an IPv4 address")
        node_id = authority.node_id_for(body.certificate_request)
        node = self._store.state.nodes.get(node_id)
        if role is NodeRole.MANAGER:
            check_feature_level(self._store.state, body.level)
        if node is None:
            check_node_address(self._store.state, body.address)
            await self._leave_handler.evict_stale_nodes(body.address, is_request_source=body.address == remote_address)
            node = _new_node(node_id, role, body)
            await self._store.propose((AddNode(node),))
            logger.info("node joined node=%s role=%s address=%s", node_id, role, body.address)
        elif node.role is not role:
            raise InvalidArgument(f"node {node_id} has joined as a {node.role}")
        certificate = authority.sign(cluster, body.certificate_request, node_id, role, clock.now())
        return self._reply(cluster, node, role, certificate)

    def _cluster(self) -> Cluster:
        cluster = self._store.state.cluster
        if cluster is None:
            raise Unavailable("this manager has no cluster yet")
        return cluster

    def _reply(self, cluster: Cluster, node: Node, role: NodeRole, certificate: str) -> JoinReply:
        peers = tuple(m.address for m in self._store.state.managers if m.address != node.address)
        is_manager = role is NodeRole.MANAGER
        return JoinReply(
            node_id=node.id,
            cluster_id=cluster.id,
            role=role,
            certificate=certificate,
            ca_certificate=cluster.ca_certificate,
            managers=self._manager_addresses(),
            secrets_key=self._secrets_key if is_manager else "",
            raft_peers=peers if is_manager else (),
        )


def _json(reply: JoinReply) -> web.Response:
    return web.Response(body=msgspec.json.encode(reply), content_type="application/json")


async def _read(request: web.Request) -> bytes:
    """Read the body, up to `MAX_JOIN_BYTES`. Raises `web.HTTPRequestEntityTooLarge`."""
    return await request.clone(client_max_size=MAX_JOIN_BYTES).read()


def _new_node(node_id: str, role: NodeRole, body: JoinRequest) -> Node:
    return Node(
        id=node_id,
        spec=NodeSpec(role=role, availability=body.availability),
        description=body.description,
        address=body.address,
        management_port=body.management_port,
        role=role,
        reachability=Reachability.REACHABLE if role is NodeRole.MANAGER else Reachability.UNKNOWN,
    )
