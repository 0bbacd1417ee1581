"""The tunnel through the Engine API, by which `skew` reaches a stack that publishes no port."""

from __future__ import annotations

import concurrent.futures
import contextlib
import os
import socket

import docker
import pytest

from pytest_swarm.checks.release.stages.compose.relay_image import relay_image
from pytest_swarm.checks.release.stages.compose.tunnel import Tunnel
from pytest_swarm.runtime.host.short_lived import short_lived_container

pytestmark = pytest.mark.cluster


@pytest.mark.gate
def test_the_tunnel_carries_any_bytes_side_by_side(swarm_host: docker.DockerClient) -> None:
    echo = ["sh", "-c", "nc -ll -p 7 -e /bin/sh -c 'dd bs=300000 count=1 iflag=fullblock 2>/dev/null'"]
    with short_lived_container(swarm_host, relay_image(swarm_host, print), echo) as relay:
        relay.start()
        with contextlib.closing(Tunnel(swarm_host.api, relay.id)) as tunnel:

            def exchange(data: bytes, port: int = 7) -> bytes:
                with socket.create_connection(("127.0.0.1", ports[port]), 60) as connection:
                    connection.sendall(data)
                    return b"".join(iter(lambda: connection.recv(65536), b""))

            ports = {each: tunnel.forward("127.0.0.1", each) for each in (7, 9)}
            assert exchange(b"", 9) == b""  # refused
            payloads = [os.urandom(299_999) + b"\1" for _ in range(9)]
            with concurrent.futures.ThreadPoolExecutor(3) as threads:
                assert list(threads.map(exchange, payloads)) == payloads
