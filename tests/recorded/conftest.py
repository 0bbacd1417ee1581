"""The recording's four nodes and its image: the sample service plus the three programs that the commands run."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

from pytest_swarm.cluster.images.services import Archive, load_into_all
from pytest_swarm.cluster.node import Node
from pytest_swarm.plugin.stash import session_of
from tests.support.standalone_nodes import add_programs, standalone_nodes

if TYPE_CHECKING:
    import docker

NAMES = ("n1", "n2", "n3", "n4")
PROGRAMS = {
    # Listens and ignores SIGTERM, like the recording's httpd as PID 1 of its container.
    "bin/httpd": b"""#!/usr/bin/python3 -ISB
import socket
import sys

server = socket.create_server(("", int(sys.argv[sys.argv.index("-p") + 1])))
while True:
    server.accept()[0].close()
""",
    "bin/true": b"#!/bin/sh\nexit 0\n",
    "bin/false": b"#!/bin/sh\nexit 1\n",
}


@pytest.fixture(scope="module")
def nodes(
    request: pytest.FixtureRequest,
    swarm_host: docker.DockerClient,
    swarm_node_image: str,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[dict[str, Node]]:
    """Node name -> a standalone node with the image loaded."""
    from pytest_swarm.cluster.images.node import ensure_service_images

    session = session_of(request.config)
    archives = {}
    for name, sample in ensure_service_images(swarm_host, progress=session.progress).items():
        path = tmp_path_factory.mktemp("image") / "image.tar.gz"
        add_programs(sample, path, PROGRAMS)
        archives[name] = Archive(path, is_saved=False)
    with standalone_nodes(session, swarm_host, swarm_node_image, NAMES) as started:
        load_into_all([node.client for node in started], archives)
        yield {node.name: node for node in started}
