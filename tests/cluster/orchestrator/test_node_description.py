"""A node's description follows its engine's configuration after a reload or restart."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import command, read, succeed

pytestmark = pytest.mark.cluster

DOCKERS_SECONDS = 10.0
LABELS = '{"disk":"ssd"}'
GPUS = '[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]'
ENGINE = "pgrep -x dockerd"


@pytest.fixture
def configured(swarm: Cluster) -> Iterator[Node]:
    """A node whose engine the test may reconfigure; the configuration is restored afterwards."""
    if swarm.engine.name == "docker":
        pytest.skip("Docker's own swarm mode refreshes node descriptions only every 20 s")
    node = swarm.nodes[-1]
    yield node
    _configure(node, {})
    restart(node)
    wait_for_description(swarm.nodes[0], node, "null null", 30.0)


def _configure(node: Node, settings: dict[str, object]) -> None:
    written = command(node, "sh", "-c", f"mkdir -p /etc/docker; echo '{json.dumps(settings)}' >/etc/docker/daemon.json")
    assert written.status == 0, written.error


def restart(node: Node) -> None:
    """Kill the node's engine, and wait until the entrypoint has restarted it and it responds."""
    before = read(node, "sh", "-c", ENGINE)
    command(node, "sh", "-c", f"kill $({ENGINE})")

    def responds() -> Done[None] | NotYet:
        is_restarted = command(node, "sh", "-c", ENGINE).output not in ("", before)
        is_up = is_restarted and command(node, "docker", "-H", "unix:///run/engine/docker.sock", "version").status == 0
        return Done(None) if is_up else NotYet("the engine is down")

    wait_until(responds, what="the engine", timeout=60.0)


def wait_for_description(manager: Node, node: Node, expected: str, timeout: float) -> None:
    """Wait until the managers show these labels and generic resources of the node's engine."""
    template = "{{json .Description.Engine.Labels}} {{json .Description.Resources.GenericResources}}"

    def attempt() -> Done[None] | NotYet:
        actual = succeed(manager, "node", "inspect", "--format", template, node.name)
        return Done(None) if actual == expected else NotYet(actual)

    wait_until(attempt, what=expected, timeout=timeout)


def test_new_engine_labels_and_resources_are_reported_promptly(swarm: Cluster, configured: Node) -> None:
    manager = swarm.nodes[0]
    _configure(configured, {"labels": ["disk=ssd"]})
    assert command(configured, "sh", "-c", f"kill -HUP $({ENGINE})").status == 0
    wait_for_description(manager, configured, LABELS + " null", DOCKERS_SECONDS)

    _configure(configured, {"labels": ["disk=ssd"], "node-generic-resources": ["gpu=2"]})
    restart(configured)
    began = time.monotonic()
    wait_for_description(manager, configured, f"{LABELS} {GPUS}", DOCKERS_SECONDS)
    assert time.monotonic() - began < DOCKERS_SECONDS
