"""Negative control: with the protections disabled by labels, the same load detects lost requests."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pytest_swarm import Load
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost="any")]

UNPROTECTED = {"swarm.readiness": "off", "swarm.withdraw": "off", "swarm.drain": "off"}
SLOW_TO_LISTEN = {"BOOT_SECONDS": "2"}
# Shorter requests would finish while the withdrawal propagates, which takes seconds on a busy machine.
LONG_REQUESTS = {"BLOCK_SECONDS": "4"}


@pytest.fixture(autouse=True)
def _requires_swarmd(swarm: Cluster) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode has none of the protections that these labels disable")


def test_an_unprotected_update_loses_requests(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3, labels=UNPROTECTED)

    with load(web, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.lost > 0, run.explain()
    assert run.duplicates == 0, run.explain()


@pytest.mark.parametrize(
    ("protection", "environment", "is_expected_loss"),
    [
        # The connection is refused, so the service never sees the request.
        ("readiness", SLOW_TO_LISTEN, lambda loss: loss.request_class == "refused" and not loss.received),
        # The request was in flight.
        ("drain", LONG_REQUESTS, lambda loss: bool(loss.received) and not loss.finished),
    ],
    ids=["readiness", "drain"],
)
def test_each_disabled_protection_causes_its_own_kind_of_loss(
    deploy: Callable[..., Service],
    load: Load,
    protection: str,
    environment: dict[str, str],
    is_expected_loss: Callable[[Entry], bool],
) -> None:
    web = deploy(replicas=3, labels={f"swarm.{protection}": "off"}, env=environment)

    with load(web, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert any(map(is_expected_loss, run.ledger.losses)), run.explain()
