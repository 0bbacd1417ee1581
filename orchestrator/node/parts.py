"""The components of a member node: the agent and, on a manager, the store and its users.

The modules of a manager are imported when the node becomes one. `orchestrator/command_line.py` explains why.
"""

import asyncio
import logging
import shutil
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from aiohttp import web
from msgspec import Struct

from orchestrator.agent.agent import Agent
from orchestrator.agent.certificate_keeper import CertificateKeeper
from orchestrator.duties import CRASHED
from orchestrator.interfaces import Adapters
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.node import store_waits
from orchestrator.node.kept_membership import LOG, KeptMembership, Remembered
from orchestrator.pki import authority
from orchestrator.pki.authority import NodeIdentity
from orchestrator.state.actions import LeapRevisions

if TYPE_CHECKING:
    from orchestrator.manager.manager import Manager
    from orchestrator.raft.node import RaftStore

logger = logging.getLogger(__name__)

HAND_OVER_DEADLINE_S = 1.0
SEAL_DEADLINE_S = 30.0
"""How long a manager that stops waits until its keys are sealed. The disk may be busy."""


class _Contexts(Struct, frozen=True):
    """TLS with this node's certificate."""

    client: ssl.SSLContext
    server: ssl.SSLContext
    consensus: ssl.SSLContext


