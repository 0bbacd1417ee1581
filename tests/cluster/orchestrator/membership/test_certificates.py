"""The stock CLI rotates the cluster's root certificate while a service is under load."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from typing import Any

import pytest

from orchestrator.pki.authority import new_root
from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import command, docker, succeed

pytestmark = pytest.mark.cluster


def tls_of_nodes(manager: Node) -> set[str]:
    """The distinct TLS descriptions of the nodes: certificate issuer and trust root."""
    ids = succeed(manager, "node", "ls", "--quiet").split()
    nodes: list[dict[str, Any]] = json.loads(succeed(manager, "node", "inspect", *ids))
    return {json.dumps(node["Description"]["TLSInfo"], sort_keys=True) for node in nodes}


def tokens(manager: Node) -> set[str]:
    return {succeed(manager, "swarm", "join-token", "--quiet", role) for role in ("worker", "manager")}


def rotate_root(manager: Node, *arguments: str) -> str:
    """Rotate the root with the CLI, which waits until every node has the new one. Return the new root."""
    before, old = succeed(manager, "swarm", "ca"), tokens(manager)
    result = docker(manager, "swarm", "ca", "--rotate", *arguments)
    assert result.status == 0, result
    after = succeed(manager, "swarm", "ca")
    assert after != before
    assert after in result.output
    (tls,) = tls_of_nodes(manager)
    assert json.loads(tls)["TrustRoot"].strip() == after
    assert not old & tokens(manager)
    return after


def test_root_rotation_loses_nothing(swarm: Cluster, deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=3)
    started = {task["ID"] for task in web.tasks()}
    with load(web, requests=None, expect_change=False) as run:
        rotate_root(swarm.nodes[0])
        rotate_root(swarm.nodes[-1] if len(swarm.nodes) < 4 else swarm.nodes[1])
    assert run.lost == 0, run.explain()
    assert {task["ID"] for task in web.tasks()} == started


def test_a_node_joins_only_with_the_new_token(swarm: Cluster) -> None:
    leader, worker = swarm.leader, swarm.nodes[-1]
    old = succeed(leader, "swarm", "join-token", "--quiet", "worker")
    rotate_root(leader)
    node_id = succeed(worker, "info", "--format", "{{.Swarm.NodeID}}")
    address = succeed(leader, "info", "--format", "{{.Swarm.NodeAddr}}")
    succeed(worker, "swarm", "leave", "--force")
    refused = docker(worker, "swarm", "join", "--token", old, f"{address}:2377")
    assert "remote CA does not match fingerprint" in refused.error
    token = succeed(leader, "swarm", "join-token", "--quiet", "worker")
    succeed(worker, "swarm", "join", "--token", token, f"{address}:2377")
    succeed(leader, "node", "rm", "--force", node_id)
    swarm.wait_ready()


def test_rotation_to_a_user_provided_root(swarm: Cluster) -> None:
    leader = swarm.leader
    certificate, key = (pem.strip() for pem in new_root(time.time()))
    for name, text in (("root.pem", certificate), ("root-key.pem", key)):
        command(leader, "sh", "-c", f"umask 077; printf '%s\n' '{text}' >/tmp/{name}")
    assert rotate_root(leader, "--ca-cert", "/tmp/root.pem", "--ca-key", "/tmp/root-key.pem") == certificate
    # Changing another setting keeps the root.
    succeed(leader, "swarm", "update", "--task-history-limit", "5")
    assert succeed(leader, "swarm", "ca") == certificate
    rotate_root(leader)


def test_a_restarted_daemon_keeps_the_rotated_root(swarm: Cluster) -> None:
    node = swarm.nodes[-1]
    rotate_root(swarm.leader)
    command(node, "pkill", "-KILL", "-f", "^python3 -m orchestrator")

    def attempt() -> Done[None] | NotYet:
        result = docker(swarm.leader, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
        return Done(None) if f"{node.name} Ready" in result.output else NotYet(result.output or result.error)

    wait_until(attempt, what=f"{node.name} to be back", timeout=30)
