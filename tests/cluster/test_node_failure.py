"""A node that runs a task dies under load. The cluster is healed afterwards, so other tests can share it."""

from __future__ import annotations

import pytest

from pytest_swarm import Cluster, Load

pytestmark = pytest.mark.cluster

COMMAND = "/docker-swarm-test"


@pytest.mark.loss_budget(unexpected_losses=0, duplicates=0)
def test_a_dead_node_loses_only_the_requests_to_its_task(swarm: Cluster, load: Load) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="web", command=COMMAND, replicas=3, env={"BLOCK_SECONDS": "0.2"})
    victim = [name for name in web.nodes() if name != swarm.leader.name][-1]
    its_tasks = [task["ID"] for task in web.tasks() if task["NodeID"] == swarm.node_ids()[victim]]
    others = [node.name for node in swarm.nodes if node.name != victim]

    # A dead node closes no connection, so only the timeout ends a request to its task.
    with load(web, rate=10, targets=others, read_timeout=5) as run:
        swarm.kill(victim, limit=300)
        web.wait_converged(superseded=its_tasks)

    assert not any(entry.is_lost for entry in run.ledger.entries[-10:]), run.explain()
