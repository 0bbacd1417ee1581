"""A manager that joins late gets a state that is too large for one message."""

import asyncio
import errno
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from orchestrator.raft import snapshot_serializer
from orchestrator.raft.replica import Replica
from orchestrator.raft.stable_node import StableNode
from orchestrator.raft.voters import Voters
from orchestrator.state.actions import RotateJoinTokens
from orchestrator.state.codec import encode_state
from tests.unit.orchestrator.raft.group import (
    DEFAULT_TIMING,
    Group,
    force_snapshot,
    token,
    wait_caught_up,
    wait_for_token,
)

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("size", [1_000, 65_000, 66_000, 140_000, 1_000_000])
def test_a_manager_joins_by_a_snapshot_of_any_size(tmp_path: Path, size: int) -> None:
    async def scenario() -> None:
        async with Group(tmp_path, DEFAULT_TIMING) as group:
            first, second, third = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="x" * size)])
            force_snapshot(first)
            await first.propose([RotateJoinTokens(manager_token="y")])
            fourth = group.start(4, [1, 2, 3])
            await Voters(first).add_manager(fourth.address)
            await wait_caught_up(fourth)
            await first.propose([RotateJoinTokens(worker_token="after")])
            await wait_for_token(fourth, "after")
            assert token(fourth) == "after"
            assert encode_state(fourth.state) == encode_state(first.state)
            await wait_for_token(third, "after")
            await wait_for_token(second, "after")

    asyncio.run(scenario())


def test_a_snapshot_that_is_not_on_the_disk_is_not_acknowledged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write, attempts = snapshot_serializer.write_atomically, 0

    def fails_at_first(path: Path, data: bytes) -> None:
        nonlocal attempts
        attempts += 1
        if attempts <= 2:
            raise OSError(errno.EIO, "Input/output error")
        write(path, data)

    on_append_response, acknowledged_at = Replica._on_append_response, set[int]()

    def watched(replica: Replica, node: StableNode, message: Mapping[str, Any]) -> Mapping[str, Any]:
        if message["success"] and str(node.id).startswith("127.0.0.4:"):
            acknowledged_at.add(attempts)
        return on_append_response(replica, node, message)

    async def scenario() -> None:
        async with Group(tmp_path, DEFAULT_TIMING) as group:
            first, *_ = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="x")])
            force_snapshot(first)
            await first.propose([RotateJoinTokens(manager_token="y")])
            monkeypatch.setattr(snapshot_serializer, "write_atomically", fails_at_first)
            monkeypatch.setattr(Replica, "_on_append_response", watched)
            fourth = group.start(4, [1, 2, 3])
            await Voters(first).add_manager(fourth.address)
            await wait_caught_up(fourth)
            async with asyncio.timeout(10.0):
                while not acknowledged_at:
                    await asyncio.sleep(0.01)
            assert acknowledged_at == {3}
            await first.propose([RotateJoinTokens(worker_token="after")])
            await wait_for_token(fourth, "after")
            assert encode_state(fourth.state) == encode_state(first.state)

    asyncio.run(scenario())
