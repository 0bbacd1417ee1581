"""The journal file: synced data survives a restart, and corruption is reported."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from orchestrator.raft import journal as journals
from orchestrator.raft.journal import CorruptData, DurableJournal, LogEntry
from orchestrator.raft.snapshots import truncate_to_snapshot

VOTER = "10.0.0.2:2378"
RECORDS_START = 4096
RECORD_SIZE = 8 + 16 + len(b"command 1")


@contextmanager
def opened(directory: Path) -> Iterator[DurableJournal]:
    journal = DurableJournal(directory / "journal")
    try:
        yield journal
    finally:
        journal._destroy()


def entry(index: int, term: int = 1) -> LogEntry:
    return (f"command {index}".encode(), index, term)


def write(directory: Path, *indexes: int) -> Path:
    with opened(directory) as journal:
        for index in indexes:
            journal.add(*entry(index))
        journal.sync()
    return directory / "journal"


def damage(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 0xFF
    path.write_bytes(data)


def test_entries_term_and_vote_are_persisted(tmp_path: Path) -> None:
    with opened(tmp_path) as journal:
        for index in (1, 2, 3):
            journal.add(*entry(index))
        journal.setCurrentTerm(7, VOTER)
        journal.setRaftCommitIndex(2)
        journal.onOneSecondTimer()
        journal.sync()
    with opened(tmp_path) as again:
        assert again[:] == [entry(1), entry(2), entry(3)]
        assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (7, VOTER)
        assert again.getRaftCommitIndex() == 2


def test_empty_vote_is_persisted(tmp_path: Path) -> None:
    with opened(tmp_path) as journal:
        journal.setCurrentTerm(7, VOTER)
        journal.setCurrentTerm(8, None)
    with opened(tmp_path) as again:
        assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (8, None)


def test_many_entries_take_one_sync(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(tmp_path) as journal:
        synced: list[int] = []
        monkeypatch.setattr(os, "fdatasync", synced.append)
        for index in range(1, 101):
            journal.add(*entry(index))
        assert synced == []
        journal.sync()
        journal.sync()
        assert len(synced) == 1


def test_vote_is_synced_immediately(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(tmp_path) as journal:
        synced: list[int] = []
        monkeypatch.setattr(os, "fdatasync", synced.append)
        journal.setCurrentTerm(3, VOTER)
        assert len(synced) == 1


@pytest.mark.parametrize("offset", [3, 8, 30, RECORD_SIZE, 2 * RECORD_SIZE + 20], ids=str)
def test_damaged_record_is_reported(tmp_path: Path, offset: int) -> None:
    path = write(tmp_path, 1, 2, 3)
    damage(path, RECORDS_START + offset)
    with pytest.raises(CorruptData, match=r"^the journal \S+ is damaged: it is broken at byte \d+, but \d+ bytes"):
        DurableJournal(path)


@pytest.mark.parametrize("length", [RECORDS_START + 3 * RECORD_SIZE - 1, RECORDS_START + RECORD_SIZE, RECORDS_START])
def test_truncated_journal_is_reported(tmp_path: Path, length: int) -> None:
    path = write(tmp_path, 1, 2, 3)
    os.truncate(path, length)
    with pytest.raises(CorruptData, match="is broken at byte"):
        DurableJournal(path)


@pytest.mark.parametrize("length", [0, 5, 600, 2000])
def test_truncated_header_is_reported(tmp_path: Path, length: int) -> None:
    path = write(tmp_path, 1)
    os.truncate(path, length)
    with pytest.raises(CorruptData, match="its header is"):
        DurableJournal(path)


def test_torn_unsynced_records_are_dropped(tmp_path: Path) -> None:
    """Power loss during a write: these entries were never acknowledged."""
    with opened(tmp_path) as journal:
        journal.add(*entry(1))
        journal.sync()
        journal.add(*entry(2))
        journal.add(*entry(3))
    damage(tmp_path / "journal", RECORDS_START + RECORD_SIZE + 20)
    with opened(tmp_path) as again:
        assert again[:] == [entry(1)]
        again.add(*entry(2, term=5))
        again.sync()
    with opened(tmp_path) as again:
        assert again[:] == [entry(1), entry(2, term=5)]


def test_torn_vote_write_keeps_the_previous_vote(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def torn(file: int, offset: int, number: int, first: int, second: int, text: bytes) -> None:
        os.pwrite(file, b"x" * 20, offset)
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with opened(tmp_path) as journal:
        journal.setCurrentTerm(7, VOTER)
        monkeypatch.setattr(journals, "_write_slot", torn)
        with pytest.raises(OSError, match="Input/output error"):
            journal.setCurrentTerm(8, None)
    monkeypatch.undo()
    with opened(tmp_path) as again:
        assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (7, VOTER)


@pytest.mark.parametrize("slot", journals._VOTE_SLOTS)
@pytest.mark.parametrize("terms", [(8,), (7, 8)])
def test_durable_vote_survives_damage_to_one_slot(tmp_path: Path, slot: int, terms: tuple[int, ...]) -> None:
    with opened(tmp_path) as journal:
        for term in terms:
            journal.setCurrentTerm(term, None)
        journal.setCurrentTerm(8, VOTER)
    damage(tmp_path / "journal", slot + 6)
    with opened(tmp_path) as again:
        assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (8, VOTER)


def test_deleted_entries_stay_deleted(tmp_path: Path) -> None:
    with opened(tmp_path) as journal:
        for index in (1, 2, 3, 4):
            journal.add(*entry(index))
        journal.sync()
        journal.deleteEntriesFrom(1)
        journal.add(*entry(2, term=2))
        journal.sync()
    with opened(tmp_path) as again:
        assert again[:] == [entry(1), entry(2, term=2)]


def test_records_of_deleted_entries_do_not_continue_the_log(tmp_path: Path) -> None:
    path = write(tmp_path, 1, 2, 3)
    data = path.read_bytes()
    with opened(tmp_path) as journal:
        journal.deleteEntriesFrom(1)
        journal.add(*entry(2, term=2))
        journal.sync()
    # Simulate a truncation that never reached the disk.
    third = RECORDS_START + 2 * RECORD_SIZE
    now = bytearray(path.read_bytes())
    now[third : third + RECORD_SIZE] = data[third : third + RECORD_SIZE]
    path.write_bytes(now)
    with opened(tmp_path) as again:
        assert again[:] == [entry(1), entry(2, term=2)]


def test_compaction_deletes_the_log_prefix(tmp_path: Path) -> None:
    with opened(tmp_path) as journal:
        for index in (1, 2, 3, 4):
            journal.add(*entry(index))
        journal.setCurrentTerm(4, VOTER)
        journal.deleteEntriesTo(2)
        assert journal[:] == [entry(3), entry(4)]
        journal.add(*entry(5))
        journal.sync()
    with opened(tmp_path) as again:
        assert again[:] == [entry(3), entry(4), entry(5)]
        assert (again.getCurrentTerm(), again.getVotedForNodeId()) == (4, VOTER)


def test_crash_before_compaction_loses_nothing(tmp_path: Path) -> None:
    write(tmp_path, 1, 2, 3, 4, 5)
    with opened(tmp_path) as journal:
        truncate_to_snapshot(journal, entry(2), entry(3))
        assert journal[:] == [entry(2), entry(3), entry(4), entry(5)]
        truncate_to_snapshot(journal, entry(2), entry(3))
        truncate_to_snapshot(journal, entry(7), entry(8))
        assert len(journal) == 4


def test_clear_leaves_nothing(tmp_path: Path) -> None:
    write(tmp_path, 1, 2, 3)
    with opened(tmp_path) as journal:
        journal.clear()
        journal.add(*entry(7))
        journal.sync()
    with opened(tmp_path) as again:
        assert again[:] == [entry(7)]


def test_non_consecutive_entries_are_reported(tmp_path: Path) -> None:
    with pytest.raises(CorruptData, match="are not consecutive"):
        DurableJournal(write(tmp_path, 1, 3))


def fill_disk(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """Make the disk full; returns a function that frees space again."""

    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    allocate = os.posix_fallocate
    monkeypatch.setattr(os, "posix_fallocate", full)
    return lambda: monkeypatch.setattr(os, "posix_fallocate", allocate)


def test_full_disk_has_no_space_until_it_is_freed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with opened(tmp_path) as journal:
        free_space = fill_disk(monkeypatch)
        assert not journal.has_space(2**20)
        # The spare space still holds a new leader's first entries.
        journal.add(*entry(1))
        journal.setCurrentTerm(2, VOTER)
        journal.sync()
        free_space()
        assert journal.has_space(2**20)


def test_compaction_is_skipped_on_a_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(tmp_path, 1, 2, 3)
    with opened(tmp_path) as journal:
        fill_disk(monkeypatch)
        journal.deleteEntriesTo(1)
        assert journal[:] == [entry(1), entry(2), entry(3)]


def test_failed_sync_fails_all_later_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(_: int) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with opened(tmp_path) as journal:
        journal.add(*entry(1))
        with monkeypatch.context() as patch:
            patch.setattr(os, "fdatasync", fails)
            with pytest.raises(OSError, match="Input/output error"):
                journal.sync()
        for action in (journal.sync, lambda: journal.add(*entry(2)), lambda: journal.setCurrentTerm(5, None)):
            with pytest.raises(OSError, match=r"the journal .* failed: Input/output error"):
                action()


def test_failed_vote_write_does_not_count_as_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(*_: object) -> int:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with opened(tmp_path) as journal:
        journal.setCurrentTerm(4, None)
        with monkeypatch.context() as patch:
            patch.setattr(os, "pwrite", fails)
            for _ in range(2):
                with pytest.raises(OSError, match="Input/output error"):
                    journal.setCurrentTerm(5, VOTER)
        assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == (4, None)
        journal.setCurrentTerm(5, VOTER)
    with opened(tmp_path) as journal:
        assert (journal.getCurrentTerm(), journal.getVotedForNodeId()) == (5, VOTER)


def test_a_journal_of_a_later_version_is_refused(tmp_path: Path) -> None:
    path = write(tmp_path, 1)
    path.write_bytes(path.read_bytes().replace(b"SWARMLOG1", b"SWARMLOG2", 1))
    with pytest.raises(
        CorruptData, match=r"^the journal \S+ was written by a later version of swarmd: upgrade this node$"
    ):
        DurableJournal(path)
