"""A Raft group of several stores, on a real event loop."""

import asyncio
import errno
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import (
    ClusterError,
    LostLeadership,
    NoLeader,
    Unavailable,
)
from orchestrator.model.replacing import replace
from orchestrator.raft.snapshot_serializer import RETRY_SECONDS
from orchestrator.state.actions import RotateJoinTokens, UpdateClusterSpec
from orchestrator.state.apply import HANDLERS
from orchestrator.state.codec import encode_state
from tests.unit.orchestrator.raft.group import TIMING, Group, token, until, wait_for_leader, wait_for_token

pytestmark = pytest.mark.integration


def test_three_managers_hold_the_same_state(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="shared")])
            for store in (second, third):
                await wait_for_token(store, "shared")
                assert encode_state(store.state) == encode_state(first.state)
                assert store.leader_address == first.address
                assert not store.is_leader
            assert first.peers == {"127.0.0.2": True, "127.0.0.3": True}

    asyncio.run(scenario())


def test_follower_rejects_proposals(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            _, second, _ = await group.start_three()
            with pytest.raises(LostLeadership):
                await second.propose([RotateJoinTokens(worker_token="x")])

    asyncio.run(scenario())


def test_the_others_elect_a_new_leader(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await first.propose([RotateJoinTokens(worker_token="before")])
            await first.close()
            leader = await wait_for_leader(second, third)
            assert token(leader) == "before"
            await leader.propose([RotateJoinTokens(worker_token="after")])
            again = group.start(1)
            await wait_for_token(again, "after")

    asyncio.run(scenario())


def test_a_proposal_that_the_next_leader_commits_has_not_failed(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            for number in range(5):
                leader = await wait_for_leader(first, second, third)
                proposals = [leader.propose([RotateJoinTokens(worker_token=f"{number} {n}")]) for n in range(20)]
                waiting = asyncio.gather(*proposals)
                await asyncio.sleep(0)
                leader._set_leader_term(None)  # as if another manager was elected
                await waiting

    asyncio.run(scenario())


def test_without_a_majority_nothing_is_committed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orchestrator.raft.node._DEPOSED_PROPOSAL_TIMEOUT_S", 0.1)

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await second.close()
            await third.close()
            with pytest.raises(Unavailable):
                await first.propose([RotateJoinTokens(worker_token="x")], timeout=5.0)
            await until(first, lambda: not first.is_leader)
            with pytest.raises(Unavailable) as rejection:
                await first.propose([RotateJoinTokens(worker_token="x")])
            assert isinstance(rejection.value, NoLeader)
            assert token(first) == ""

    asyncio.run(scenario())


def test_reads_are_linearizable_on_every_manager(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            stores = await group.start_three()
            for number in range(50):
                await stores[0].propose([RotateJoinTokens(worker_token=str(number))])
                await asyncio.gather(*(store.read_barrier() for store in stores))
                assert [token(store) for store in stores] == [str(number)] * 3

    asyncio.run(scenario())


def test_reads_write_nothing(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, _ = await group.start_three()
            length = len(first._replica.journal)  # type: ignore[union-attr]
            await asyncio.gather(*(store.read_barrier() for store in (first, second) for _ in range(100)))
            assert len(first._replica.journal) == length  # type: ignore[union-attr]

    asyncio.run(scenario())


def test_read_without_a_quorum_fails(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            await second.close()
            await third.close()
            with pytest.raises(NoLeader):
                await first.read_barrier()
            with pytest.raises(NoLeader):
                await second.read_barrier()

    asyncio.run(scenario())


def test_snapshot_interval_limits_the_log_length(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            for number in range(30):
                await store.propose([RotateJoinTokens(worker_token=str(number))])
            assert len(store._replica.journal) > 30  # type: ignore[union-attr]
            cluster = store.state.cluster
            assert cluster is not None
            await store.propose([UpdateClusterSpec(cluster.version, replace(cluster.spec, snapshot_interval=10))])
            async with asyncio.timeout(10.0):
                while len(store._replica.journal) > 10:  # type: ignore[union-attr]
                    await asyncio.sleep(0.01)

    asyncio.run(scenario())


def test_a_snapshot_that_fails_is_tried_again_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    tries: list[Path] = []

    def full(path: Path, _: object) -> None:
        tries.append(path)
        raise OSError(errno.ENOSPC, "No space left on device")

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            monkeypatch.setattr("orchestrator.raft.snapshots.write_snapshot", full)
            store._timing = replace(TIMING, compaction_entries=3)
            store._replica.options = replace(store._replica.options, timing=store._timing)  # type: ignore[union-attr]
            for number in range(30):
                await store.propose([RotateJoinTokens(worker_token=str(number))])
            assert len(tries) == 1
            monkeypatch.undo()
            later = SimpleNamespace(monotonic=lambda: time.monotonic() + RETRY_SECONDS)
            monkeypatch.setattr("orchestrator.raft.snapshot_serializer.clock", later)
            await store.propose([RotateJoinTokens(worker_token="after")])
            async with asyncio.timeout(10.0):
                while len(store._replica.journal) >= 10:  # type: ignore[union-attr]
                    await asyncio.sleep(0.01)

    asyncio.run(scenario())


def test_diverged_manager_serves_no_reads_until_it_is_repaired(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, _ = await group.start_three()
            second.state.digest = "another"
            await first.propose([RotateJoinTokens(worker_token="a")])
            await until(second, lambda: bool(second.corruption_reason))
            assert "this manager's copy of the swarm's state is damaged" in second.corruption_reason
            with pytest.raises(Unavailable, match="state is damaged"):
                await second.read_barrier()
            await until(second, lambda: not second.corruption_reason)
            await second.read_barrier()
            assert encode_state(second.state) == encode_state(first.state)

    asyncio.run(scenario())


def test_change_that_crashes_a_handler_is_rejected_before_it_is_appended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Once committed, the change would halt all managers."""

    def fail(*_: object) -> None:
        raise RuntimeError("a bug")

    monkeypatch.setitem(HANDLERS, UpdateClusterSpec, fail)

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, _, third = await group.start_three()
            with pytest.raises(ClusterError, match="internal error: a bug"):
                await first.propose([UpdateClusterSpec(1, ClusterSpec())])
            await first.propose([RotateJoinTokens(worker_token="a")])
            await wait_for_token(third, "a")

    asyncio.run(scenario())
