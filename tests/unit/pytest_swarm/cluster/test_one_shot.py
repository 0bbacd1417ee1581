"""A migration outlasts the hiccups of a swarm, and every wait for it ends."""

from __future__ import annotations

from typing import Any

from docker.errors import APIError

from pytest_swarm.cluster.one_shot import Exit, run_once
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


def test_a_lost_reply_to_the_creation_does_not_end_the_migration() -> None:
    with MemorySwarm() as swarm:

        def post(url: str, json: Any, **_: object) -> None:
            if json["Name"] in swarm.api.by_name:
                raise APIError("409", explanation="name conflicts with an existing object")
            swarm.api.create(json, "complete")
            raise ConnectionResetError

        swarm.api.post = post

        assert run_once(swarm, swarm.add("web").inspect()["Spec"], 5) == Exit()
        assert list(swarm.api.by_name) == ["web"]
