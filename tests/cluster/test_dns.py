"""DNS responses on every node while a service's tasks are replaced."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Load

pytestmark = pytest.mark.cluster

COMMAND = "/docker-swarm-test"


@pytest.mark.gate
@pytest.mark.loss_budget(dns_wrong=0)
def test_dns_during_an_update(swarm: Cluster, load: Load, request: pytest.FixtureRequest) -> None:
    if swarm.engine.name == "orchestrator":  # Docker's swarm mode cannot meet these limits
        request.applymarker(pytest.mark.loss_budget(lost=0, dns_stale=0, dns_incomplete=0))
    else:
        request.applymarker(pytest.mark.loss_budget(lost="any"))
    webnet = swarm.create_network("webnet")
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=2, networks=[webnet])

    with load(web, users=5, requests=None), swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert watch.ledger.changes >= 2 * len(swarm.nodes), watch.ledger.explain()


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_dns_of_ten_tasks(swarm: Cluster, order: str) -> None:
    webnet = swarm.create_network("webnet")
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=COMMAND,
        replicas=10,
        parallelism=2,
        order=order,
        networks=[webnet],
        publish={},
    )

    with swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image="docker-swarm-test:2", monitor="1s")

    ledger = watch.ledger
    assert ledger.changes >= len(swarm.nodes) * 2, "the watchers must have seen the tasks change"
    assert ledger.stale_seconds == 0, ledger.explain()
    assert ledger.wrong_answers == 0, ledger.explain()
    assert ledger.incomplete_answers == 0, ledger.explain()
    assert ledger.outages == 0, ledger.explain()


def test_dns_while_scaling_down(swarm: Cluster) -> None:
    """The watch can verify them although the containers are removed before it ends."""
    webnet = swarm.create_network("webnet")
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=COMMAND,
        replicas=6,
        networks=[webnet],
        publish={},
        endpoint_mode="dnsrr",
    )

    with swarm.dns(web, network=webnet) as watch:
        web.scale(3)

    ledger = watch.ledger
    assert ledger.changes >= len(swarm.nodes), ledger.explain()
    assert (ledger.stale_seconds, ledger.faults, ledger.outages) == (0, (), 0), ledger.explain()
    assert ledger.shortest_warning is not None, "the watch must have seen the containers end"


@pytest.mark.loss_budget(dns_stale="any")
def test_dns_is_stale_without_withdrawal(swarm: Cluster) -> None:
    """Negative control for the other tests: with withdrawal disabled, the same watch finds stale responses."""
    labels = {"swarm.withdraw": "off", "swarm.drain": "off"}
    webnet = swarm.create_network("webnet")
    web = swarm.deploy(
        "docker-swarm-test:1", name="web", command=COMMAND, replicas=4, networks=[webnet], publish={}, labels=labels
    )

    with swarm.dns(web, "tasks.web", network=webnet) as watch:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert watch.ledger.stale_seconds > 0, watch.ledger.explain()


def test_dns_keeps_the_virtual_ip(swarm: Cluster) -> None:
    webnet = swarm.create_network("webnet")
    web = swarm.deploy(
        "docker-swarm-test:1",
        name="web",
        command=COMMAND,
        replicas=2,
        networks=[webnet],
        publish={},
        endpoint_mode="vip",
    )

    with swarm.dns(web, network=webnet) as watch:
        web.update(image="docker-swarm-test:2", monitor="1s")

    ledger = watch.ledger
    assert len({sample.addresses for sample in watch.samples}) == 1, ledger.explain()
    assert (ledger.stale_seconds, ledger.faults, ledger.outages) == (0, (), 0), ledger.explain()
