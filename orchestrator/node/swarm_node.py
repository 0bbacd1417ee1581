"""Lets this node initialize, join and leave a swarm, and resume after a restart."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web

from orchestrator import clock, identity
from orchestrator.agent.certificate_renewer import CertificateRenewer
from orchestrator.api.backend import InitOptions, JoinOptions, LocalNode, LocalNodeState
from orchestrator.interfaces import Adapters
from orchestrator.model.cluster import Cluster
from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.docker import ALREADY_IN_SWARM, NO_SWARM, SWARM_LOCKED
from orchestrator.model.errors import FailedPrecondition, InvalidArgument, Unavailable
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import MANAGEMENT_PORT, Availability, Node, NodeRole, NodeSpec, Reachability
from orchestrator.model.replacing import replace
from orchestrator.model.session import SWARM_CONNECT_TIMEOUT_S, JoinRequest
from orchestrator.node import addresses, joining, store_waits
from orchestrator.node.components import NodeComponents
from orchestrator.node.membership_storage import MemberSettings, MembershipStorage
from orchestrator.node.node_certificate import NodeCertificate
from orchestrator.pki import authority, autolock
from orchestrator.pki.authority import NodeIdentity
from orchestrator.state.actions import AddNode, CreateCluster
from orchestrator.state.levels import MAX_FEATURE_LEVEL
from orchestrator.supervision import cancel_and_wait, report_failure, start_supervised

if TYPE_CHECKING:
    from orchestrator.manager.manager import Manager

logger = logging.getLogger(__name__)

ROOT_TIMEOUT_S = 10.0
"""How long to try to get the root certificate. Less than a join may take, so that the user learns the reason."""
LEAVE_TIMEOUT_S = 90.0
"""Longer than the leader waits for this node's tasks to be drained."""


