"""When a node renews its certificate, and when it requests to become a voter."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from orchestrator import clock
from orchestrator.agent import certificate_renewer
from orchestrator.agent.certificate_renewer import CertificateRenewer
from orchestrator.model.errors import Unavailable
from orchestrator.model.node import NodeRole, NodeTrust
from orchestrator.model.replacing import replace
from tests.support import virtual_time
from tests.support.until import until

WORKER, MANAGER = NodeRole.WORKER, NodeRole.MANAGER


class Node:
    """A node that receives `next_role` with each renewal, and counts the keeper's calls."""

    def __init__(self, age_fraction: float = 0.0) -> None:
        self.certificate_role = WORKER
        self.validity = (clock.now() - 1000 * age_fraction, clock.now() + 1000 * (1 - age_fraction))
        self.next_role = WORKER
        self.renewals = 0
        self.votes = 0
        self.reported: list[NodeTrust] = []
        self.failures: list[Exception] = []
        self.trust = NodeTrust("old", "subject", "old")
        self.next_issuer = "old"

    async def renew(self) -> None:
        if self.failures:
            raise self.failures.pop()
        self.renewals += 1
        self.certificate_role = self.next_role
        self.validity = (clock.now(), clock.now() + 1000)
        self.trust = replace(self.trust, issuer_public_key=self.next_issuer)

    async def trust_root(self, root: str) -> None:
        self.trust = replace(self.trust, root=root)

    async def become_voter(self) -> None:
        self.votes += 1


def run(node: Node, scenario: Callable[[CertificateRenewer], Awaitable[None]]) -> None:
    async def main() -> None:
        keeper = CertificateRenewer(node)
        running = asyncio.create_task(keeper.run(node.reported.append))
        try:
            async with asyncio.timeout(5):
                await scenario(keeper)
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    virtual_time.run(main())


@pytest.mark.parametrize(("age_fraction", "renewals"), [(0.49, 0), (0.81, 1)])
def test_certificate_is_renewed_in_the_second_half_of_its_validity(age_fraction: float, renewals: int) -> None:
    node = Node(age_fraction)

    async def scenario(_: CertificateRenewer) -> None:
        await asyncio.sleep(1)
        assert node.renewals == renewals

    run(node, scenario)


def test_promoted_node_renews_then_requests_to_become_a_voter_once() -> None:
    node = Node()
    node.next_role = MANAGER

    async def scenario(keeper: CertificateRenewer) -> None:
        keeper.set_desired(WORKER, WORKER)
        await asyncio.sleep(1)
        assert (node.renewals, node.votes) == (0, 0)
        keeper.set_desired(MANAGER, WORKER)
        await until(lambda: node.votes == 1)
        keeper.set_desired(MANAGER, MANAGER)
        await asyncio.sleep(1)
        assert (node.renewals, node.votes) == (1, 1)

    run(node, scenario)


def test_a_demoted_node_renews(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(certificate_renewer, "RETRY_INTERVAL_S", 0.001)
    node = Node()
    node.certificate_role = MANAGER
    node.failures = [Unavailable("no manager"), OSError("no space left on device")]

    async def scenario(keeper: CertificateRenewer) -> None:
        keeper.set_desired(MANAGER, MANAGER)
        keeper.set_desired(WORKER, WORKER)
        await until(lambda: node.certificate_role is WORKER)
        assert (node.renewals, node.votes) == (1, 0)

    run(node, scenario)


def test_root_rotation_is_applied_and_reported_step_by_step(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(certificate_renewer, "JITTER_S", 0.001)
    node = Node()
    node.next_issuer = "new"

    async def scenario(keeper: CertificateRenewer) -> None:
        keeper.set_desired(WORKER, WORKER, NodeTrust("old", "subject", "old"))
        await asyncio.sleep(1)
        assert (node.renewals, node.reported) == (0, [])
        keeper.set_desired(WORKER, WORKER, NodeTrust("old", "subject", "new"))
        await until(lambda: node.reported == [NodeTrust("old", "subject", "new")])
        keeper.set_desired(WORKER, WORKER, NodeTrust("new", "subject", "new"))
        await until(lambda: node.reported[1:] == [NodeTrust("new", "subject", "new")])
        assert node.renewals == 1

    run(node, scenario)


def test_failed_renewal_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(certificate_renewer, "JITTER_S", 0.001)
    monkeypatch.setattr(certificate_renewer, "RETRY_INTERVAL_S", 0.001)
    node = Node()
    node.next_issuer = "new"
    node.failures += 3 * [Unavailable("no manager")]

    async def scenario(keeper: CertificateRenewer) -> None:
        keeper.set_desired(WORKER, WORKER, NodeTrust("old", "subject", "new"))
        await until(lambda: node.renewals == 1)

    run(node, scenario)
