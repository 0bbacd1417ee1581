"""Lets one manager continue after the others are permanently lost: `docker swarm init --force-new-cluster`.

`swarmd restore` does the same, because the nodes may have seen later terms and revisions than the backup.

Follows etcd's `--force-new-cluster`: the log stays, without its membership changes, and the list of managers is
emptied. Uncommitted entries also stay, because the lost majority may have acknowledged them.
"""

from pathlib import Path

from orchestrator import clock
from orchestrator.durable_files import remove, write_atomically
from orchestrator.raft import snapshots
from orchestrator.raft.internals import NO_OP
from orchestrator.raft.journal import DurableJournal, LogEntry
from orchestrator.raft.replica_base import is_conf_change

FALLBACK_INCREMENT = 1_000_000
"""What `bump_past` adds if this machine's clock is behind the known value."""


def bump_past(known: int) -> int:
    """A term or revision above any that a node has seen, even a node that knows later ones than this manager.

    It is the time in milliseconds: no swarm has that many elections or changes. So a second recovery gets a higher
    value than the first, even if the same old backup is restored again.
    """
    now = int(clock.now() * 1000)
    return now if now > known else known + FALLBACK_INCREMENT


def force_new_cluster(directory: Path) -> None:
    """Rewrite a closed store's files so that it starts as the only manager, in a term that nodes accept.

    Once it is the leader, the state's revisions must be bumped too: see `needs_revision_bump`. After a crash the store
    is either unchanged or the only manager. Raises `CorruptData` and `OSError`.
    """
    snapshot = directory / "dump"
    # PySyncObj compares the last entries of the snapshot with the first of the log, and applies only what follows them.
    snapshot_index = snapshots.read_snapshot(snapshot).last_entry[1] if snapshot.exists() else 0
    journal = DurableJournal(directory / "journal")
    try:
        journal.rewrite([entry if entry[1] <= snapshot_index else _without_membership(entry) for entry in journal[:]])
        journal.setCurrentTerm(bump_past(journal.getCurrentTerm()), None)
    finally:
        journal._destroy()
    write_atomically(_marker_file(directory), b"")
    snapshots.write_members(directory / "members.json", ())


def needs_revision_bump(directory: Path) -> bool:
    """Whether a new cluster was forced and its revisions are not bumped yet. Call this before the store starts."""
    if not _marker_file(directory).exists():
        return False
    # After a crash the member list may still contain the other managers.
    snapshots.write_members(directory / "members.json", ())
    return True


def mark_revision_bumped(directory: Path) -> None:
    """Record that the revision bump is committed. Raises `OSError`."""
    remove(_marker_file(directory))


def _marker_file(directory: Path) -> Path:
    """The marker of a pending `BumpRevisions`. Its name is from earlier versions."""
    return directory / "must-leap"


def _without_membership(entry: LogEntry) -> LogEntry:
    command, index, term = entry
    return (NO_OP if is_conf_change(command) else command, index, term)
