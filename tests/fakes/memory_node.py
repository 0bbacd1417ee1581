"""An in-memory node: the real agent and session, with an engine and a data plane that respond instantly.

One process can run a thousand such nodes.
"""

import asyncio
import ssl
from collections.abc import Mapping, Set
from math import inf

from orchestrator import clock
from orchestrator.agent.agent import Agent
from orchestrator.agent.certificate_renewer import CertificateRenewer
from orchestrator.interfaces import Adapters, DrainProgress
from orchestrator.model.gossip import GossipConfiguration
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import NodeTrust
from orchestrator.model.session import Flows
from orchestrator.model.task import Task
from orchestrator.model.zero_loss import DrainReport
from orchestrator.pki import authority, roots
from orchestrator.pki.authority import NodeIdentity
from tests.fakes.fake_data_plane import FakeMemory
from tests.fakes.fake_engine import FakeEngine
from tests.fakes.fake_task_files import FakeTaskFiles


class IdleDataPlane:
    """A `DataPlane` without connections, which accepts and discards every configuration."""

    async def apply(self, configuration: NetworkConfiguration) -> frozenset[str]:
        return frozenset()

    async def exclude_nodes(self, node_ids: frozenset[str]) -> None:
        """No-op."""

    def recently_resolved(self, configuration: NetworkConfiguration) -> frozenset[str]:
        return frozenset()

    async def flows(self, configuration: NetworkConfiguration) -> Flows:
        return ()

    async def subnets(self) -> tuple[str, ...]:
        return ()

    def record_idle_clients(self, clients: Mapping[str, frozenset[str]]) -> None:
        """No-op."""

    async def remove(self) -> None:
        """No-op."""


class OpenConnections:
    """`Connections` of processes that accept immediately and have no clients."""

    async def is_listening(self, process_id: int, port: int | None = None) -> bool:
        return True

    async def listening(self, process_id: int) -> tuple[int, ...]:
        return ()

    async def idle_keep_alives(self, process_id: int) -> frozenset[tuple[str, str]]:
        return frozenset()

    async def count_in_flight(
        self,
        process_id: int,
        idle_timeout: float = inf,
        known: Set[tuple[str, int]] = frozenset(),
        *,
        with_never_idle: bool = True,
    ) -> int:
        return 0

    async def drain(self, process_id, idle_timeout, known, is_balancer, min_request_age=0.0) -> DrainProgress:
        return DrainProgress(await self.count_in_flight(process_id, idle_timeout, known))

    def end_drain(self, process_id: int) -> DrainReport:
        return DrainReport()

    async def block_new_requests(self, process_id: int) -> None:
        """No-op."""


class NullFailureDetector:
    """A `FailureDetector` that never declares a member dead."""

    dead: frozenset[str] = frozenset()

    def configure(self, configuration: GossipConfiguration) -> None:
        """No-op."""

    async def wait_changed(self) -> None:
        """Never return."""
        await asyncio.Event().wait()

    async def run(self) -> None:
        """Block until cancelled."""
        await asyncio.Event().wait()


class StaticCertificate:
    """`RenewableCertificate` of a node whose certificate is never renewed."""

    def __init__(self, identity: NodeIdentity) -> None:
        self.certificate_role = identity.role
        self.validity = (clock.now(), clock.now() + 90 * 24 * 3600.0)
        self.trust: NodeTrust = roots.trust_of(identity.certificate_pem, identity.ca_pem)

    async def trust_root(self, root: str) -> None:
        """No-op."""

    async def renew(self) -> None:
        """No-op."""

    async def become_voter(self) -> None:
        """No-op."""


async def _discard(_: object) -> None:
    """Persist nothing, because the node never restarts."""


class MemoryNode:
    """An in-memory node. Call `start` and `close`."""

    def __init__(self, identity: NodeIdentity, address: str, managers: list[str]) -> None:
        self.node_id = identity.node_id
        self.address = address
        self.engine = FakeEngine(now=clock.now, hostname=identity.node_id)
        self._tls: ssl.SSLContext = authority.client_context(identity)
        adapters = Adapters(
            self.engine, IdleDataPlane(), NullFailureDetector(), OpenConnections(), FakeMemory(), FakeTaskFiles()
        )
        self.agent = Agent(
            identity.node_id,
            address,
            adapters,
            managers=managers,
            persist_managers=_discard,
            term=0,
            persist_term=_discard,
            tls=lambda: self._tls,
            certificates=CertificateRenewer(StaticCertificate(identity)),
        )

    def start(self) -> None:
        """Start the agent, which connects to a manager."""
        self.agent.start()

    async def close(self) -> None:
        await self.agent.close()

    @property
    def manager(self) -> str | None:
        """The address of the manager with which the node has a session."""
        return self.agent._session.connected_to

    def running(self) -> list[Task]:
        """The tasks whose containers are running."""
        return [container.task for container in self.engine.containers.values() if container.state == "running"]
