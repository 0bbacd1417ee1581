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
from orchestrator.agent.certificate_renewer import CertificateRenewer
from orchestrator.interfaces import Adapters
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import NodeRole
from orchestrator.model.replacing import replace
from orchestrator.node import store_waits
from orchestrator.node.membership_storage import RAFT_DIRECTORY, MemberSettings, MembershipStorage
from orchestrator.pki import authority
from orchestrator.pki.authority import NodeIdentity
from orchestrator.state.actions import BumpRevisions
from orchestrator.supervision import CRASHED

if TYPE_CHECKING:
    from orchestrator.manager.manager import Manager
    from orchestrator.raft.node import RaftStore

logger = logging.getLogger(__name__)

LEADERSHIP_TRANSFER_TIMEOUT_S = 1.0
SEAL_TIMEOUT_S = 30.0
"""How long a stopping manager waits until its keys are sealed. The disk may be busy."""


class _Contexts(Struct, frozen=True):
    """The TLS contexts with this node's certificate."""

    client: ssl.SSLContext
    server: ssl.SSLContext
    raft_server: ssl.SSLContext


class NodeComponents:
    """One node's agent, store and manager. To change them, hold the node's lock."""

    def __init__(
        self,
        directory: Path,
        storage: MembershipStorage,
        adapters: Adapters,
        *,
        make_api: Callable[[], web.Application],
        make_renewer: Callable[[], CertificateRenewer],
    ) -> None:
        self.raft_directory = directory / RAFT_DIRECTORY
        self._storage = storage
        self._adapters = adapters
        self._make_api = make_api
        self._make_renewer = make_renewer
        self.agent: Agent | None = None
        self.manager: Manager | None = None
        self.store: RaftStore | None = None
        self.startup_error = ""
        """Why this manager cannot participate, such as a corrupt log, in one line."""
        self._sealing: asyncio.Task[None] | None = None
        self._contexts: _Contexts

    async def start(self) -> None:
        """Start the components for the node's role. Raises `OSError` when its addresses or ports are not available."""
        identity, settings = self._storage.identity_and_settings
        self.make_contexts(identity)
        if identity.role is NodeRole.MANAGER:
            from orchestrator.raft.journal import CorruptData

            try:
                await self.start_manager(settings)
            except CorruptData as error:
                # The agent starts anyway: the node's tasks are not affected, and a demotion repairs the node.
                self.startup_error = str(error)
                logger.error("this manager cannot participate in the cluster: %s", error)
        self.agent = self.make_agent(identity.node_id, self._storage.identity_and_settings[1])
        self.agent.start()

    async def close(self) -> None:
        """Stop all components. Tasks and the data plane keep running."""
        agent, self.agent = self.agent, None
        if agent is not None:
            await agent.close()
        await self.stop_manager()

    def make_agent(self, node_id: str, settings: MemberSettings) -> Agent:
        """A new agent, not started yet."""
        return Agent(
            node_id,
            settings.address,
            self._adapters,
            data_path_address=settings.data_path_address,
            managers=settings.managers,
            persist_managers=self._storage.save_managers,
            term=settings.term,
            persist_term=self._storage.save_term,
            tls=self.client_context,
            certificates=self._make_renewer(),
        )

    def make_contexts(self, identity: NodeIdentity) -> None:
        """Use this certificate for new connections. Open connections are not affected."""
        self._contexts = _Contexts(
            authority.client_context(identity),
            authority.server_context(identity),
            authority.raft_server_context(identity),
        )

    def client_context(self) -> ssl.SSLContext:
        """The TLS context, with this node's certificate, for requests to other nodes."""
        return self._contexts.client

    async def change_role(self, role: NodeRole, settings: MemberSettings) -> None:
        """Start or stop being a manager. Tasks and the data plane are not affected."""
        self.startup_error = ""
        try:
            await self.stop_manager()
            # Any existing log is from an earlier period as manager. A voter's log is erased only when the others no
            # longer depend on it.
            shutil.rmtree(self.raft_directory, ignore_errors=True)
            if role is NodeRole.MANAGER:
                await self.start_manager(settings)
        except OSError:
            raise
        except Exception as error:
            # A part of the manager may still run. A restart of the daemon brings the node in line with its certificate.
            _exit_daemon("role of the node", error)
            raise

    async def start_manager(self, settings: MemberSettings) -> None:
        """Start the store and the manager, or neither. Raises `CorruptData` and `OSError`."""
        from orchestrator.manager.manager import Manager
        from orchestrator.raft import recovery
        from orchestrator.raft.node import RaftStore
        from orchestrator.raft.tls_socket import PeerTls
        from orchestrator.raft.voters import Voters

        needs_revision_bump = recovery.needs_revision_bump(self.raft_directory)
        self.store = RaftStore(
            settings.address,
            self.raft_directory,
            PeerTls(lambda: self._contexts.raft_server, self.client_context, authority.peer_manager_id),
            peers=settings.raft_peers,
            log_key=settings.secrets_key,
        )
        try:
            self.store.start()
            self.store.subscribe(_exit_on_failure(self.store))
            self.store.subscribe(self._sync_autolock)
            if needs_revision_bump:
                # This must precede any agent session: otherwise acknowledgements of revisions that this manager never
                # had would count.
                await self._complete_recovery(self.store)
            raft = Voters(self.store)
            self.manager = Manager(
                self.store,
                server_tls=lambda: self._contexts.server,
                client_tls=self.client_context,
                secrets_key=settings.secrets_key,
                add_raft_member=raft.add_manager,
                remove_raft_member=raft.remove_manager,
                voters=raft.voters,
                api=self._make_api(),
            )
            await self.manager.start(settings.address, settings.management_port)
        except BaseException:
            await self.stop_manager()
            raise

    async def _complete_recovery(self, store: "RaftStore") -> None:
        """Bump the revisions beyond any that a node may know, and demote the other managers.

        Raises `OSError`, or `CorruptData` if another attempt would not help.
        """
        from orchestrator.manager.roles import demotions_of_others
        from orchestrator.raft import recovery
        from orchestrator.raft.journal import CorruptData

        identity, settings = self._storage.identity_and_settings
        try:
            await store_waits.wait_recovered_leader(store)
            index = store.state.index
            others = demotions_of_others(store.state.nodes.values(), identity.node_id)
            await store.propose((BumpRevisions(recovery.bump_past(index) - index), *others))
        except Unavailable as error:
            kind = CorruptData if store.corruption_reason else OSError
            raise kind(f"this manager cannot become the only manager: {store.corruption_reason or error}") from error
        sole_manager = (settings.management_address,)
        await self._storage.update(identity, lambda current: replace(current, managers=sole_manager, raft_peers=()))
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
            # The next step must find the keys sealed as the cluster's autolock setting requires.
            await asyncio.wait([self._sealing], timeout=SEAL_TIMEOUT_S)

    async def transfer_leadership(self) -> None:
        """Transfer leadership. After a timeout, the other managers elect a leader once this one has stopped."""
        if self.store is None or not self.store.is_leader or not self.store.peers:
            return
        from orchestrator.raft.voters import Voters

        try:
            await Voters(self.store).transfer_leadership(timeout=LEADERSHIP_TRANSFER_TIMEOUT_S)
        except Unavailable as error:
            logger.info("no manager took over: %s", error)

    def known_managers(self) -> tuple[tuple[str, str], ...]:
        """(node id, "address:port") of the managers that this node knows; "" for an unknown id."""
        if self.manager is not None:
            nodes = self.manager.state.managers
            return tuple(sorted((node.id, node.management_address) for node in nodes))
        if self.agent is None:
            return ()
        # Managers are overlay peers like every other node.
        ids = {peer.address: peer.node_id for peer in self.agent.network_configuration.peers}
        return tuple((ids.get(address.rpartition(":")[0], ""), address) for address in self.agent.managers)

    def _sync_autolock(self) -> None:
        """Seal or unseal this manager's keys to match the autolock setting; called after every state change."""
        store = self.store
        if store is None or not store.is_ready or (self._sealing is not None and not self._sealing.done()):
            return
        if store.state.cluster is not None and self._storage.needs_resealing(store.state.cluster.unlock_key):
            self._sealing = asyncio.create_task(self._seal(store))

    async def _seal(self, store: "RaftStore") -> None:
        try:
            # The unlock key may change again during the write.
            while (cluster := store.state.cluster) is not None and self._storage.needs_resealing(cluster.unlock_key):
                if await self._storage.set_unlock_key(cluster.unlock_key):
                    logger.info("the keys of this manager are %s", "locked" if cluster.unlock_key else "not locked")
        except OSError as error:
            logger.error("could not rewrite this manager's keys: %s", error)


def _exit_on_failure(store: "RaftStore") -> Callable[[], None]:
    """A callback that makes the daemon exit if the store has failed: a manager cannot run without it."""

    def check() -> None:
        if store.failure is not None:
            _exit_daemon("raft store", store.failure)

    return check


def _exit_daemon(component: str, error: BaseException) -> None:
    context = {"message": f"{component}: swarmd must restart", "exception": error, CRASHED: component}
    asyncio.get_running_loop().call_exception_handler(context)
