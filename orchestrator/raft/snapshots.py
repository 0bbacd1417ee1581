"""The files of a manager's store: journal, snapshot, and the list of the other managers.

PySyncObj ignores errors when it reads its snapshot, and starts with an empty state instead. So the files are read and
checked here first.
"""

import logging
import struct
import zlib
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import msgspec
from msgspec import Struct, field

from orchestrator.durable_files import write_atomically
from orchestrator.raft.journal import CorruptData, DurableJournal, LogEntry
from orchestrator.state.levels import MAX_FEATURE_LEVEL, MIN_FEATURE_LEVEL

logger = logging.getLogger(__name__)

_MAGIC = b"SWARMDUMP"
"""The signature is followed by the level, "1" for the first. Versions that predate levels treat any other level as
corruption, so they never drop data that a later version wrote."""
_HEADER_SIZE = len(_MAGIC) + 1
_CHECKSUM = struct.Struct("<I")


class Snapshot(Struct, frozen=True):
    """A snapshot of the state, with the last two entries that it covers and the managers at that moment."""

    state: bytes
    last_entry: LogEntry
    prev_entry: LogEntry = field(name="entry_before")
    members: tuple[str, ...]
    """"address:port" of every manager, including this one."""
    level: int = MIN_FEATURE_LEVEL
    """The state's feature level: see `state/levels.py`."""


def write_snapshot(path: Path, snapshot: Snapshot) -> None:
    """Write a snapshot with its checksum to `path`, atomically and durably. Raises `OSError`."""
    body = msgspec.msgpack.encode(snapshot)
    write_atomically(path, _MAGIC + bytes([ord("0") + snapshot.level]) + _CHECKSUM.pack(zlib.crc32(body)) + body)


def read_snapshot(path: Path) -> Snapshot:
    """Read a file written by `write_snapshot`. Raises `CorruptData`."""
    return decode_snapshot(path.read_bytes(), path)


def decode_snapshot(data: bytes, path: Path) -> Snapshot:
    """Decode a snapshot file's content; `path` is only for the error message. Raises `CorruptData`."""
    start = _HEADER_SIZE + _CHECKSUM.size
    body = data[start:]
    if data[: len(_MAGIC)] != _MAGIC or _CHECKSUM.pack(zlib.crc32(body)) != data[_HEADER_SIZE:start]:
        raise CorruptData(f"the snapshot {path} is damaged")
    return msgspec.msgpack.decode(body, type=Snapshot)


def open_journal(path: Path, snapshot_path: Path) -> DurableJournal:
    """Open the journal, truncated to match the snapshot. Raises `CorruptData` when either is corrupt or too new."""
    snapshot = read_snapshot(snapshot_path) if snapshot_path.exists() else None
    if snapshot is not None and snapshot.level > MAX_FEATURE_LEVEL:
        raise CorruptData(f"the snapshot {snapshot_path} was written by a later version of swarmd: upgrade this node")
    journal = DurableJournal(path)
    if snapshot is not None:
        truncate_to_snapshot(journal, snapshot.prev_entry, snapshot.last_entry)
    elif len(journal) and journal[0][1] != 1:
        first = journal[0][1]
        journal._destroy()
        raise CorruptData(f"the snapshot {snapshot_path} is missing: the journal begins at entry {first}")
    return journal


def truncate_to_snapshot(journal: DurableJournal, first: LogEntry, second: LogEntry) -> None:
    """Truncate the log to start at these two entries, if it has them: a snapshot covers all earlier entries.

    After a crash between the snapshot and the truncation of the log, PySyncObj would discard the whole log.
    """
    positions = [entry[1:] for entry in journal[:]]
    if first[1:] in positions[1:-1]:
        position = positions.index(first[1:])
        if positions[position + 1] == second[1:]:
            journal.deleteEntriesTo(position)


def read_members(path: Path) -> tuple[str, ...] | None:
    """The other managers' "address:port" as last written; None when this manager starts for the first time.

    PySyncObj reads its peers from the journal, but only up to the commit index that it recorded, which may be a second
    old. A manager that restarts just after peers joined would believe that it is alone, and elect itself.
    """
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    try:
        return msgspec.json.decode(data, type=tuple[str, ...])
    except msgspec.DecodeError as error:
        raise CorruptData(f"the list of managers {path} is damaged") from error


def write_members(path: Path, members: Sequence[str]) -> None:
    """Save the other managers' "address:port". Raises `OSError`."""
    write_atomically(path, msgspec.json.encode(list(members)))


class StoreFiles:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._is_written = False
        """Whether the member list is written or queued for writing."""
        self._reported: tuple[str, ...] | None = None
        """The member list whose write failure has already been logged."""
        self.members: tuple[str, ...] | None = None
        """The other managers in the list; None before the first `save_members`."""

    @property
    def snapshot_path(self) -> Path:
        return self._directory / "dump"

    @property
    def _members_path(self) -> Path:
        return self._directory / "members.json"

    def open(self) -> tuple[DurableJournal, tuple[str, ...] | None]:
        """The journal, and the other managers of an earlier run; None if this node was no manager before.

        Raises `CorruptData` when the files of an earlier run are corrupt, `OSError` when the directory is not usable.
        """
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        known = read_members(self._members_path)
        path = self._directory / "journal"
        if known is None:
            # Any existing files come from a start that was interrupted before this manager joined anything.
            path.unlink(missing_ok=True)
            self.snapshot_path.unlink(missing_ok=True)
            return DurableJournal(path), None
        if not path.exists():
            raise CorruptData(f"the journal {path} is missing")
        return open_journal(path, self.snapshot_path), known

    def save_members(self, members: tuple[str, ...], write: Callable[[Callable[[], None]], None]) -> None:
        """Write the list if it has changed, or could not be written."""
        if members != self.members or not self._is_written:
            self.members, self._is_written = members, True
            write(partial(self._write_members, members))

    def _write_members(self, members: tuple[str, ...]) -> None:
        try:
            write_members(self._members_path, members)
        except OSError as error:
            if self._reported != members:
                logger.error("the list of managers cannot be written: %s", error)
            # The journal also has the managers. The list is written again in the next tick.
            self._reported, self._is_written = members, False
        else:
            self._reported = None
