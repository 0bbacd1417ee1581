"""Lets one manager continue after the others are permanently lost: `docker swarm init --force-new-cluster`.

`swarmd restore` does the same, because the nodes may know more than the backup.

Follows etcd's `--force-new-cluster`: the log stays, without its membership changes, and the list of managers is
emptied. Uncommitted entries also stay, because the lost majority may have acknowledged them.
"""

from pathlib import Path

from orchestrator import clock
from orchestrator.durable_files import remove, write_atomically
from orchestrator.raft import snapshots
from orchestrator.raft.journal import DurableJournal, LogEntry
from orchestrator.raft.named_sync_obj import NO_OP, changes_managers

LEAP = 1_000_000
"""How far `unheard_of` goes if this machine's clock is of no use."""


def unheard_of(known: int) -> int:
    """A term or a revision that no node has heard of, though it may know later ones than this manager.

    It is the time in milliseconds: no swarm has that many elections or changes. So a second leap goes further than the
    first, even if the same old backup is restored again.
    """
    now = int(clock.now() * 1000)
    return now if now > known else known + LEAP


def stand_alone(directory: Path) -> None:
    """Rewrite a closed store's files so that it starts as the only manager, in a term that nodes obey.

    Once it leads, the state's revisions must leap, too: see `must_leap`. After a crash the store is unchanged, or
    alone. Raises `DamagedData` and `OSError`.
    """
    dump = directory / "dump"
    # PySyncObj compares the last entries of the snapshot with the first of the log, and applies only what follows them.
    settled = snapshots.read_dump(dump).last_entry[1] if dump.exists() else 0
    journal = DurableJournal(directory / "journal")
    try:
        journal.rewrite([entry if entry[1] <= settled else _without_membership(entry) for entry in journal[:]])
        journal.setCurrentTerm(unheard_of(journal.getCurrentTerm()), None)
    finally:
        journal._destroy()
    write_atomically(_mark(directory), b"")
    snapshots.write_members(directory / "members.json", ())


def must_leap(directory: Path) -> bool:
    """Whether this store stands alone, and its revisions have yet to leap. Call it before the store starts."""
    if not _mark(directory).exists():
        return False
    # After a crash the list may still have the others.
    snapshots.write_members(directory / "members.json", ())
    return True


def has_leapt(directory: Path) -> None:
    """Note that the leap is committed. Raises `OSError`."""
    remove(_mark(directory))


def _mark(directory: Path) -> Path:
    return directory / "must-leap"


def _without_membership(entry: LogEntry) -> LogEntry:
    command, index, term = entry
    return (NO_OP if changes_managers(command) else command, index, term)
