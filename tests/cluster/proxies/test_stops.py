"""Checks the advised stop signals against the real servers."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.analysis.causes.service_facts import server_named
from pytest_swarm.cluster.images.node import ensure_node_image
from pytest_swarm.cluster.images.sample_service import PACKED, pack
from pytest_swarm.runtime.host.ownership import Owner
from tests.cluster.proxies import stops

if TYPE_CHECKING:
    import docker

pytestmark = [pytest.mark.cluster, pytest.mark.weekly]


def test_servers_shut_down_gracefully_only_with_the_advised_signal(swarm_host: docker.DockerClient) -> None:
    advised = {sample.name: server.signal for sample in stops.SAMPLES if (server := server_named(sample.name))}
    tries = [f"{name}={each}" for name, signal in advised.items() for each in (signal, "SIGTERM")]
    image = ensure_node_image(swarm_host, progress=print)
    command = ["python3", "-m", "tests.cluster.proxies.stops", PACKED, *tries]
    files = {"tests/cluster/proxies/stops.py": Path(stops.__file__).read_bytes()}

    written = pack(swarm_host, image, command, files, Owner.current().labels, network_mode="host").decode()

    assert len(advised) == len(stops.SAMPLES)
    assert written.splitlines() == [
        f"{name} {each} {each == signal}" for name, signal in advised.items() for each in (signal, "SIGTERM")
    ]
