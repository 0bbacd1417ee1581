"""The connections through a killed node end, and no others."""

import select
import socket

import pytest

from swarm_loadgen.dead_node import end_connections_to

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(("dead", "has_ended"), [("127.0.0.77", True), ("127.0.0.78", False)])
def test_an_idle_connection_to_the_node_looks_closed_to_its_client(dead: str, has_ended: bool) -> None:
    with socket.create_server(("127.0.0.77", 0)) as server, socket.create_connection(server.getsockname()) as client:
        end_connections_to(dead)

        assert bool(select.select([client], [], [], 0)[0]) is has_ended
