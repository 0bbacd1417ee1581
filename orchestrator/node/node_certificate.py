"""This node's certificate, and the steps that follow its renewal.

Managers renew only certificates that are still valid, as in swarmkit. If all managers were down until theirs expired,
each signs its own with the root key in its state. Workers have to join again.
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
from orchestrator.node.components import NodeComponents
from orchestrator.node.membership_storage import MemberSettings, MembershipStorage
from orchestrator.pki import authority, roots
from orchestrator.pki.authority import NodeIdentity

logger = logging.getLogger(__name__)


class NodeCertificate:
    """The certificate that `agent/certificate_renewer.py` monitors and renews."""

    def __init__(self, storage: MembershipStorage, components: NodeComponents, membership_lock: asyncio.Lock) -> None:
        self._storage = storage
        self._components = components
        self._membership_lock = membership_lock

    @property
    def certificate_role(self) -> NodeRole:
        return self._storage.identity.role if self._storage.identity else NodeRole.WORKER

    @property
    def validity(self) -> tuple[float, float]:
        identity, _ = self._storage.identity_and_settings
        return identity.issued_at, identity.expires_at

    @property
    def trust(self) -> NodeTrust:
        identity, _ = self._storage.identity_and_settings
        return roots.trust_of(identity.certificate_pem, identity.ca_pem)

    @property
    def expiry(self) -> str:
        """A one-line error if the certificate has expired and cannot be renewed; otherwise ""."""
        identity = self._storage.identity
        if identity is None or identity.expires_at > clock.now() or self._cluster_with_root_key() is not None:
            return ""
        expired_at = datetime.datetime.fromtimestamp(identity.expires_at, datetime.UTC)
        leave = "docker swarm leave --force" if identity.role is NodeRole.MANAGER else "docker swarm leave"
        return (
            f"the certificate of this node expired on {expired_at:%Y-%m-%d at %H:%M} UTC, so no manager accepts it: "
            f"use {leave}, then docker swarm join"
        )

    async def renew(self) -> None:
        """Get a new certificate, use it, and switch to the role in it. Raises `ClusterError` and `OSError`."""
        identity, store = self._storage.identity, self._components.store
        if identity is not None and store is not None and not identity.is_valid(clock.now()):
            await store_waits.wait_node_in_state(store, identity.node_id)
        async with self._membership_lock:
            identity, cluster = self._storage.identity, self._cluster_with_root_key()
            if identity is not None and cluster is not None and not identity.is_valid(clock.now()):
                logger.warning("this manager's certificate is no longer valid: signing a new one locally")
                signed = authority.issue(cluster, identity.node_id, identity.role, clock.now())
                await self._install(signed, lambda settings: settings)
                return
        key, request = authority.generate_key_and_csr()
        try:
            reply = await joining.renew(
                RenewRequest(request), self._managers, self._components.client_context(), SWARM_CONNECT_TIMEOUT_S
            )
        except Unavailable as error:
            raise Unavailable(self.expiry or str(error)) from error
        async with self._membership_lock:
            if self._storage.identity is not None:
                identity = replace(
                    self._storage.identity,
                    role=reply.role,
                    certificate_pem=reply.certificate,
                    key_pem=key,
                    ca_pem=reply.ca_certificate,
                )
                await self._install(
                    identity, lambda before: replace(before, secrets_key=reply.secrets_key, raft_peers=reply.raft_peers)
                )

    async def trust_root(self, root: str) -> None:
        """Trust this root (PEM) and no other, from the next connection on."""
        async with self._membership_lock:
            if self._storage.identity is not None:
                identity = self._storage.identity.with_trust_root(root)
                await self._storage.update(identity)
                self._components.make_contexts(identity)

    async def become_voter(self) -> None:
        """Request to join the Raft group. Raises `ClusterError`, and `OSError` when the store cannot be started."""
        async with self._membership_lock:
            if self._components.manager is None and self._storage.settings is not None:
                # The store could not be started when the certificate was replaced.
                await self._components.start_manager(self._storage.settings)
        await joining.become_raft_member(self._managers, self._components.client_context(), SWARM_CONNECT_TIMEOUT_S)

    @property
    def _managers(self) -> tuple[str, ...]:
        return self._components.agent.managers if self._components.agent else ()

    def _cluster_with_root_key(self) -> Cluster | None:
        """The cluster with the root's key, if this node is a manager in its own copy of the state."""
        identity, store = self._storage.identity, self._components.store
        node = store.state.nodes.get(identity.node_id) if identity is not None and store is not None else None
        if store is None or node is None or node.certificate_role is not NodeRole.MANAGER:
            return None
        return store.state.cluster

    async def _install(self, identity: NodeIdentity, change: Callable[[MemberSettings], MemberSettings]) -> None:
        before, _ = self._storage.identity_and_settings
        await self._storage.update(identity, change)
        if identity.role is NodeRole.WORKER:
            await self._storage.set_unlock_key("")
        self._components.make_contexts(identity)
        if identity.role is not before.role:
            logger.info("this node is a %s now", identity.role)
            await self._components.change_role(identity.role, self._storage.identity_and_settings[1])
