"""One manager of three forces a new cluster and keeps its state."""

import asyncio
from pathlib import Path

import pytest

from orchestrator.raft.recovery import FALLBACK_INCREMENT, force_new_cluster
from orchestrator.state.actions import RotateJoinTokens
from orchestrator.state.codec import encode_state
from tests.unit.orchestrator.raft.group import (
    Group,
    force_snapshot,
    token,
    until,
    wait_caught_up,
    wait_for_leader,
    wait_for_token,
)

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("compacted", [False, True], ids=["log", "snapshot"])
def test_follower_forces_a_new_cluster_with_the_whole_state(tmp_path: Path, compacted: bool) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="early")])
            if compacted:
                await wait_for_token(second, "early")
                force_snapshot(second)
            await first.propose([RotateJoinTokens(worker_token="kept")])
            await wait_for_token(second, "kept")
            term = second.term
            for store in (first, third, second):
                await store.close()
            before = encode_state(second.state)
            force_new_cluster(tmp_path / "2")
            alone = group.start(2)
            await until(alone, lambda: alone.is_leader)
            assert encode_state(alone.state) == before
            assert alone.peers == {}
            assert alone.term > term + FALLBACK_INCREMENT
            await alone.propose([RotateJoinTokens(worker_token="after")])
            # The other two restart and elect a leader of their own.
            old = group.start(1), group.start(3)
            await wait_for_leader(*old)
            for store in old:
                await wait_caught_up(store)
            assert alone.is_leader
            assert alone.peers == {}
            assert {token(store) for store in old} <= {"", "early", "kept"}

    asyncio.run(scenario())
