"""Lets this node initialize, join and leave a swarm, and resume after a restart."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web

from orchestrator import clock, identity
from orchestrator.agent.certificate_keeper import CertificateKeeper
from orchestrator.api.backend import InitOptions, JoinOptions, LocalNode, LocalNodeState
from orchestrator.duties import end_duties, report_failure, start_duty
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
from orchestrator.node.kept_membership import KeptMembership, Remembered
from orchestrator.node.own_certificate import OwnCertificate
from orchestrator.node.parts import NodeParts
from orchestrator.pki import authority, key_locker
from orchestrator.pki.authority import NodeIdentity
from orchestrator.state.actions import AddNode, CreateCluster
from orchestrator.state.levels import LEVEL

if TYPE_CHECKING:
    from orchestrator.manager.manager import Manager

logger = logging.getLogger(__name__)

ROOT_DEADLINE_S = 10.0
"""How long to try to get the root certificate. Less than a join may take, so that the user learns the reason."""
LEAVE_DEADLINE_S = 90.0
"""Longer than the leader waits for this node's tasks to be drained."""


class SwarmNode:
    """Implements the API's `Lifecycle`. It makes one change of the membership at a time."""

    def __init__(
        self, directory: Path, adapters: Adapters, *, make_api: Callable[["SwarmNode"], web.Application]
    ) -> None:
        self._engine = adapters.engine
        self._changing = asyncio.Lock()
        self._retry: asyncio.Task[None] | None = None
        self._kept = KeptMembership(directory)
        self._parts = NodeParts(
            directory,
            self._kept,
            adapters,
            make_api=lambda: make_api(self),
            make_keeper=lambda: CertificateKeeper(self.certificate),
        )
        self.certificate = OwnCertificate(self._kept, self._parts, self._changing)

    # What the API asks -------------------------------------------------------------------------------------

    @property
    def local(self) -> LocalNode:
        """This node as `docker info` shows it."""
        if self._kept.is_locked:
            return LocalNode(LocalNodeState.LOCKED, is_manager=True)
        if self._kept.identity is None:
            return LocalNode(LocalNodeState.PENDING if self._changing.locked() else LocalNodeState.INACTIVE)
        own, membership = self._kept.pair
        damage = self._parts.damage
        error = damage or self.certificate.expiry or self._foreign_log
        return LocalNode(
            state=LocalNodeState.ERROR if error else LocalNodeState.ACTIVE,
            # A manager whose state cannot be used still passes requests on to the leader.
            error=error or (self._parts.store.damage if self._parts.store else ""),
            node_id=own.node_id,
            address=membership.address,
            is_manager=self.manager is not None or bool(damage),
            managers=self._parts.known_managers(),
        )

    @property
    def _foreign_log(self) -> str:
        """If this manager's log is not that of its swarm: what to do, in one line. Else ""."""
        store, own = self._parts.store, self._kept.identity
        if store is None or own is None or self._changing.locked():
            return ""
        # Without a leader the state may not be complete yet.
        is_complete = store.leader_address is not None and store.is_ready
        has_other_cluster = store.state.cluster is None or store.state.cluster.id != own.cluster_id
        if not store.has_foreign_log and not (is_complete and has_other_cluster):
            return ""
        folder = self._parts.raft_directory
        return f"{folder} is not the Raft log of this swarm: stop swarmd, and restore all of {folder.parent}"

    @property
    def manager(self) -> "Manager | None":
        return self._parts.manager

    @property
    def network_configuration(self) -> NetworkConfiguration:
        """The latest network configuration from the managers; empty outside of a cluster."""
        return self._parts.agent.network_configuration if self._parts.agent else NetworkConfiguration()

    @property
    def consensus(self) -> ConsensusStatus | None:
        """The state of this node's consensus; None when it is no manager."""
        return self._parts.store.status if self._parts.store else None

    # Becoming a member, and ceasing to be one ----------------------------------------------------------------

    async def init(self, options: InitOptions) -> str:
        """Found a cluster with this manager, or by force go on without the others. Returns its node id."""
        from orchestrator.manager import secret_vault

        given = options.addresses
        async with self._changing:
            if options.force_new_cluster and self._parts.store is not None:
                return await self._go_on_alone(given.advertise)
            self._refuse_members()
            if options.force_new_cluster:
                raise FailedPrecondition("--force-new-cluster needs the state of a former manager: this node has none")
            await addresses.ensure_listening(given.listen)
            port = addresses.management_port(given.listen, given.advertise)
            address = await addresses.choose_advertised(given.advertise)
            data_path = await addresses.choose_data_path(given.data_path)
            cluster = _new_cluster(options)
            own = authority.issue(cluster, identity.new_id(), NodeRole.MANAGER, clock.now())
            managers = (f"{address}:{port}",)
            key = secret_vault.new_key()
            self._kept.save(own, Remembered(address, managers, key, management_port=port, data_path=data_path))
            try:
                await self._parts.start()
                await self._found(cluster, own, options.availability)
            except BaseException as error:
                await self._undo()
                if isinstance(error, OSError):
                    text = f"manager stopped: failed to listen on {address}:{port}: {error}"
                    raise InvalidArgument(text) from error
                raise
            return own.node_id

    async def _found(self, cluster: Cluster, own: NodeIdentity, availability: Availability) -> None:
        store, (_, membership) = self._parts.store, self._kept.pair
        assert store is not None
        await store_waits.wait_leading(store)
        node = Node(
            id=own.node_id,
            spec=NodeSpec(role=NodeRole.MANAGER, availability=availability),
            description=replace(await self._engine.describe(), data_path=membership.data_path),
            address=membership.address,
            management_port=membership.management_port,
            role=NodeRole.MANAGER,
            reachability=Reachability.REACHABLE,
        )
        await store.propose((CreateCluster(cluster), AddNode(node)))
        await store_waits.wait_settled(store, node.id)

    async def _go_on_alone(self, advertise: str) -> str:
        """Keep the cluster without the other managers, who are lost for good. If they return, they are workers."""
        from orchestrator.raft import recovery
        from orchestrator.raft.journal import DamagedData

        own, membership = self._kept.pair
        address = await addresses.choose_advertised(advertise) if advertise else membership.address
        if address != membership.address:
            raise InvalidArgument(f"advertised address {address} must stay {membership.address}")
        await self._parts.stop_manager()
        try:
            await asyncio.to_thread(recovery.stand_alone, self._parts.raft_directory)
        except (OSError, DamagedData) as error:
            # Nothing has changed: the manager takes part as before.
            await self._parts.start_manager(membership)
            raise Unavailable(f"this manager cannot force a new cluster: {error}") from error
        try:
            await self._parts.start_manager(membership)
        except DamagedData as error:
            self._parts.damage = str(error)
            raise Unavailable(str(error)) from error
        except OSError as error:
            raise Unavailable(f"{error}: use systemctl restart swarmd to try again") from error
        return own.node_id

    async def join(self, options: JoinOptions) -> None:
        given = options.addresses
        async with self._changing:
            self._refuse_members()
            await addresses.ensure_listening(given.listen)
            port = addresses.management_port(given.listen, given.advertise)
            address = await addresses.choose_advertised(given.advertise)
            data_path = await addresses.choose_data_path(given.data_path)
            remotes = [remote if ":" in remote else f"{remote}:{MANAGEMENT_PORT}" for remote in options.remote_managers]
            ca_certificate = await joining.download_root_ca(remotes, options.token, ROOT_DEADLINE_S)
            key, request = authority.certificate_request()
            description = replace(await self._engine.describe(), data_path=data_path)
            reply = await joining.join(
                JoinRequest(options.token, request, description, address, options.availability, port, LEVEL),
                remotes,
                authority.anonymous_context(ca_certificate),
                SWARM_CONNECT_TIMEOUT_S,
            )
            own = NodeIdentity(
                node_id=reply.node_id,
                role=reply.role,
                certificate_pem=reply.certificate,
                key_pem=key,
                ca_pem=reply.ca_certificate,
                cluster_id=reply.cluster_id,
            )
            membership = Remembered(
                address,
                reply.managers,
                reply.secrets_key,
                reply.raft_peers,
                management_port=port,
                data_path=data_path,
            )
            self._kept.save(own, membership)
            try:
                await self._parts.start()
                if own.role is NodeRole.MANAGER:
                    await joining.become_raft_member(
                        reply.managers, authority.client_context(own), SWARM_CONNECT_TIMEOUT_S
                    )
            except BaseException:
                await self._undo()
                raise

    async def leave(self) -> None:
        """Leave the swarm. The API has checked that a manager leaves only by force."""
        async with self._changing:
            if self._kept.is_locked:
                await self._abandon()
                return
            if self._kept.identity is None:
                raise Unavailable(NO_SWARM)
            await self._parts.hand_over()
            agent = self._parts.agent
            if agent is not None:
                await self._ask_to_leave(agent.managers)
                self._parts.agent = None
                await agent.leave()
            await self._undo()

    async def _abandon(self) -> None:
        """Leave while the keys are locked, without telling the managers."""
        own, membership = self._kept.load_sealed()
        agent = self._parts.make_agent(own.node_id, membership)
        self._kept.forget()
        await agent.leave()

    async def _ask_to_leave(self, managers: Sequence[str]) -> None:
        _, membership = self._kept.pair
        others = [manager for manager in managers if manager != membership.management_address]
        if others and not await joining.leave(others, self._parts.connecting(), LEAVE_DEADLINE_S):
            logger.warning("no manager confirmed that this node is leaving: leaving anyway")

    async def _undo(self) -> None:
        """Stop all parts, and erase the membership."""
        await self._parts.close()
        self._parts.damage = ""
        self._kept.forget()

    def _refuse_members(self) -> None:
        if self._kept.is_locked:
            raise Unavailable(SWARM_LOCKED)
        if self._kept.identity is not None:
            raise Unavailable(ALREADY_IN_SWARM)
        folder = self._parts.raft_directory
        if (folder / "members.json").exists():
            raise FailedPrecondition(
                f"{folder} contains a swarm's Raft log, but {folder.parent}/membership.json is missing: stop swarmd, "
                f"and restore all of {folder.parent} or remove {folder}"
            )

    # The daemon's life ---------------------------------------------------------------------------------------

    async def start(self) -> None:
        """Resume the node's membership after a restart of the daemon.

        If something is missing, such as the node's address, this is retried in the background.
        """
        async with self._changing:
            if not self._kept.exists:
                return
            if self._kept.is_locked:
                logger.warning("this manager's keys are locked: run docker swarm unlock")
                return
            self._kept.load()
        try:
            await self._take_part()
        except OSError as error:
            report_failure("membership", error)
            self._retry = start_duty(self._take_part, "membership")

    async def _take_part(self) -> None:
        """Start the parts for the stored membership, unless it has changed since. Raises `OSError`."""
        async with self._changing:
            if self._kept.identity is None or self._parts.agent is not None:
                return
            self._parts.damage = ""
            try:
                await self._parts.start()
            except BaseException as error:
                await self._parts.close()
                self._parts.damage = f"this node cannot participate in the cluster yet: {error}"
                raise

    async def unlock(self, key: str) -> None:
        """Open the node's keys with the unlock key, and start. Raises `InvalidArgument` and `WrongKey`."""
        async with self._changing:
            if self._kept.is_locked:
                self._kept.unlock(key)
                try:
                    self._kept.load()
                    await self._parts.start()
                except BaseException:
                    await self._parts.close()
                    self._kept.relock()
                    raise

    async def move_tasks_away(self, timeout: float) -> None:
        """Let other nodes take over this node's tasks, for as long as the machine is down; see `Agent`."""
        if self._parts.agent is not None:
            await self._parts.agent.move_tasks_away(timeout)

    async def close(self) -> None:
        """Stop all parts. Tasks and the data path keep running. A leader hands over first."""
        if self._retry is not None:
            await end_duties(self._retry)
        async with self._changing:
            await self._parts.hand_over()
            await self._parts.close()


def _new_cluster(options: InitOptions) -> Cluster:
    founded = authority.found(identity.new_id(), options.spec, clock.now())
    return replace(
        founded,
        default_address_pools=options.default_address_pools,
        subnet_size=options.subnet_size or founded.subnet_size,
        unlock_key=key_locker.new_unlock_key() if options.spec.auto_lock_managers else "",
        data_path_port=options.data_path_port or founded.data_path_port,
    )