class SwarmNode:
    """Implements the API's `Lifecycle`. It makes one change of the membership at a time."""

    def __init__(
        self, directory: Path, adapters: Adapters, *, make_api: Callable[["SwarmNode"], web.Application]
    ) -> None:
        self._engine = adapters.engine
        self._membership_lock = asyncio.Lock()
        self._retry: asyncio.Task[None] | None = None
        self._storage = MembershipStorage(directory)
        self._components = NodeComponents(
            directory,
            self._storage,
            adapters,
            make_api=lambda: make_api(self),
            make_renewer=lambda: CertificateRenewer(self.certificate),
        )
        self.certificate = NodeCertificate(self._storage, self._components, self._membership_lock)

    # Status for the API ------------------------------------------------------------------------------------

    @property
    def local(self) -> LocalNode:
        """This node as `docker info` shows it."""
        if self._storage.is_locked:
            return LocalNode(LocalNodeState.LOCKED, is_manager=True)
        if self._storage.identity is None:
            return LocalNode(LocalNodeState.PENDING if self._membership_lock.locked() else LocalNodeState.INACTIVE)
        node_identity, settings = self._storage.identity_and_settings
        startup_error = self._components.startup_error
        error = startup_error or self.certificate.expiry or self._cluster_id_mismatch_error
        return LocalNode(
            state=LocalNodeState.ERROR if error else LocalNodeState.ACTIVE,
            # A manager whose state cannot be used still forwards requests to the leader.
            error=error or (self._components.store.corruption_reason if self._components.store else ""),
            node_id=node_identity.node_id,
            address=settings.address,
            is_manager=self.manager is not None or bool(startup_error),
            managers=self._components.known_managers(),
        )

    @property
    def _cluster_id_mismatch_error(self) -> str:
        """A one-line error if this manager's log belongs to another swarm; otherwise ""."""
        store, node_identity = self._components.store, self._storage.identity
        if store is None or node_identity is None or self._membership_lock.locked():
            return ""
        # Without a leader the state may not be complete yet.
        is_complete = store.leader_address is not None and store.is_ready
        has_other_cluster = store.state.cluster is None or store.state.cluster.id != node_identity.cluster_id
        if not store.has_foreign_log and not (is_complete and has_other_cluster):
            return ""
        directory = self._components.raft_directory
        return f"{directory} is not the Raft log of this swarm: stop swarmd, and restore all of {directory.parent}"

    @property
    def manager(self) -> "Manager | None":
        return self._components.manager

    @property
    def network_configuration(self) -> NetworkConfiguration:
        """The latest network configuration from the managers; empty outside of a cluster."""
        return self._components.agent.network_configuration if self._components.agent else NetworkConfiguration()

    @property
    def raft_status(self) -> ConsensusStatus | None:
        """This node's Raft status; None if it is not a manager."""
        return self._components.store.status if self._components.store else None

    # Init, join and leave ------------------------------------------------------------------------------------

    async def init(self, options: InitOptions) -> str:
        """Bootstrap a cluster on this node, or force a new one without the other managers. Returns the node id."""
        from orchestrator.manager import secret_vault

        requested = options.addresses
        async with self._membership_lock:
            if options.force_new_cluster and self._components.store is not None:
                return await self._force_new_cluster(requested.advertise)
            self._reject_if_member()
            if options.force_new_cluster:
                raise FailedPrecondition("--force-new-cluster needs the state of a former manager: this node has none")
            await addresses.validate_listen_address(requested.listen)
            port = addresses.management_port(requested.listen, requested.advertise)
            address = await addresses.choose_advertised(requested.advertise)
            data_path_address = await addresses.choose_data_path(requested.data_path_address)
            cluster = _new_cluster(options)
            node_identity = authority.issue(cluster, identity.new_id(), NodeRole.MANAGER, clock.now())
            managers = (f"{address}:{port}",)
            key = secret_vault.new_key()
            self._storage.save(
                node_identity,
                MemberSettings(address, managers, key, management_port=port, data_path_address=data_path_address),
            )
            try:
                await self._components.start()
                await self._bootstrap(cluster, node_identity, options.availability)
            except BaseException as error:
                await self._tear_down()
                if isinstance(error, OSError):
                    text = f"manager stopped: failed to listen on {address}:{port}: {error}"
                    raise InvalidArgument(text) from error
                raise
            return node_identity.node_id

    async def _bootstrap(self, cluster: Cluster, node_identity: NodeIdentity, availability: Availability) -> None:
        store, (_, settings) = self._components.store, self._storage.identity_and_settings
        assert store is not None
        await store_waits.wait_leader(store)
        node = Node(
            id=node_identity.node_id,
            spec=NodeSpec(role=NodeRole.MANAGER, availability=availability),
            description=replace(await self._engine.describe(), data_path_address=settings.data_path_address),
            address=settings.address,
            management_port=settings.management_port,
            role=NodeRole.MANAGER,
            reachability=Reachability.REACHABLE,
        )
        await store.propose((CreateCluster(cluster), AddNode(node)))
        await store_waits.wait_initialized(store, node.id)

    async def _force_new_cluster(self, advertise: str) -> str:
        """Force a new cluster without the other managers, which are lost. If they return, they are workers."""
        from orchestrator.raft import recovery
        from orchestrator.raft.journal import CorruptData

        node_identity, settings = self._storage.identity_and_settings
        address = await addresses.choose_advertised(advertise) if advertise else settings.address
        if address != settings.address:
            raise InvalidArgument(f"advertised address {address} must stay {settings.address}")
        await self._components.stop_manager()
        try:
            await asyncio.to_thread(recovery.force_new_cluster, self._components.raft_directory)
        except (OSError, CorruptData) as error:
            # Nothing has changed: the manager rejoins its Raft group.
            await self._components.start_manager(settings)
            raise Unavailable(f"this manager cannot force a new cluster: {error}") from error
        try:
            await self._components.start_manager(settings)
        except CorruptData as error:
            self._components.startup_error = str(error)
            raise Unavailable(str(error)) from error
        except OSError as error:
            raise Unavailable(f"{error}: use systemctl restart swarmd to try again") from error
        return node_identity.node_id

    async def join(self, options: JoinOptions) -> None:
        requested = options.addresses
        async with self._membership_lock:
            self._reject_if_member()
            await addresses.validate_listen_address(requested.listen)
            port = addresses.management_port(requested.listen, requested.advertise)
            address = await addresses.choose_advertised(requested.advertise)
            data_path_address = await addresses.choose_data_path(requested.data_path_address)
            remotes = [remote if ":" in remote else f"{remote}:{MANAGEMENT_PORT}" for remote in options.remote_managers]
            ca_certificate = await joining.download_root_ca(remotes, options.token, ROOT_TIMEOUT_S)
            key, request = authority.generate_key_and_csr()
            description = replace(await self._engine.describe(), data_path_address=data_path_address)
            reply = await joining.join(
                JoinRequest(
                    options.token, request, description, address, options.availability, port, MAX_FEATURE_LEVEL
                ),
                remotes,
                authority.anonymous_context(ca_certificate),
                SWARM_CONNECT_TIMEOUT_S,
            )
            node_identity = NodeIdentity(
                node_id=reply.node_id,
                role=reply.role,
                certificate_pem=reply.certificate,
                key_pem=key,
                ca_pem=reply.ca_certificate,
                cluster_id=reply.cluster_id,
            )
            settings = MemberSettings(
                address,
                reply.managers,
                reply.secrets_key,
                reply.raft_peers,
                management_port=port,
                data_path_address=data_path_address,
            )
            self._storage.save(node_identity, settings)
            try:
                await self._components.start()
                if node_identity.role is NodeRole.MANAGER:
                    await joining.become_raft_member(
                        reply.managers, authority.client_context(node_identity), SWARM_CONNECT_TIMEOUT_S
                    )
            except BaseException:
                await self._tear_down()
                raise

    async def leave(self) -> None:
        """Leave the swarm. The API has checked that a manager leaves only by force."""
        async with self._membership_lock:
            if self._storage.is_locked:
                await self._leave_locked()
                return
            if self._storage.identity is None:
                raise Unavailable(NO_SWARM)
            await self._components.transfer_leadership()
            agent = self._components.agent
            if agent is not None:
                await self._notify_leave(agent.managers)
                self._components.agent = None
                await agent.leave()
            await self._tear_down()

    async def _leave_locked(self) -> None:
        """Leave while the keys are locked, without notifying the managers."""
        node_identity, settings = self._storage.load_sealed()
        agent = self._components.make_agent(node_identity.node_id, settings)
        self._storage.delete()
        await agent.leave()

    async def _notify_leave(self, managers: Sequence[str]) -> None:
        _, settings = self._storage.identity_and_settings
        others = [manager for manager in managers if manager != settings.management_address]
        if others and not await joining.leave(others, self._components.client_context(), LEAVE_TIMEOUT_S):
            logger.warning("no manager confirmed that this node is leaving: leaving anyway")

    async def _tear_down(self) -> None:
        """Stop all components, and erase the membership."""
        await self._components.close()
        self._components.startup_error = ""
        self._storage.delete()

    def _reject_if_member(self) -> None:
        if self._storage.is_locked:
            raise Unavailable(SWARM_LOCKED)
        if self._storage.identity is not None:
            raise Unavailable(ALREADY_IN_SWARM)
        directory = self._components.raft_directory
        if (directory / "members.json").exists():
            raise FailedPrecondition(
                f"{directory} contains a swarm's Raft log, but {directory.parent}/membership.json is missing: "
                f"stop swarmd, and restore all of {directory.parent} or remove {directory}"
            )

    # Daemon lifecycle ----------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Resume the node's membership after a restart of the daemon.

        If something is missing, such as the node's address, this is retried in the background.
        """
        async with self._membership_lock:
            if not self._storage.exists:
                return
            if self._storage.is_locked:
                logger.warning("this manager's keys are locked: run docker swarm unlock")
                return
            self._storage.load()
        try:
            await self._resume()
        except OSError as error:
            report_failure("membership", error)
            self._retry = start_supervised(self._resume, "membership")

    async def _resume(self) -> None:
        """Start the components for the stored membership, unless it has changed since. Raises `OSError`."""
        async with self._membership_lock:
            if self._storage.identity is None or self._components.agent is not None:
                return
            self._components.startup_error = ""
            try:
                await self._components.start()
            except BaseException as error:
                await self._components.close()
                self._components.startup_error = f"this node cannot participate in the cluster yet: {error}"
                raise

    async def unlock(self, key: str) -> None:
        """Decrypt the node's keys with the unlock key, and start. Raises `InvalidArgument` and `WrongKey`."""
        async with self._membership_lock:
            if self._storage.is_locked:
                self._storage.unlock(key)
                try:
                    self._storage.load()
                    await self._components.start()
                except BaseException:
                    await self._components.close()
                    self._storage.relock()
                    raise

    async def drain_for_shutdown(self, timeout: float) -> None:
        """Drain this node for the duration of a machine shutdown; see `Agent`."""
        if self._components.agent is not None:
            await self._components.agent.drain_for_shutdown(timeout)

    async def close(self) -> None:
        """Stop all components. Tasks and the data plane keep running. A leader first transfers leadership."""
        if self._retry is not None:
            await cancel_and_wait(self._retry)
        async with self._membership_lock:
            await self._components.transfer_leadership()
            await self._components.close()


def _new_cluster(options: InitOptions) -> Cluster:
    cluster = authority.bootstrap_cluster(identity.new_id(), options.spec, clock.now())
    return replace(
        cluster,
        default_address_pools=options.default_address_pools,
        subnet_size=options.subnet_size or cluster.subnet_size,
        unlock_key=autolock.new_unlock_key() if options.spec.auto_lock_managers else "",
        data_path_port=options.data_path_port or cluster.data_path_port,
    )
