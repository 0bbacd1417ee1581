"""Authorizes every request on the management port, following `access_rules.py`."""

from collections.abc import Awaitable, Callable

from aiohttp import web
from aiohttp.typedefs import Handler

from orchestrator.interfaces import Store
from orchestrator.manager.access_rules import LEADERS_PATHS, STRANGERS_PATHS, check_membership, check_role
from orchestrator.model.errors import Forbidden, Unavailable
from orchestrator.model.session import REDIRECT_HEADER
from orchestrator.pki.authority import PeerIdentity, peer_identity

NO_CERTIFICATE = "a swarm certificate is required"


class Access:
    """One manager's. `find_leader`: see `LeaderWatch.catch_up`."""

    def __init__(self, store: Store, find_leader: Callable[[], Awaitable[bool]]) -> None:
        self._store = store
        self._find_leader = find_leader

    @web.middleware
    async def check(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Hand the request on, or answer 403, or 421 with the leader's address if it is for the leader."""
        path = request.path
        try:
            peer = None if path in STRANGERS_PATHS else _certified(request)
            if peer is not None:
                check_role(peer.role, path)
            # Before the membership: the other managers' replicas may lag, and lack a node that is a member.
            if path in LEADERS_PATHS and (elsewhere := await self._elsewhere(path)) is not None:
                return elsewhere
            if peer is not None:
                check_membership(self._store.state, peer.node_id, path)
        except Forbidden as error:
            return web.Response(status=403, text=str(error))
        return await handler(request)

    async def _elsewhere(self, path: str) -> web.Response | None:
        """The answer of a manager that does not lead; None from the leader."""
        try:
            # A deposed leader must not give a demoted node a manager's certificate. In a session each message has the
            # leader's term, so the other managers need not be asked when all agents come at once.
            leads = self._store.is_leader if path == "/session" else await self._find_leader()
            leader = self._store.leader_address
        except Unavailable:
            # Nodes ask again, and others, if no leader is named.
            leads, leader = False, None
        if leads:
            return None
        headers = {REDIRECT_HEADER: self._store.state.management_address_at(leader)} if leader else {}
        return web.Response(status=421, text="this manager is not the leader", headers=headers)


def node_id_of(request: web.Request) -> str:
    return _certified(request).node_id


def _certified(request: web.Request) -> PeerIdentity:
    transport = request.transport
    peer = peer_identity(transport.get_extra_info("ssl_object")) if transport else None
    if peer is None:
        raise Forbidden(NO_CERTIFICATE)
    return peer
