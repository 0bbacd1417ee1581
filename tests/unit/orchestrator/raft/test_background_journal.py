"""The background journal writes changes in order, one batch at a time."""

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from orchestrator.raft import background_journal
from orchestrator.raft.background_journal import BackgroundJournal, Job
from orchestrator.raft.journal import DurableJournal, LogEntry

VOTER = "10.0.0.2:2378"


class Disk:
    """A journal whose background writes run only when the test runs them."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.jobs: list[Job] = []
        self.journal = BackgroundJournal(DurableJournal(path), self.jobs.append)

    def run_jobs(self) -> None:
        self.journal.sync()
        while self.jobs:
            self.jobs.pop(0)()
            self.journal.sync()

    def content(self) -> tuple[list[LogEntry], int, str | None]:
        """The entries, term and vote that a restart would load now."""
        copy = self.path.with_name("copy")
        copy.write_bytes(self.path.read_bytes())
        journal = DurableJournal(copy)
        found = (list(journal[:]), journal.getCurrentTerm(), journal.getVotedForNodeId())
        journal._destroy()
        copy.unlink()
        return found


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    disk = Disk(tmp_path / "journal")
    yield disk
    disk.journal._destroy()
    for job in disk.jobs:
        job()


def entry(index: int, term: int = 1) -> LogEntry:
    return (f"command {index}".encode(), index, term)


def test_changes_during_a_write_go_into_the_next_batch(disk: Disk) -> None:
    journal = disk.journal
    journal.add(*entry(1))
    journal.sync()
    journal.add(*entry(2))
    journal.setCurrentTerm(4, VOTER)
    journal.sync()
    assert (len(disk.jobs), journal.durable_seq, journal.durable_index, journal.is_vote_durable) == (1, 0, 0, False)
    disk.jobs.pop()()
    journal.sync()
    assert (journal.durable_seq, journal.durable_index, journal.is_vote_durable) == (1, 1, False)
    disk.run_jobs()
    assert (journal.durable_seq, journal.durable_index, journal.is_vote_durable) == (3, 2, True)
    assert disk.content() == ([entry(1), entry(2)], 4, VOTER)


def test_entries_that_replace_deleted_ones_do_not_count_as_durable(disk: Disk) -> None:
    journal = disk.journal
    for index in (1, 2, 3):
        journal.add(*entry(index))
    journal.sync()
    journal.deleteEntriesFrom(1)
    journal.add(*entry(2, term=2))
    disk.jobs.pop()()
    journal.sync()
    assert journal.durable_index == 1
    disk.run_jobs()
    assert journal.durable_index == 2
    assert disk.content()[0] == [entry(1), entry(2, term=2)] == journal[:]


def test_truncation_works_on_a_file_that_was_not_compacted(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = disk.journal
    for index in (1, 2, 3, 4):
        journal.add(*entry(index))
    monkeypatch.setattr(DurableJournal, "deleteEntriesTo", lambda *_: None)
    journal.deleteEntriesTo(1)
    journal.deleteEntriesFrom(2)
    disk.run_jobs()
    assert journal[:] == [entry(2), entry(3)]
    assert disk.content()[0] == [entry(1), entry(2), entry(3)]


def test_full_disk_delays_the_write_until_there_is_space(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_journal, "_RETRY_PERIOD", 0.0)
    journal, large = disk.journal, (b"x" * (2 * background_journal.PREALLOCATED_BYTES), 1, 1)

    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as patch:
        patch.setattr(os, "posix_fallocate", full)
        journal.add(*large)
        for _ in range(20):
            journal.sync()
            disk.jobs.pop()()
        journal.sync()
        assert (journal.has_space(1), journal.durable_seq) == (False, 0)
    disk.run_jobs()
    assert (journal.has_space(1), journal.durable_seq) == (True, 1)
    assert disk.content()[0] == [large]


def test_failed_sync_is_fatal(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    def fails(_: int) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    disk.journal.add(*entry(1))
    with monkeypatch.context() as patch:
        patch.setattr(os, "fdatasync", fails)
        disk.journal.sync()
        disk.jobs.pop()()
    for _ in range(2):
        with pytest.raises(OSError, match="Input/output error"):
            disk.journal.sync()
    assert disk.journal.durable_seq == 0


def test_file_is_closed_after_the_last_batch(disk: Disk) -> None:
    disk.journal.add(*entry(1))
    disk.journal._destroy()
    assert disk.journal.is_writing
    disk.jobs.pop()()
    assert not disk.journal.is_writing
    assert disk.content()[0] == [entry(1)]
