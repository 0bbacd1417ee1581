"""Authorizes every request on the management port, following `access_rules.py`."""

from collections.abc import Awaitable, Callable

from aiohttp import web
from aiohttp.typedefs import Handler

from orchestrator.interfaces import Store
from orchestrator.manager.access_rules import LEADER_PATHS, PUBLIC_PATHS, check_membership, check_role
from orchestrator.model.errors import Forbidden, Unavailable
from orchestrator.model.session import REDIRECT_HEADER
from orchestrator.pki.authority import PeerIdentity, peer_identity

NO_CERTIFICATE = "a swarm certificate is required"


class AuthorizationMiddleware:
    """One manager's authorization middleware. For `confirm_leadership`, see `LeaderTracker.read_barrier`."""

    def __init__(self, store: Store, confirm_leadership: Callable[[], Awaitable[bool]]) -> None:
        self._store = store
        self._confirm_leadership = confirm_leadership

    @web.middleware
    async def check(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Call the handler, or return 403, or 421 with the leader's address if only the leader serves the path."""
        path = request.path
        try:
            peer = None if path in PUBLIC_PATHS else _authenticated_peer(request)
            if peer is not None:
                check_role(peer.role, path)
            # Redirect before checking membership: a follower's replica may lag, and lack a node that is a member.
            if path in LEADER_PATHS and (redirect := await self._redirect(path)) is not None:
                return redirect
            if peer is not None:
                check_membership(self._store.state, peer.node_id, path)
        except Forbidden as error:
            return web.Response(status=403, text=str(error))
        return await handler(request)

    async def _redirect(self, path: str) -> web.Response | None:
        """A follower's redirect to the leader; None on the leader."""
        try:
            # A deposed leader must not issue a manager certificate to a demoted node. Sessions skip the quorum check,
            # which matters when all agents reconnect at once: each session message carries the leader's term.
            is_leader = self._store.is_leader if path == "/session" else await self._confirm_leadership()
            leader = self._store.leader_address
        except Unavailable:
            # Without a leader's address, the node retries with other managers.
            is_leader, leader = False, None
        if is_leader:
            return None
        headers = {REDIRECT_HEADER: self._store.state.management_address_at(leader)} if leader else {}
        return web.Response(status=421, text="this manager is not the leader", headers=headers)


def node_id_of(request: web.Request) -> str:
    return _authenticated_peer(request).node_id


def _authenticated_peer(request: web.Request) -> PeerIdentity:
    transport = request.transport
    peer = peer_identity(transport.get_extra_info("ssl_object")) if transport else None
    if peer is None:
        raise Forbidden(NO_CERTIFICATE)
    return peer
