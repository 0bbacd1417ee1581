"""Scaling and draining under load: a service that needs two seconds until it listens, and one that another calls."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm import Cluster, Load

pytestmark = pytest.mark.cluster

COMMAND = "/docker-swarm-test"

SLOW_TO_LISTEN = {"BOOT_SECONDS": "2"}


def test_scaling_up_and_down_loses_nothing(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, env=SLOW_TO_LISTEN)

    with load(web, requests=None, targets="all-nodes") as run:
        web.scale(6)
        web.scale(2)

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_draining_a_node_loses_nothing(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, env=SLOW_TO_LISTEN)
    # The node still receives requests, and forwards them to the others.
    node = web.nodes()[-1]

    with load(web, requests=None, targets="all-nodes") as run:
        swarm.drain(node)

    assert node not in web.nodes()
    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_a_slow_start_loses_nothing(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, env=SLOW_TO_LISTEN)

    with load(web, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2", monitor="1s")

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()


def test_a_caller_with_keep_alive_connections_loses_nothing(swarm: Cluster, load: Load) -> None:
    backend = swarm.create_network("backend")
    quick = {"BLOCK_SECONDS": "0.05"}
    api = swarm.deploy("docker-swarm-test:1", name="api", command=COMMAND, env=quick, networks=backend, publish={})
    # It sends requests in pairs, and neither checks its connections nor retries, so an unannounced close fails it.
    caller = ["/usr/bin/python3", "-ISBc", Path(__file__).with_name("pairing_caller.py").read_text()]
    front = swarm.deploy("docker-swarm-test:1", name="front", command=caller, networks=backend, replicas=1)

    with load(front, rate=10) as run:
        api.update(image="docker-swarm-test:2", monitor="1s")
        api.scale(1)

    assert run.lost == 0, run.explain()