class NodeParts:
    """One node's agent, store and manager. To change them, hold the node's lock."""

    def __init__(
        self,
        directory: Path,
        kept: KeptMembership,
        adapters: Adapters,
        *,
        make_api: Callable[[], web.Application],
        make_keeper: Callable[[], CertificateKeeper],
    ) -> None:
        self.raft_directory = directory / LOG
        self._kept = kept
        self._adapters = adapters
        self._make_api = make_api
        self._make_keeper = make_keeper
        self.agent: Agent | None = None
        self.manager: Manager | None = None
        self.store: RaftStore | None = None
        self.damage = ""
        """Why this manager cannot take part: its log is damaged. One line."""
        self._sealing: asyncio.Task[None] | None = None
        self._contexts: _Contexts

    async def start(self) -> None:
        """Start the parts for the node's role. Raises `OSError` when its addresses or ports are not available."""
        own, membership = self._kept.pair
        self.make_contexts(own)
        if own.role is NodeRole.MANAGER:
            from orchestrator.raft.journal import DamagedData

            try:
                await self.start_manager(membership)
            except DamagedData as error:
                # The agent starts all the same: the node's tasks are not affected, and a demotion repairs the node.
                self.damage = str(error)
                logger.error("this manager cannot participate in the cluster: %s", error)
        self.agent = self.make_agent(own.node_id, self._kept.pair[1])
        self.agent.start()

    async def close(self) -> None:
        """Stop all parts. Tasks and the data path keep running."""
        agent, self.agent = self.agent, None
        if agent is not None:
            await agent.close()
        await self.stop_manager()

    def make_agent(self, node_id: str, membership: Remembered) -> Agent:
        """A new agent, not started yet."""
        return Agent(
            node_id,
            membership.address,
            self._adapters,
            data_path=membership.data_path,
            managers=membership.managers,
            remember_managers=self._kept.remember_managers,
            term=membership.term,
            remember_term=self._kept.remember_term,
            tls=self.connecting,
            certificates=self._make_keeper(),
        )

    def make_contexts(self, own: NodeIdentity) -> None:
        """Use this certificate for new connections. Open ones stay."""
        self._contexts = _Contexts(
            authority.client_context(own), authority.server_context(own), authority.consensus_context(own)
        )

    def connecting(self) -> ssl.SSLContext:
        """The TLS context, with this node's certificate, for requests to other nodes."""
        return self._contexts.client

    async def change_role(self, role: NodeRole, membership: Remembered) -> None:
        """Start or stop being a manager. Tasks and the data path are not affected."""
        self.damage = ""
        try:
            await self.stop_manager()
            # The log is from an earlier time as manager. A voter's log is erased only when the others no longer count
            # on it.
            shutil.rmtree(self.raft_directory, ignore_errors=True)
            if role is NodeRole.MANAGER:
                await self.start_manager(membership)
        except OSError:
            raise
        except Exception as error:
            # A part of the manager may still run. A restart of the daemon brings the node in line with its certificate.
            _end_daemon("role of the node", error)
            raise

    async def start_manager(self, membership: Remembered) -> None:
        """Start the store and the manager, or neither. Raises `DamagedData` and `OSError`."""
        from orchestrator.manager.manager import Manager
        from orchestrator.raft import recovery
        from orchestrator.raft.node import RaftStore
        from orchestrator.raft.tls_socket import PeerTls
        from orchestrator.raft.voters import Voters

        needs_revision_bump = recovery.needs_revision_bump(self.raft_directory)
        self.store = RaftStore(
            membership.address,
            self.raft_directory,
            PeerTls(lambda: self._contexts.consensus, self.connecting, authority.manager_of),
            peers=membership.raft_peers,
            log_key=membership.secrets_key,
        )
        try:
            self.store.start()
            self.store.subscribe(_ends_with(self.store))
            self.store.subscribe(self._follow_lock)
            if needs_revision_bump:
                # Before a node can reach this manager: what nodes report of the revisions that it lacks must not count.
                await self._lead_alone(self.store)
            raft = Voters(self.store)
            self.manager = Manager(
                self.store,
                server_tls=lambda: self._contexts.server,
                client_tls=self.connecting,
                secrets_key=membership.secrets_key,
                add_raft_member=raft.add_manager,
                remove_raft_member=raft.remove_manager,
                voters=raft.voters,
                api=self._make_api(),
            )
            await self.manager.start(membership.address, membership.management_port)
        except BaseException:
            await self.stop_manager()
            raise

    async def _lead_alone(self, store: "RaftStore") -> None:
        """Leap over all that nodes may know, and make workers of the other managers.

        Raises `OSError`, or `DamagedData` if another attempt would not help.
        """
        from orchestrator.manager.roles import demotions_of_others
        from orchestrator.raft import recovery
        from orchestrator.raft.journal import DamagedData

        own, membership = self._kept.pair
        try:
            await store_waits.wait_leading_alone(store)
            index = store.state.index
            others = demotions_of_others(store.state.nodes.values(), own.node_id)
            await store.propose((LeapRevisions(recovery.next_unused(index) - index), *others))
        except Unavailable as error:
            kind = DamagedData if store.damage else OSError
            raise kind(f"this manager cannot become the only manager: {store.damage or error}") from error
        only = (membership.management_address,)
        await self._kept.renew(own, lambda before: replace(before, managers=only, raft_peers=()))
        recovery.mark_revision_bumped(self.raft_directory)
        logger.warning("this node is now the only manager: any other managers are now workers")

    async def stop_manager(self) -> None:
        """Stop the manager and the store, if they run."""
        manager, self.manager = self.manager, None
        store, self.store = self.store, None
        if manager is not None:
            await manager.close()
        if store is not None:
            await store.close()
        if self._sealing is not None:
            # Whatever comes next must find the lock that the cluster wants.
            await asyncio.wait([self._sealing], timeout=SEAL_DEADLINE_S)

    async def hand_over(self) -> None:
        """Hand over leadership. If that takes too long, the others elect a leader after this one has gone."""
        if self.store is None or not self.store.is_leader or not self.store.peers:
            return
        from orchestrator.raft.voters import Voters

        try:
            await Voters(self.store).transfer_leadership(timeout=HAND_OVER_DEADLINE_S)
        except Unavailable as error:
            logger.info("no manager took over: %s", error)

    def known_managers(self) -> tuple[tuple[str, str], ...]:
        """(node id, "address:port") of the managers that this node knows; "" for an unknown id."""
        if self.manager is not None:
            nodes = self.manager.state.managers
            return tuple(sorted((node.id, node.management_address) for node in nodes))
        if self.agent is None:
            return ()
        # Managers carry the cluster's networks like every node.
        ids = {peer.address: peer.node_id for peer in self.agent.network_configuration.peers}
        return tuple((ids.get(address.rpartition(":")[0], ""), address) for address in self.agent.managers)

    def _follow_lock(self) -> None:
        """Seal this manager's keys as the cluster wants it; called after every change of the state."""
        store = self.store
        if store is None or not store.is_ready or (self._sealing is not None and not self._sealing.done()):
            return
        if store.state.cluster is not None and self._kept.needs_lock(store.state.cluster.unlock_key):
            self._sealing = asyncio.create_task(self._seal(store))

    async def _seal(self, store: "RaftStore") -> None:
        try:
            # The cluster may want another lock while the disk is busy.
            while (cluster := store.state.cluster) is not None and self._kept.needs_lock(cluster.unlock_key):
                if await self._kept.lock_as(cluster.unlock_key):
                    logger.info("the keys of this manager are %s", "locked" if cluster.unlock_key else "not locked")
        except OSError as error:
            logger.error("could not rewrite this manager's keys: %s", error)


def _ends_with(store: "RaftStore") -> Callable[[], None]:
    """A callback that ends the daemon when the store has stopped by itself: a manager needs its store."""

    def check() -> None:
        if store.failure is not None:
            _end_daemon("raft store", store.failure)

    return check


def _end_daemon(part: str, error: BaseException) -> None:
    context = {"message": f"{part}: swarmd must restart", "exception": error, CRASHED: part}
    asyncio.get_running_loop().call_exception_handler(context)
