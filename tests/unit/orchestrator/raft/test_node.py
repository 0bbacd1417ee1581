"""The store of a single manager, on a real event loop."""

import asyncio
import socket
from pathlib import Path

import pytest

from orchestrator import clock
from orchestrator.model.cluster import ClusterSpec
from orchestrator.model.errors import (
    FailedPrecondition,
    InvalidArgument,
    NoLeader,
    OutOfSequence,
    Unavailable,
)
from orchestrator.model.files import ConfigObject
from orchestrator.model.replacing import replace
from orchestrator.raft.journal import CorruptData
from orchestrator.raft.replica import Replica
from orchestrator.state.actions import CreateConfig, RotateJoinTokens, UpdateClusterSpec
from orchestrator.state.codec import encode_state
from tests.unit.orchestrator.raft.group import (
    CREATE_CLUSTER,
    DEFAULT_TIMING,
    TIMING,
    Group,
    force_snapshot,
    token,
    until,
)

pytestmark = pytest.mark.integration


def test_single_manager_becomes_leader_immediately(tmp_path: Path) -> None:
    slow_elections = replace(TIMING, election_timeout_min=20.0, election_timeout_max=30.0, connection_timeout=30.0)

    async def scenario() -> None:
        async with Group(tmp_path, slow_elections) as group:
            store = group.start(1)
            await until(store, lambda: store.is_leader)
            assert store.leader_address == "127.0.0.1"
            assert store.peers == {}

    asyncio.run(scenario())


def test_idle_store_rarely_ticks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    ticks: list[Replica] = []
    tick = Replica.doTick
    monkeypatch.setattr(Replica, "doTick", lambda self, wait: (ticks.append(self), tick(self, wait)))

    async def scenario() -> None:
        async with Group(tmp_path, DEFAULT_TIMING) as group:
            await group.bootstrap()
            await asyncio.sleep(0.2)
            assert ticks, "ticks are recorded"
            ticks.clear()
            await asyncio.sleep(1.0)
            assert len(ticks) < 6

    asyncio.run(scenario())


def test_a_proposal_is_applied_when_propose_returns(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            before = store.state.index
            await asyncio.gather(*(store.propose([RotateJoinTokens(worker_token=str(n))]) for n in range(50)))
            assert token(store) == "49"
            assert store.state.index == before + 50

    asyncio.run(scenario())


def test_apply_error_reaches_the_proposer_unchanged(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            with pytest.raises(FailedPrecondition, match=r"^the cluster exists already$"):
                await store.propose([CREATE_CLUSTER])
            with pytest.raises(OutOfSequence, match=r"^update out of sequence$"):
                await store.propose([RotateJoinTokens(worker_token="x"), UpdateClusterSpec(99, ClusterSpec())])
            assert token(store) == ""
            await store.propose([RotateJoinTokens(worker_token="y")])
            assert token(store) == "y"

    asyncio.run(scenario())


def test_oversized_batch_is_rejected(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            with pytest.raises(InvalidArgument, match="too large"):
                await store.propose([RotateJoinTokens(worker_token="x" * 5_000_000)])

    asyncio.run(scenario())


def test_subscribers_are_called_once_for_many_batches(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await asyncio.sleep(0)
            calls: list[int] = []
            end = store.subscribe(lambda: calls.append(store.state.index))
            await asyncio.gather(*(store.propose([RotateJoinTokens(worker_token=str(n))]) for n in range(20)))
            await asyncio.sleep(0)
            assert calls[-1] == store.state.index
            assert len(calls) <= 3
            end()
            seen = len(calls)
            await store.propose([RotateJoinTokens(worker_token="z")])
            await asyncio.sleep(0)
            assert len(calls) == seen

    asyncio.run(scenario())


def test_subscribers_are_not_called_for_a_rejected_batch(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await store.propose([RotateJoinTokens(worker_token="x")])
            await asyncio.sleep(0)
            calls: list[int] = []
            store.subscribe(lambda: calls.append(store.state.index))
            with pytest.raises(FailedPrecondition):
                await store.propose([CREATE_CLUSTER])
            await asyncio.sleep(0)
            assert not calls

    asyncio.run(scenario())


def test_state_survives_a_restart(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await store.propose([RotateJoinTokens(worker_token="kept")])
            before = encode_state(store.state)
            await store.close()
            assert encode_state(store.state) == before
            again = group.start(1)
            await until(again, lambda: again.is_leader)
            assert encode_state(again.state) == before

    asyncio.run(scenario())


def test_state_survives_in_a_snapshot(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await store.propose([RotateJoinTokens(worker_token="kept")])
            force_snapshot(store)
            await store.propose([RotateJoinTokens(manager_token="later")])
            before = encode_state(store.state)
            await store.close()
            assert (tmp_path / "1" / "dump").exists()
            again = group.start(1)
            await until(again, lambda: again.is_leader)
            assert encode_state(again.state) == before

    asyncio.run(scenario())


def test_closed_store_rejects_proposals(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            waiting = asyncio.create_task(store.propose([RotateJoinTokens(worker_token="x")]))
            await asyncio.sleep(0)
            await store.close()
            await store.close()
            assert store.leader_address is None
            with pytest.raises(Unavailable, match="node lost leader status"):
                await waiting
            with pytest.raises(Unavailable) as rejection:
                await store.propose([CREATE_CLUSTER])
            assert isinstance(rejection.value, NoLeader)

    asyncio.run(scenario())


def test_a_damaged_journal_stops_the_start(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await store.close()
            journal = tmp_path / "1" / "journal"
            data = bytearray(journal.read_bytes())
            data[4100] ^= 0xFF
            journal.write_bytes(data)
            with pytest.raises(CorruptData, match="is damaged"):
                group.start(1)

    asyncio.run(scenario())


def test_address_in_use_stops_the_start(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            with socket.create_server(("127.0.0.1", group.port)), pytest.raises(OSError, match="cannot listen on"):
                group.start(1)

    asyncio.run(scenario())


def test_a_missing_journal_stops_the_start(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            await store.close()
            (tmp_path / "1" / "journal").unlink()
            with pytest.raises(CorruptData, match="is missing"):
                group.start(1)

    asyncio.run(scenario())


def test_cluster_time_after_a_restart_is_not_before_the_snapshot(tmp_path: Path) -> None:
    """The leader's clock was an hour ahead. A timeout that started then must not last an hour longer."""

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            store._clock.set(clock.now() + 3600.0)
            await store.propose([CreateConfig(ConfigObject("c", "conf", b""))])
            force_snapshot(store)
            async with asyncio.timeout(5):
                while not (tmp_path / "1" / "dump").exists():
                    await asyncio.sleep(0.01)
            await store.close()
            again = group.start(1)
            await until(again, lambda: again.is_leader)
            assert again.now() >= again.state.config("c").updated_at

    asyncio.run(scenario())
