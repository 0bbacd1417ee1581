"""This node's certificate, and what has to happen when it is replaced.

Managers renew only certificates that are still valid, as in swarmkit. If all managers were off for longer than that,
each of them has the root's key in its state, and signs its own certificate. Workers have to join again.
"""

import asyncio
import datetime
import logging
from collections.abc import Callable

from orchestrator import clock
from orchestrator.model.cluster import Cluster
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import NodeRole, NodeTrust
from orchestrator.model.replacing import replace
from orchestrator.model.session import SWARM_CONNECT_TIMEOUT_S, RenewRequest
from orchestrator.node import joining, store_waits
from orchestrator.node.kept_membership import KeptMembership, Remembered
from orchestrator.node.parts import NodeParts
from orchestrator.pki import authority, roots
from orchestrator.pki.authority import NodeIdentity

logger = logging.getLogger(__name__)


class OwnCertificate:
    """What `agent/certificate_keeper.py` reads and renews."""

    def __init__(self, kept: KeptMembership, parts: NodeParts, changing: asyncio.Lock) -> None:
        self._kept = kept
        self._parts = parts
        self._changing = changing

    @property
    def certified_role(self) -> NodeRole:
        return self._kept.identity.role if self._kept.identity else NodeRole.WORKER

    @property
    def validity(self) -> tuple[float, float]:
        own, _ = self._kept.pair
        return own.issued_at, own.expires_at

    @property
    def trust(self) -> NodeTrust:
        own, _ = self._kept.pair
        return roots.trust_of(own.certificate_pem, own.ca_pem)

    @property
    def expiry(self) -> str:
        """If the certificate has expired and nobody renews it: when that was and what to do, in one line. Else ""."""
        own = self._kept.identity
        if own is None or own.expires_at > clock.now() or self._known_root() is not None:
            return ""
        expired_at = datetime.datetime.fromtimestamp(own.expires_at, datetime.UTC)
        leave = "docker swarm leave --force" if own.role is NodeRole.MANAGER else "docker swarm leave"
        return (
            f"the certificate of this node expired on {expired_at:%Y-%m-%d at %H:%M} UTC, so no manager accepts it: "
            f"use {leave}, then docker swarm join"
        )

    async def renew(self) -> None:
        """Get a new certificate, use it, and change to the role in it. Raises `ClusterError` and `OSError`."""
        own, store = self._kept.identity, self._parts.store
        if own is not None and store is not None and not own.is_valid(clock.now()):
            await store_waits.wait_known(store, own.node_id)
        async with self._changing:
            own, cluster = self._kept.identity, self._known_root()
            if own is not None and cluster is not None and not own.is_valid(clock.now()):
                logger.warning("this manager's certificate is no longer valid: signing a new one locally")
                signed = authority.issue(cluster, own.node_id, own.role, clock.now())
                await self._live_by(signed, lambda same: same)
                return
        key, request = authority.certificate_request()
        try:
            reply = await joining.renew(
                RenewRequest(request), self._managers, self._parts.connecting(), SWARM_CONNECT_TIMEOUT_S
            )
        except Unavailable as error:
            raise Unavailable(self.expiry or str(error)) from error
        async with self._changing:
            if self._kept.identity is not None:
                own = replace(
                    self._kept.identity,
                    role=reply.role,
                    certificate_pem=reply.certificate,
                    key_pem=key,
                    ca_pem=reply.ca_certificate,
                )
                await self._live_by(
                    own, lambda before: replace(before, secrets_key=reply.secrets_key, raft_peers=reply.raft_peers)
                )

    async def trust_root(self, root: str) -> None:
        """Trust this root (PEM) and no other, from the next connection on."""
        async with self._changing:
            if self._kept.identity is not None:
                own = self._kept.identity.trusting(root)
                await self._kept.renew(own)
                self._parts.make_contexts(own)

    async def become_voter(self) -> None:
        """Ask to take part in the consensus. Raises `ClusterError`, and `OSError` when the store cannot be started."""
        async with self._changing:
            if self._parts.manager is None and self._kept.remembered is not None:
                # The store could not be started when the certificate was replaced.
                await self._parts.start_manager(self._kept.remembered)
        await joining.become_raft_member(self._managers, self._parts.connecting(), SWARM_CONNECT_TIMEOUT_S)

    @property
    def _managers(self) -> tuple[str, ...]:
        return self._parts.agent.managers if self._parts.agent else ()

    def _known_root(self) -> Cluster | None:
        """The cluster with the root's key, if this node is a manager in its own copy of the state."""
        own, store = self._kept.identity, self._parts.store
        node = store.state.nodes.get(own.node_id) if own is not None and store is not None else None
        if store is None or node is None or node.certified_role is not NodeRole.MANAGER:
            return None
        return store.state.cluster

    async def _live_by(self, own: NodeIdentity, change: Callable[[Remembered], Remembered]) -> None:
        before, _ = self._kept.pair
        await self._kept.renew(own, change)
        if own.role is NodeRole.WORKER:
            await self._kept.lock_as("")
        self._parts.make_contexts(own)
        if own.role is not before.role:
            logger.info("this node is a %s now", own.role)
            await self._parts.change_role(own.role, self._kept.pair[1])
