"""The agent: worker, network reconciler and session of one node, wired together."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

from orchestrator import clock
from orchestrator.agent.agent_rules import Fence, ShutdownWait, runs_or_routes_to_tasks
from orchestrator.agent.certificate_renewer import CertificateRenewer
from orchestrator.agent.failure_watcher import FailureWatcher
from orchestrator.agent.network_reconciler import NetworkReconciler
from orchestrator.agent.session import Session
from orchestrator.agent.worker import Worker
from orchestrator.interfaces import Adapters
from orchestrator.model.gossip import GossipConfiguration
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments, Heartbeat, Hello, LogFrame, LogRequest
from orchestrator.supervision import cancel_and_wait, start_supervised

ENGINE_RETRY_INTERVAL_S = 1.0
"""Delay before reconnecting to an engine that has exited."""
SHUTDOWN_POLL_INTERVAL_S = 0.1

logger = logging.getLogger(__name__)


class Agent:
    """One node's agent. `start` and `close` are called once each."""

    def __init__(
        self,
        node_id: str,
        address: str,
        adapters: Adapters,
        *,
        data_path_address: str = "",
        managers: Sequence[str],
        persist_managers: Callable[[tuple[str, ...]], Awaitable[None]],
        term: int,
        persist_term: Callable[[int], Awaitable[None]],
        tls: Callable[[], ssl.SSLContext],
        certificates: CertificateRenewer,
    ) -> None:
        self._certificates = certificates
        self._node_id = node_id
        self._address = address
        self._data_path = data_path_address
        self._engine = adapters.engine
        self._data_plane = adapters.data_plane
        self._failure_detector = adapters.failure_detector
        self._managers = tuple(managers)
        self._fence = Fence(term)
        self._persisted_term = term
        self._persist_term = persist_term
        self._description: NodeDescription | None = None
        self._persist_managers = persist_managers
        self._session = Session(self, lambda: self._managers, tls)
        self._network = NetworkReconciler(
            adapters.data_plane,
            adapters.connections,
            adapters.memory,
            process_ids=lambda: self._worker.process_ids(),
            task=lambda task_id: self._worker.task(task_id),
            report_progress=self._session.report_progress,
        )
        self._failures = FailureWatcher(
            adapters.failure_detector, adapters.data_plane, on_dead_changed=self._exclude_dead_managers
        )
        self._worker = Worker(
            adapters.engine,
            adapters.connections,
            adapters.files,
            wait_networks_ready=self._network.wait_networks_ready,
            wait_revision_applied=self._network.wait_revision_applied,
            report=self._session.report,
        )
        self._background_tasks: list[asyncio.Task[None]] = []
        self._is_shutting_down = False
        self._assignments: Assignments | None = None
        """The latest assignments of the current session."""

    @property
    def managers(self) -> tuple[str, ...]:
        return self._managers

    @property
    def network_configuration(self) -> NetworkConfiguration:
        """The latest network configuration received from the managers."""
        return self._network.desired or NetworkConfiguration()

    def start(self) -> None:
        self._background_tasks = [
            start_supervised(self._network.run, "network"),
            start_supervised(self._failure_detector.run, "failure detector"),
            start_supervised(self._failures.run, "failure watcher"),
            start_supervised(self._session.run, "session"),
            start_supervised(self._watch_description, "node description"),
            start_supervised(lambda: self._certificates.run(self._session.report_tls_info), "certificate renewer"),
        ]

    async def close(self) -> None:
        """Close the session. Containers and the data plane keep running."""
        await cancel_and_wait(*self._background_tasks)
        await self._worker.close()

    async def drain_for_shutdown(self, timeout: float) -> None:
        """Let the managers reschedule this node's tasks before its machine shuts down.

        Returns when the node has no task left, or earlier if waiting is pointless (`ShutdownWait`).
        """
        self._is_shutting_down, self._assignments = True, None
        wait = ShutdownWait(clock.monotonic(), timeout)
        self._session.reconnect()
        while not (
            reason := wait.end_reason(clock.monotonic(), self._assignments if self._session.connected_to else None)
        ):
            await asyncio.sleep(SHUTDOWN_POLL_INTERVAL_S)
        logger.info("machine shutdown can proceed: %s", reason)

    async def leave(self) -> None:
        """Close the session, and remove all of the swarm's containers and rules from this node.

        A network that a standalone container uses stays, and is removed when the node next joins a swarm.
        """
        await cancel_and_wait(*self._background_tasks)
        await self._worker.remove_all()
        await self._worker.close()
        try:
            await self._data_plane.remove()
        except OSError as error:
            logger.error("could not remove all swarm networks: %s", error)

    async def hello(self) -> Hello:
        """Build the first message of a session, which describes the node's current state."""
        self._assignments = None
        progress = self._network.progress
        return Hello(
            self._node_id,
            await self._describe(),
            self._address,
            progress.revision,
            progress.flows,
            self._worker.statuses,
            subnets=await self._subnets(),
            is_shutting_down=self._is_shutting_down,
        )

    async def _subnets(self) -> tuple[str, ...]:
        try:
            return await self._data_plane.subnets()
        except OSError as error:
            logger.warning("could not read the node's local subnets: %s", error)
            return ()

    async def _describe(self) -> NodeDescription:
        try:
            self._description = await self._engine.describe()
        except OSError:
            # While the engine hangs, its containers and the load balancers keep running, so the session must continue.
            if self._description is None:
                raise
        return replace(self._description, trust=self._certificates.trust, data_path_address=self._data_path)

    async def _watch_description(self) -> None:
        """Reconnect to report a changed node description, such as after an engine restart with new labels."""
        while True:
            try:
                async for description in self._engine.descriptions():
                    if self._description not in (None, description):
                        logger.info("node description changed: reconnecting to the manager")
                        self._session.reconnect()
            except OSError as error:
                logger.debug("could not get the node description from the engine: %s", error)
            await asyncio.sleep(ENGINE_RETRY_INTERVAL_S)

    def progress(self) -> Heartbeat:
        return self._network.progress

    def _exclude_dead_managers(self, node_ids: frozenset[str]) -> None:
        peers = self.network_configuration.peers
        self._session.exclude(frozenset(peer.address for peer in peers if peer.node_id in node_ids))

    async def accepts_leader(self, term: int) -> bool:
        """Whether to accept the leader of this term: no higher term is known, including from before a restart."""
        admits = self._fence.admits_leader(term)
        if self._fence.term != self._persisted_term:
            await self._persist_term(self._fence.term)
            self._persisted_term = self._fence.term
        if not admits:
            logger.warning("rejected assignments from a stale leader term=%s newest=%s", term, self._fence.term)
        return admits

    async def apply_assignments(self, assignments: Assignments) -> None:
        """Apply the assignments, unless they are stale."""
        self._assignments = assignments
        if not self._fence.admits(assignments):
            logger.warning("ignored assignments of revision %s", assignments.network.revision)
            return
        if assignments.managers != self._managers:
            self._managers = assignments.managers
            await self._persist_managers(assignments.managers)
        self._certificates.set_desired(assignments.certificate_role, assignments.role, assignments.trust)
        self._network.set_desired(assignments.network)
        peers, has_workload = assignments.network.peers, runs_or_routes_to_tasks(assignments)
        self._failure_detector.configure(
            GossipConfiguration(self._node_id, self._address, assignments.keyring, peers, has_workload)
        )
        await self._worker.assign(assignments.tasks, (*assignments.secrets, *assignments.configs))

    async def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        """Yield the frames of a task's log; only the end frame if the task is not on this node."""
        async for frame in self._engine.logs(request):
            yield frame

    async def standalone_containers(self) -> Mapping[str, str]:
        return await self._engine.standalone_containers()
