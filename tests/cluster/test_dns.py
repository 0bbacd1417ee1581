"""DNS responses on every node while a service's tasks are replaced."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.service import Service
from pytest_swarm.providers.local import Cluster
from tests.cluster.conftest import IMAGE, overlay_network

pytestmark = pytest.mark.cluster


@pytest.fixture(scope="module")
def webnet(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    with overlay_network(request, swarm, "webnet") as name:
        yield name


@pytest.mark.gate
@pytest.mark.loss_budget(dns_wrong=0)
def test_dns_during_an_update(
    swarm: Cluster, webnet: str, deploy: Callable[..., Service], load: Load, swarmd_budget: Callable[..., None]
) -> None:
    swarmd_budget(lost=0, dns_stale=0, dns_incomplete=0)
    web = deploy(replicas=2, networks=[webnet])

    with load(web, users=5, requests=None), swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image=f"{IMAGE}:2")

    assert watch.ledger.changes >= 2 * len(swarm.nodes), watch.ledger.explain()


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_no_response_is_stale_during_a_rolling_update_of_ten_tasks(
    swarm: Cluster, webnet: str, deploy: Callable[..., Service], order: str
) -> None:
    web = deploy(replicas=10, parallelism=2, order=order, networks=[webnet], publish={})

    with swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image=f"{IMAGE}:2")

    ledger = watch.ledger
    print(ledger.explain())  # noqa: T201
    assert ledger.changes >= len(swarm.nodes) * 2, "the watchers must have seen the tasks change"
    assert ledger.stale_seconds == 0, ledger.explain()
    assert ledger.wrong_answers == 0, ledger.explain()
    assert ledger.incomplete_answers == 0, ledger.explain()
    assert ledger.gaps == 0, ledger.explain()


def test_responses_are_correct_while_a_service_scales_down(
    swarm: Cluster, webnet: str, deploy: Callable[..., Service]
) -> None:
    """The watch can verify them although the containers are removed before it ends."""
    web = deploy(replicas=6, networks=[webnet], publish={}, endpoint_mode="dnsrr")

    with swarm.dns(web, network=webnet) as watch:
        web.scale(3)

    ledger = watch.ledger
    assert ledger.changes >= len(swarm.nodes), ledger.explain()
    assert (ledger.stale_seconds, ledger.faults, ledger.gaps) == (0, (), 0), ledger.explain()
    assert ledger.shortest_warning is not None, "the watch must have seen the containers end"


def test_without_withdrawal_the_watch_sees_stale_responses(
    swarm: Cluster, webnet: str, deploy: Callable[..., Service]
) -> None:
    """Negative control for the other tests: with withdrawal disabled, the same watch finds stale responses."""
    labels = {"swarm.withdraw": "off", "swarm.drain": "off"}
    web = deploy(replicas=4, networks=[webnet], publish={}, labels=labels)

    with swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image=f"{IMAGE}:2")

    assert watch.ledger.stale_seconds > 0, watch.ledger.explain()


def test_a_service_name_resolves_to_its_virtual_ip_throughout(
    swarm: Cluster, webnet: str, deploy: Callable[..., Service]
) -> None:
    web = deploy(replicas=2, networks=[webnet], publish={})

    with swarm.dns(web, network=webnet) as watch:
        web.update(image=f"{IMAGE}:2")

    ledger = watch.ledger
    assert len({sample.addresses for sample in watch.samples}) == 1, ledger.explain()
    assert (ledger.stale_seconds, ledger.faults, ledger.gaps) == (0, (), 0), ledger.explain()
