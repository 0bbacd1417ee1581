"""Prepares and applies releases on a swarm in memory."""

from __future__ import annotations

from pytest_swarm.stack.stack import Stack
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def test_a_service_rolls_back_to_its_specification_before_a_held_release() -> None:
    with MemorySwarm() as swarm:
        web = swarm.add("web", replicas=2)
        before = web.inspect()["Spec"]
        Stack("shop", {"web": web}).release("shop:2", hold=0.01)

        web.rollback()

        assert web.inspect()["Spec"] == before
