"""The agent: worker, network follower and session of one node, wired together."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

from orchestrator import clock
from orchestrator.agent.agent_rules import Departure, Fence, knows_of_tasks
from orchestrator.agent.certificate_keeper import CertificateKeeper
from orchestrator.agent.failure_follower import FailureFollower
from orchestrator.agent.network_follower import NetworkFollower
from orchestrator.agent.session import Session
from orchestrator.agent.worker import Worker
from orchestrator.duties import end_duties, start_duty
from orchestrator.interfaces import Adapters
from orchestrator.model.gossip import GossipConfiguration
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import NodeDescription
from orchestrator.model.replacing import replace
from orchestrator.model.session import Assignments, Heartbeat, Hello, LogFrame, LogRequest

ENGINE_PAUSE_S = 1.0
"""Before an engine that has ended is asked again."""
DEPARTURE_POLL_INTERVAL_S = 0.1

logger = logging.getLogger(__name__)


class Agent:
    """One node's agent. `start` and `close` are called once each."""

    def __init__(
        self,
        node_id: str,
        address: str,
        adapters: Adapters,
        *,
        data_path: str = "",
        managers: Sequence[str],
        remember_managers: Callable[[tuple[str, ...]], Awaitable[None]],
        term: int,
        remember_term: Callable[[int], Awaitable[None]],
        tls: Callable[[], ssl.SSLContext],
        certificates: CertificateKeeper,
    ) -> None:
        self._certificates = certificates
        self._node_id = node_id
        self._address = address
        self._data_path = data_path
        self._engine = adapters.engine
        self._data_plane = adapters.data_plane
        self._failure_detector = adapters.failure_detector
        self._managers = tuple(managers)
        self._fence = Fence(term)
        self._kept_term = term
        self._remember_term = remember_term
        self._description: NodeDescription | None = None
        self._remember_managers = remember_managers
        self._session = Session(self, lambda: self._managers, tls)
        self._network = NetworkFollower(
            adapters.data_plane,
            adapters.connections,
            adapters.memory,
            process_ids=lambda: self._worker.process_ids(),
            task=lambda task_id: self._worker.task(task_id),
            progressed=self._session.progressed,
        )
        self._failures = FailureFollower(
            adapters.failure_detector, adapters.data_plane, held_dead=self._leave_dead_managers
        )
        self._worker = Worker(
            adapters.engine,
            adapters.connections,
            adapters.files,
            networks_carried=self._network.wait_carried,
            data_plane_reached=self._network.wait_reached,
            report=self._session.report,
        )
        self._duties: list[asyncio.Task[None]] = []
        self._is_shutting_down = False
        self._told: Assignments | None = None
        """The last assignments of the present session."""

    @property
    def managers(self) -> tuple[str, ...]:
        return self._managers

    @property
    def network_configuration(self) -> NetworkConfiguration:
        """What the managers last told this node to carry."""
        return self._network.newest or NetworkConfiguration()

    def start(self) -> None:
        self._duties = [
            start_duty(self._network.run, "network"),
            start_duty(self._failure_detector.run, "failure detector"),
            start_duty(self._failures.run, "failure follower"),
            start_duty(self._session.run, "session"),
            start_duty(self._follow_description, "node description"),
            start_duty(lambda: self._certificates.run(self._session.certified), "certificate keeper"),
        ]

    async def close(self) -> None:
        """End the session; containers and data plane stay as they are."""
        await end_duties(*self._duties)
        await self._worker.close()

    async def move_tasks_away(self, timeout: float) -> None:
        """Let the managers move this node's tasks elsewhere: its machine shuts down.

        Returns when no task is left here, and earlier when there is nothing to wait for (`Departure`).
        """
        self._is_shutting_down, self._told = True, None
        departure = Departure(clock.monotonic(), timeout)
        self._session.renew()
        while not (end := departure.end(clock.monotonic(), self._told if self._session.connected_to else None)):
            await asyncio.sleep(DEPARTURE_POLL_INTERVAL_S)
        logger.info("machine shutdown can proceed: %s", end)

    async def leave(self) -> None:
        """End the session, and every container and rule of the swarm on this node.

        A network that somebody's own container uses stays, and goes when the node next belongs to a swarm.
        """
        await end_duties(*self._duties)
        await self._worker.erase_all()
        await self._worker.close()
        try:
            await self._data_plane.remove()
        except OSError as error:
            logger.error("could not remove all swarm networks: %s", error)

    async def hello(self) -> Hello:
        """The node as it is now. With this a session begins."""
        self._told = None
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
            counts_askers=True,
            counts_all_askers=True,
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
            # When the engine hangs, its containers and this node's balancers go on, so the node must stay in touch.
            if self._description is None:
                raise
        return replace(self._description, trust=self._certificates.trust, data_path=self._data_path)

    async def _follow_description(self) -> None:
        """Tell the managers when the engine describes the node otherwise, such as after a restart with new labels."""
        while True:
            try:
                async for description in self._engine.descriptions():
                    if self._description not in (None, description):
                        logger.info("node description changed: reconnecting to the manager")
                        self._session.renew()
            except OSError as error:
                logger.debug("could not get the node description from the engine: %s", error)
            await asyncio.sleep(ENGINE_PAUSE_S)

    def progress(self) -> Heartbeat:
        return self._network.progress

    def _leave_dead_managers(self, node_ids: frozenset[str]) -> None:
        peers = self.network_configuration.peers
        self._session.avoid(frozenset(peer.address for peer in peers if peer.node_id in node_ids))

    async def obeys(self, term: int) -> bool:
        """Whether to obey the leader of this term: no later one is known, not even from before a restart."""
        admits = self._fence.admits_leader(term)
        if self._fence.term != self._kept_term:
            await self._remember_term(self._fence.term)
            self._kept_term = self._fence.term
        if not admits:
            logger.warning("rejected assignments from a stale leader term=%s newest=%s", term, self._fence.term)
        return admits

    async def assigned(self, assignments: Assignments) -> None:
        """Obey, unless something newer has come."""
        self._told = assignments
        if not self._fence.admits(assignments):
            logger.warning("ignored assignments of revision %s", assignments.network.revision)
            return
        if assignments.managers != self._managers:
            self._managers = assignments.managers
            await self._remember_managers(assignments.managers)
        self._certificates.heard(assignments.certified_role, assignments.role, assignments.trust)
        self._network.follow(assignments.network)
        peers, in_use = assignments.network.peers, knows_of_tasks(assignments)
        self._failure_detector.follow(
            GossipConfiguration(self._node_id, self._address, assignments.keyring, peers, in_use)
        )
        await self._worker.obey(assignments.tasks, (*assignments.secrets, *assignments.configs))

    async def logs(self, request: LogRequest) -> AsyncIterator[LogFrame]:
        """Frames of a task's log; just the end when the task is not here."""
        async for frame in self._engine.logs(request):
            yield frame

    async def attached(self) -> Mapping[str, str]:
        return await self._engine.attached()
