"""What a node says of itself follows its engine, which is configured anew and started again."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator

import pytest

from pytest_swarm.cluster.node import Node
from pytest_swarm.providers.local import Cluster
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import command, read, succeed

pytestmark = pytest.mark.cluster

DOCKERS_SECONDS = 10.0
LABELS = '{"disk":"ssd"}'
GPUS = '[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]'
ENGINE = "pgrep -x dockerd"


@pytest.fixture
def configured(swarm: Cluster) -> Iterator[Node]:
    """A node whose engine may be configured; in the end it is as it was."""
    if swarm.engine.name == "docker":
        pytest.skip("Docker's own swarm mode describes its nodes anew every 20 s")
    node = swarm.nodes[-1]
    yield node
    _configure(node, {})
    restart(node)
    wait_for_description(swarm.nodes[0], node, "null null", 30.0)


def _configure(node: Node, settings: dict[str, object]) -> None:
    written = command(node, "sh", "-c", f"mkdir -p /etc/docker; echo '{json.dumps(settings)}' >/etc/docker/daemon.json")
    assert written.status == 0, written.error


def restart(node: Node) -> None:
    """End the node's engine, which its entrypoint starts again, and wait until it answers."""
    before = read(node, "sh", "-c", ENGINE)
    command(node, "sh", "-c", f"kill $({ENGINE})")

    def answers() -> Done[None] | NotYet:
        is_another = command(node, "sh", "-c", ENGINE).output not in ("", before)
        is_up = is_another and command(node, "docker", "-H", "unix:///run/engine/docker.sock", "version").status == 0
        return Done(None) if is_up else NotYet("the engine is down")

    wait_until(answers, what="the engine", timeout=60.0)


def wait_for_description(manager: Node, node: Node, wanted: str, timeout: float) -> None:
    """Wait until the managers show these labels and generic resources of the node's engine."""
    shown = "{{json .Description.Engine.Labels}} {{json .Description.Resources.GenericResources}}"

    def look() -> Done[None] | NotYet:
        told = succeed(manager, "node", "inspect", "--format", shown, node.name)
        return Done(None) if told == wanted else NotYet(told)

    wait_until(look, what=wanted, timeout=timeout)


def test_new_labels_and_resources_of_an_engine_are_known_at_once(swarm: Cluster, configured: Node) -> None:
    manager = swarm.nodes[0]
    _configure(configured, {"labels": ["disk=ssd"]})
    assert command(configured, "sh", "-c", f"kill -HUP $({ENGINE})").status == 0
    wait_for_description(manager, configured, LABELS + " null", DOCKERS_SECONDS)

    _configure(configured, {"labels": ["disk=ssd"], "node-generic-resources": ["gpu=2"]})
    restart(configured)
    began = time.monotonic()
    wait_for_description(manager, configured, f"{LABELS} {GPUS}", DOCKERS_SECONDS)
    assert time.monotonic() - began < DOCKERS_SECONDS
