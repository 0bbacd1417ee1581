"""A node that goes down without an injected fault says nothing about the service."""

import pytest

from pytest_swarm import InvalidRun
from tests.cluster.conftest import COMMAND, IMAGE, QUICK
from tests.support.until import wait_until

pytestmark = pytest.mark.cluster


def test_a_node_that_dies_by_itself_makes_the_run_invalid(swarm, load):
    web = swarm.deploy(f"{IMAGE}:1", command=COMMAND, replicas=1, env=QUICK, constraints=["node.hostname==n1"])
    node = swarm.nodes[-1]
    node_id = swarm.node_ids()[node.name]

    def freeze_until_down():
        node.container.pause()
        try:
            wait_until(lambda: swarm.api.inspect_node(node_id)["Status"]["State"] == "down", 90)
        finally:
            node.container.unpause()
        swarm.wait_ready()

    with pytest.raises(InvalidRun, match=f"declared {node.name} down"), load(web, requests=None, users=2):
        freeze_until_down()
