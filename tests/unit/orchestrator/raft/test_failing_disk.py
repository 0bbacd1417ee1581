"""Stores on failing, slow and full disks."""

import asyncio
import errno
import os
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from orchestrator.model.errors import (
    Unavailable,
)
from orchestrator.raft.background_journal import BackgroundJournal
from orchestrator.raft.node import RaftStore
from orchestrator.state.actions import RotateJoinTokens
from tests.support.until import until as eventually
from tests.unit.orchestrator.raft.group import TIMING, Group, force_snapshot, token, until, wait_for_token

pytestmark = pytest.mark.integration


def fill_disk(monkeypatch: pytest.MonkeyPatch, *numbers: int, left: int = 0) -> Callable[[], None]:
    """Fill these managers' disks, with `left` bytes free in their journals; returns a function that undoes it."""
    full = {f"127.0.0.{number}" for number in numbers}
    has_space = BackgroundJournal.has_space

    def limited_has_space(journal: BackgroundJournal, size: int) -> bool:
        path = str(journal._file._path)
        return has_space(journal, size) and (size <= left or not any(f"/{address[-1]}/" in path for address in full))

    monkeypatch.setattr(BackgroundJournal, "has_space", limited_has_space)
    return full.clear


def known_as_full(leader: RaftStore) -> set[str]:
    """The followers whose last response reported that their disks are full."""
    assert leader._replica is not None
    has_space = leader._replica.disk_space._peer_has_space
    return {peer.partition(":")[0] for peer in has_space if not has_space[peer]}


def test_a_failing_disk_stops_the_store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(_: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            monkeypatch.setattr(os, "fdatasync", fails)
            with pytest.raises(Unavailable):
                await store.propose([RotateJoinTokens(worker_token="x")])
            assert isinstance(store.failure, OSError)
            assert not store.is_leader
            assert token(store) == ""

    asyncio.run(scenario())


@pytest.mark.parametrize("slow", [(1,), pytest.param((2, 3), marks=pytest.mark.weekly), (1, 2, 3)], ids=str)
def test_slow_disk_causes_no_election(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slow: tuple[int, ...]) -> None:
    """Entries, snapshots and the list of managers are written while heartbeats continue."""
    slow_for = 1.5 * TIMING.election_timeout_max
    fsync, fdatasync = os.fsync, os.fdatasync

    def slowly(sync: Callable[[int], None], file: int) -> None:
        if any(f"{tmp_path}/{number}" in os.readlink(f"/proc/self/fd/{file}") for number in slow):
            time.sleep(slow_for)
        sync(file)

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            stores = await group.start_three()
            first, term = stores[0], stores[0].term
            monkeypatch.setattr(os, "fsync", partial(slowly, fsync))
            monkeypatch.setattr(os, "fdatasync", partial(slowly, fdatasync))
            force_snapshot(first)
            await first.propose([RotateJoinTokens(worker_token="x")])
            for store in stores:
                await wait_for_token(store, "x")
            await asyncio.sleep(slow_for)
            assert [store.term for store in stores] == [term] * 3
            assert first.is_leader
            monkeypatch.undo()

    asyncio.run(scenario())


def test_full_disk_rejects_proposals_and_recovers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            store = await group.bootstrap()
            free_space = fill_disk(monkeypatch, 1)
            with pytest.raises(Unavailable, match="no space left on device"):
                await store.propose([RotateJoinTokens(worker_token="x")])
            assert store.is_leader
            free_space()
            await store.propose([RotateJoinTokens(worker_token="y")])
            assert token(store) == "y"

    asyncio.run(scenario())


def test_full_disks_on_a_majority_reject_proposals_and_recover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            free_space = fill_disk(monkeypatch, 2, 3)
            for _ in range(2):
                with pytest.raises(Unavailable, match="no space left on device"):
                    await first.propose([RotateJoinTokens(worker_token="x")])
            term = first.term
            # Followers without space stay followers.
            await asyncio.sleep(3 * TIMING.election_timeout_max)
            assert (first.is_leader, first.term) == (True, term)
            free_space()
            await until(first, lambda: token(first) == "x")
            await first.propose([RotateJoinTokens(worker_token="y")])
            for store in (second, third):
                await wait_for_token(store, "y")

    asyncio.run(scenario())


def test_one_full_disk_of_three_does_not_block_commits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            free_space = fill_disk(monkeypatch, 3)
            for number in range(20):
                await first.propose([RotateJoinTokens(worker_token=str(number))])
            await wait_for_token(second, "19")
            assert token(third) == ""
            free_space()
            await wait_for_token(third, "19")

    asyncio.run(scenario())


@pytest.mark.parametrize("left", [0, 100_000])
def test_leader_with_a_full_disk_transfers_leadership(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, left: int
) -> None:
    large = "x" * (left + 1)

    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, second, third = await group.start_three()
            free_space = fill_disk(monkeypatch, 1, left=left)
            with pytest.raises(Unavailable, match="no space left on device"):
                await first.propose([RotateJoinTokens(worker_token=large)])
            await until(first, lambda: first.leader_address in (second.address, third.address))
            successor = second if first.leader_address == second.address else third
            await until(successor, lambda: successor.is_leader)
            await successor.propose([RotateJoinTokens(worker_token="y")])
            for store in (second, third):
                await wait_for_token(store, "y")
            assert left or token(first) == ""
            free_space()
            await wait_for_token(first, "y")

    asyncio.run(scenario())


@pytest.mark.parametrize("full", [(1, 2, 3), (1, 2)])
def test_leader_with_a_full_disk_stays_if_no_quorum_has_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, full: tuple[int, ...]
) -> None:
    async def scenario() -> None:
        async with Group(tmp_path) as group:
            first, _, _ = await group.start_three()
            fill_disk(monkeypatch, *full)
            await eventually(lambda: known_as_full(first) == {f"127.0.0.{number}" for number in full[1:]})
            term = first.term
            for _ in range(3):
                with pytest.raises(Unavailable):
                    await first.propose([RotateJoinTokens(worker_token="x")])
                await asyncio.sleep(TIMING.heartbeat_period)
            assert (first.is_leader, first.term) == (True, term)

    asyncio.run(scenario())
