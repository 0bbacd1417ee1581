"""Snapshot and member files round-trip, and damage is detected."""

from pathlib import Path

import pytest

from orchestrator.model.replacing import replace
from orchestrator.raft import snapshots
from orchestrator.raft.journal import CorruptData, DurableJournal
from orchestrator.raft.snapshots import Snapshot
from orchestrator.state.levels import MAX_FEATURE_LEVEL

DUMP = Snapshot(state=b"{}", last_entry=(b"b", 8, 2), prev_entry=(b"a", 7, 2), members=("10.0.0.1:2378",))


def damage(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 0xFF
    path.write_bytes(data)


def test_dump_round_trip(tmp_path: Path) -> None:
    snapshots.write_snapshot(tmp_path / "dump", DUMP)
    assert snapshots.read_snapshot(tmp_path / "dump") == DUMP


@pytest.mark.parametrize("offset", [0, 12, 20, -1])
def test_damaged_dump_is_detected(tmp_path: Path, offset: int) -> None:
    path = tmp_path / "dump"
    snapshots.write_snapshot(path, DUMP)
    damage(path, offset)
    with pytest.raises(CorruptData, match=r"^the snapshot .* is damaged$"):
        snapshots.read_snapshot(path)


def test_truncated_dump_is_detected(tmp_path: Path) -> None:
    path = tmp_path / "dump"
    path.write_bytes(b"SWARM")
    with pytest.raises(CorruptData):
        snapshots.read_snapshot(path)


def test_members_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "members.json"
    assert snapshots.read_members(path) is None
    snapshots.write_members(path, ["10.0.0.2:2378"])
    assert snapshots.read_members(path) == ("10.0.0.2:2378",)
    path.write_text("[1")
    with pytest.raises(CorruptData, match="list of managers"):
        snapshots.read_members(path)


def test_missing_or_newer_snapshot_is_reported(tmp_path: Path) -> None:
    path, dump = tmp_path / "journal", tmp_path / "dump"
    journal = DurableJournal(path)
    for index in (7, 8, 9):
        journal.add(b"x", index, 2)
    journal.sync()
    journal._destroy()
    with pytest.raises(CorruptData, match=r"the snapshot .* is missing: the journal begins at entry 7"):
        snapshots.open_journal(path, dump)
    snapshots.write_snapshot(dump, replace(DUMP, level=MAX_FEATURE_LEVEL + 1))
    with pytest.raises(
        CorruptData, match=r"the snapshot .* was written by a later version of swarmd: upgrade this node"
    ):
        snapshots.open_journal(path, dump)
    snapshots.write_snapshot(dump, DUMP)
    opened = snapshots.open_journal(path, dump)
    assert len(opened) == 3
    opened._destroy()
