"""Autolock: a restarted manager is locked, services keep running meanwhile, and the key unlocks it."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import CommandResult, command, docker, read, succeed

pytestmark = pytest.mark.cluster

LOCKED = (
    'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.'
)


@pytest.fixture(autouse=True)
def _disable_autolock_afterwards(swarm: Cluster) -> Iterator[None]:
    yield
    key = succeed(swarm.leader, "swarm", "unlock-key", "--quiet") if has_autolock(swarm) else ""
    for node in swarm.nodes:
        if key and state_of(node) == "locked":
            unlock(node, key)
    succeed(swarm.leader, "swarm", "update", "--autolock=false")


def has_autolock(swarm: Cluster) -> bool:
    return "Autolock Managers: true" in succeed(swarm.leader, "info")


def state_of(node: Node) -> str:
    return docker(node, "info", "--format", "{{.Swarm.LocalNodeState}}").output.strip()


def wait_state(node: Node, expected: str) -> None:
    def attempt() -> Done[None] | NotYet:
        state = state_of(node)
        return Done(None) if state == expected else NotYet(f"{node.name} is {state!r}")

    wait_until(attempt, what=f"{node.name} to be {expected}", timeout=30)


def restart(node: Node) -> None:
    """Kill the node's swarmd; the init process restarts it."""
    assert command(node, "pkill", "-KILL", "-f", "^python3 -m orchestrator").status == 0


def unlock(node: Node, key: str) -> CommandResult:
    """Enter the key at the prompt of `docker swarm unlock`."""
    return command(node, "sh", "-c", f"echo '{key}' | docker swarm unlock")


def keys_on_disk(node: Node) -> list[str]:
    """The daemon's files that hold a key or a token in plaintext."""
    # grep fails if it finds nothing.
    search = "grep -rlaE 'PRIVATE KEY|SWMTKN-1-|SWMKEY-1-' /var/lib/swarm || true"
    return read(node, "sh", "-c", search).split()


def follower_of(swarm: Cluster) -> Node:
    leader = swarm.leader
    managers = succeed(leader, "node", "ls", "--filter", "role=manager", "--format", "{{.Hostname}}").split()
    others = [node for node in swarm.nodes if node.name in managers and node.name != leader.name]
    if not others:
        pytest.skip("requires another manager that keeps working while this one is locked")
    return others[0]


def test_a_restarted_manager_is_locked_until_it_gets_the_key(
    swarm: Cluster, deploy: Callable[..., Service], load: Load
) -> None:
    node = follower_of(swarm)
    web = deploy(replicas=3)
    assert "no unlock key is set" in docker(swarm.leader, "swarm", "unlock-key", "--quiet").error
    output = succeed(swarm.leader, "swarm", "update", "--autolock=true")
    key = succeed(swarm.leader, "swarm", "unlock-key", "--quiet")
    assert key.startswith("SWMKEY-1-")
    assert key in output

    def sealed() -> Done[None] | NotYet:
        plaintext = keys_on_disk(node)
        return NotYet(f"in plaintext: {plaintext}") if plaintext else Done(None)

    wait_until(sealed, what="the keys to be sealed", timeout=10)
    with load(web, requests=None, expect_change=False) as run:
        killed = swarm.kill_swarmd(node)
        wait_state(node, "locked")
        refused = docker(node, "node", "ls")
        assert (refused.status, LOCKED in refused.error) == (1, True), refused
        wrong = unlock(node, "SWMKEY-1-" + "A" * 43)
        assert "swarm could not be unlocked: invalid key provided" in wrong.error
        assert state_of(node) == "locked"
        assert unlock(node, key).status == 0
        wait_state(node, "active")
        killed.heal()
        assert "swarm is not locked" in unlock(node, key).error.lower()
    assert run.lost == 0, run.explain()
    swarm.wait_ready()


def test_the_key_is_rotated_and_autolock_is_disabled(swarm: Cluster) -> None:
    node = follower_of(swarm)
    succeed(swarm.leader, "swarm", "update", "--autolock=true")
    first = succeed(swarm.leader, "swarm", "unlock-key", "--quiet")
    second = succeed(swarm.leader, "swarm", "unlock-key", "--quiet", "--rotate")
    assert first != second

    def accepts(key: str) -> Done[None] | NotYet:
        restart(node)
        wait_state(node, "locked")
        return Done(None) if unlock(node, key).status == 0 else NotYet("the key is refused")

    wait_until(lambda: accepts(second), what="the new key to be accepted", timeout=60)
    wait_state(node, "active")
    succeed(swarm.leader, "swarm", "update", "--autolock=false")

    def unsealed() -> Done[None] | NotYet:
        return Done(None) if keys_on_disk(node) else NotYet("still sealed")

    wait_until(unsealed, what="the keys to be in plaintext again", timeout=10)
    restart(node)
    wait_state(node, "active")
    swarm.wait_ready()
