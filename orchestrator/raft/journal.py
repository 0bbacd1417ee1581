"""A durable replacement for PySyncObj's journal: the Raft log, term and vote on disk.

PySyncObj's own journal is never synced, is rewritten in place when it shrinks, and cannot detect a torn record. This
one is a write-ahead log: `sync` makes all new entries durable with one `fdatasync`. The term and the vote are durable
when `setCurrentTerm` returns. Its methods block on the disk, so a running manager uses it through `BackgroundJournal`.

The file has a header of four slots, then the records. The checksum of each record is chained to the previous one, so
leftovers of deleted records never continue the log. Slots come in pairs and are written alternately: if one is torn,
the other still has the previous value. One pair holds the term and the vote, the other records how far the records have
been synced. Corruption *before* that watermark means that acknowledged data is lost, and the file is corrupt. A corrupt
record after it was never acknowledged, and is dropped as a torn write.

Space is preallocated, so a full disk is detected (`has_space`) before an entry is accepted, not while it is written.
"""

import errno
import os
import struct
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, overload

from pysyncobj import syncobj
from pysyncobj.journal import Journal
from pysyncobj.journal import MemoryJournal as _MemoryJournal

from orchestrator.durable_files import sync_path

LogEntry = tuple[bytes, int, int]
"""(command, index, term), as PySyncObj keeps it."""

RESERVED_BYTES = 2**16
"""Space that stays allocated after the last record. So even with a full disk a manager can write the first entries of
its term as leader."""
_ALLOCATION_STEP_BYTES = 2**16
DISK_FULL = (errno.ENOSPC, errno.EDQUOT)
"""The errno values for a full disk."""
_MAGIC_PREFIX = b"SWARMLOG"
_MAGIC = _MAGIC_PREFIX + b"1\n"
"""The file signature, including the format version."""
_SLOT_SIZE = 512
_VOTE_SLOTS = (_SLOT_SIZE, 2 * _SLOT_SIZE)
_WATERMARK_SLOTS = (3 * _SLOT_SIZE, 4 * _SLOT_SIZE)
_RECORDS_START = 4096
_CHECKSUM = struct.Struct("<I")
_SLOT_HEADER = struct.Struct("<QQQH")
_RECORD_HEADER = struct.Struct("<II")
_ENTRY_HEADER = struct.Struct("<QQ")


class CorruptData(Exception):
    """The Raft files of this manager cannot be used; `str(error)` is one line fit for the user."""


class Log(Journal):  # type: ignore[misc]  # the library has no types
    """The in-memory part that all journals share."""

    def __init__(self, entries: Sequence[LogEntry] = (), term: int = 0, vote: str | None = None) -> None:
        self._entries = list(entries)
        self._term = term
        self._vote = vote
        self._commit_index = 1

    @overload
    def __getitem__(self, item: int) -> LogEntry: ...
    @overload
    def __getitem__(self, item: slice) -> Sequence[LogEntry]: ...
    def __getitem__(self, item: int | slice) -> LogEntry | Sequence[LogEntry]:
        return self._entries[item]

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def _last_index(self) -> int:
        return self._entries[-1][1] if self._entries else 0

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        """Record the commit index. It is written about once a second and never synced: the peers know it too."""
        self._commit_index = raftCommitIndex

    def getRaftCommitIndex(self) -> int:
        """The commit index recorded last, capped at the last log index."""
        return max(1, min(self._commit_index, self._last_index))

    def getCurrentTerm(self) -> int:
        return self._term

    def getVotedForNodeId(self) -> str | None:
        return self._vote


class MemoryJournal(_MemoryJournal):  # type: ignore[misc]  # the library has no types
    """A journal without a disk, for the simulation: always synced, never full."""

    has_failed = False

    def sync(self) -> None:
        """Nothing to do."""

    def preallocate(self, size: int) -> tuple[int, bool]:
        """Report that the space is available."""
        return size, False


class DurableJournal(Log):
    """An append-only file of log entries. One process at a time; `_destroy` closes it.

    Opening it raises `CorruptData` when acknowledged data is not complete, and `OSError` when the file cannot be read
    or written. After a failed sync it accepts nothing more: the kernel may have dropped the data.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self._path = path
        self._ends: list[tuple[int, int]] = []
        """For each entry: where its record ends in the file, and its checksum."""
        self._votes_written = 0
        self._written_watermark: tuple[int, int] | None = None
        self._watermarks_written = 0
        self._synced_end = _RECORDS_START
        self._is_dirty = False
        self._failure: OSError | None = None
        is_new = not path.exists()
        self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            self._allocated = os.fstat(self._file).st_size
            if is_new:
                self._initialize()
            else:
                self._load()
        except BaseException:
            os.close(self._file)
            raise

    # PySyncObj's journal interface --------------------------------------------------------------------------

    def add(self, command: bytes, idx: int, term: int) -> None:
        """Append an entry; it is durable after the next `sync`."""
        self._check_failure()
        command = bytes(command)
        body = _ENTRY_HEADER.pack(idx, term) + command
        checksum = zlib.crc32(body, self._checksum)
        record = _RECORD_HEADER.pack(len(body), checksum) + body
        start = self._end
        if start + len(record) > self._allocated:
            self._allocate(start + len(record))
        _write_at(self._file, start, record)
        self._entries.append((command, idx, term))
        self._ends.append((start + len(record), checksum))
        self._is_dirty = True

    def clear(self) -> None:
        """Remove all entries: a snapshot replaces them."""
        self._commit_index = 1
        self.deleteEntriesFrom(0)

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        """Delete the entries from this position on, durably."""
        if entryFrom >= len(self._entries):
            return
        del self._entries[entryFrom:], self._ends[entryFrom:]
        if self._end < self._synced_end:
            # Move the watermark first: missing records before it would count as corruption.
            self._synced_end = self._end
            self._write_watermark()
            self._sync_file()
        self._truncate()

    def deleteEntriesTo(self, entryTo: int) -> None:
        """Delete the entries before this position; a crash leaves all of them or none. A full disk keeps them."""
        try:
            self.rewrite(self._entries[entryTo:])
        except OSError as error:
            if error.errno not in DISK_FULL:
                raise

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        """Store the term and this manager's vote in it. Both are durable when this returns."""
        self._check_failure()
        if (term, votedForNodeId) == (self._term, self._vote) and self._votes_written:
            return
        text = b"" if votedForNodeId is None else b"+" + str(votedForNodeId).encode()
        sequence = self._votes_written + 1
        _write_slot(self._file, _VOTE_SLOTS[sequence % 2], sequence, term, 0, text)
        self._sync_file()
        # Both slots get the vote, so that later corruption of one of them does not bring an older vote back.
        _write_slot(self._file, _VOTE_SLOTS[(sequence + 1) % 2], sequence, term, 0, text)
        # This comes last: a vote that could not be written must not count as written when PySyncObj reads it.
        self._term, self._vote, self._votes_written = term, votedForNodeId, sequence

    def onOneSecondTimer(self) -> None:
        if self._failure is None and self._written_watermark != (self._synced_end, self._commit_index):
            self._write_watermark()

    def _destroy(self) -> None:
        os.close(self._file)

    # Interface for `BackgroundJournal` ----------------------------------------------------------------------

    def sync(self) -> None:
        """Make new entries durable. Raises `OSError`; after a failure, every call does."""
        self._check_failure()
        if not self._is_dirty:
            return
        self._sync_file()
        self._is_dirty = False
        self._synced_end = self._end
        self._write_watermark()

    def rewrite(self, entries: Sequence[LogEntry]) -> None:
        """Replace all entries by these, durably. A crash or an `OSError` leaves the old ones."""
        temporary = self._path.with_name(self._path.name + ".draft")
        temporary.unlink(missing_ok=True)
        replacement = DurableJournal(temporary)
        try:
            replacement.setCurrentTerm(self._term, self._vote)
            replacement.setRaftCommitIndex(self._commit_index)
            for entry in entries:
                replacement.add(*entry)
            replacement.sync()
            temporary.replace(self._path)
        except OSError:
            replacement._destroy()
            temporary.unlink(missing_ok=True)
            raise
        sync_path(self._path.parent)
        os.close(self._file)
        self.__dict__.update(replacement.__dict__, _path=self._path)

    def has_space(self, size: int) -> bool:
        """Whether entries of `size` bytes fit; allocates the space if needed."""
        required = self._end + size + RESERVED_BYTES
        if required <= self._allocated:
            return True
        try:
            self._allocate(required)
        except OSError as error:
            if error.errno not in DISK_FULL:
                raise
            return False
        return True

    def preallocate(self, size: int) -> tuple[int, bool]:
        """Allocate `size` bytes for entries. Returns the free bytes, and whether the disk was too full."""
        is_full = not self.has_space(size)
        return self._allocated - self._end - RESERVED_BYTES, is_full

    @property
    def has_failed(self) -> bool:
        """Whether a sync has failed. The journal then rejects all writes."""
        return self._failure is not None

    # File format --------------------------------------------------------------------------------------------

    @property
    def _end(self) -> int:
        return self._ends[-1][0] if self._ends else _RECORDS_START

    @property
    def _checksum(self) -> int:
        return self._ends[-1][1] if self._ends else 0

    def _initialize(self) -> None:
        try:
            self._allocate(_RECORDS_START + RESERVED_BYTES)
        except OSError:
            self._path.unlink()
            raise
        _write_at(self._file, 0, _MAGIC)
        self.setCurrentTerm(0, None)
        self._write_watermark()
        self._sync_file()
        sync_path(self._path.parent)

    def _load(self) -> None:
        data = self._path.read_bytes()
        if data.startswith(_MAGIC_PREFIX) and not data.startswith(_MAGIC):
            raise CorruptData(f"the journal {self._path} was written by a later version of swarmd: upgrade this node")
        if not data.startswith(_MAGIC):
            raise CorruptData(f"the journal {self._path} is damaged: its header is invalid")
        votes, watermarks = _read_slots(data, _VOTE_SLOTS), _read_slots(data, _WATERMARK_SLOTS)
        if votes is None or watermarks is None:
            raise CorruptData(f"the journal {self._path} is damaged: its header is torn")
        self._votes_written, self._term, _, vote = votes
        self._vote = vote[1:].decode() if vote else None
        self._watermarks_written, self._synced_end, self._commit_index, _ = watermarks
        self._read_records(data)
        if self._end < self._synced_end:
            raise CorruptData(
                f"the journal {self._path} is damaged: it is broken at byte {self._end}, "
                f"but {self._synced_end} bytes had been written"
            )
        self._check_order()
        if data[self._end :].strip(b"\0"):
            self._truncate()
        self.has_space(0)
        # Records that a crashed process wrote without a sync are part of the log now, so sync them.
        self._is_dirty = True
        self.sync()

    def _read_records(self, data: bytes) -> None:
        offset, checksum = _RECORDS_START, 0
        while offset + _RECORD_HEADER.size <= len(data):
            size, expected = _RECORD_HEADER.unpack_from(data, offset)
            body = data[offset + _RECORD_HEADER.size : offset + _RECORD_HEADER.size + size]
            if size < _ENTRY_HEADER.size or len(body) != size or zlib.crc32(body, checksum) != expected:
                return
            checksum = expected
            offset += _RECORD_HEADER.size + size
            index, term = _ENTRY_HEADER.unpack_from(body)
            self._entries.append((body[_ENTRY_HEADER.size :], index, term))
            self._ends.append((offset, checksum))

    def _check_order(self) -> None:
        first = self._entries[0][1] if self._entries else 0
        if [index for _, index, _ in self._entries] != list(range(first, first + len(self._entries))):
            raise CorruptData(f"the journal {self._path} is damaged: its entries are not consecutive")

    def _allocate(self, required: int) -> None:
        """Raises `OSError` when the disk has too little space."""
        start = self._allocated
        if required <= start:
            return
        try:
            os.posix_fallocate(self._file, start, max(required - start, _ALLOCATION_STEP_BYTES))
            self._allocated = max(required, start + _ALLOCATION_STEP_BYTES)
        except OSError:
            os.posix_fallocate(self._file, start, required - start)
            self._allocated = required

    def _truncate(self) -> None:
        """Remove everything after the last record."""
        os.ftruncate(self._file, self._end)
        self._allocated = self._end
        self._allocate(self._end + RESERVED_BYTES)
        self._sync_file()

    def _write_watermark(self) -> None:
        self._written_watermark = (self._synced_end, self._commit_index)
        self._watermarks_written += 1
        _write_slot(
            self._file,
            _WATERMARK_SLOTS[self._watermarks_written % 2],
            self._watermarks_written,
            *self._written_watermark,
            b"",
        )

    def _sync_file(self) -> None:
        try:
            os.fdatasync(self._file)
        except OSError as error:
            self._failure = error
            raise

    def _check_failure(self) -> None:
        if self._failure is not None:
            raise OSError(self._failure.errno, f"the journal {self._path} failed: {self._failure.strerror}")


def _write_at(file: int, offset: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        written = os.pwrite(file, view, offset)
        view, offset = view[written:], offset + written


def _write_slot(file: int, offset: int, sequence: int, first: int, second: int, text: bytes) -> None:
    body = _SLOT_HEADER.pack(sequence, first, second, len(text)) + text
    if _CHECKSUM.size + len(body) > _SLOT_SIZE:
        raise ValueError("the value is too large for a journal header slot")
    _write_at(file, offset, _CHECKSUM.pack(zlib.crc32(body)) + body)


def _read_slots(data: bytes, offsets: Sequence[int]) -> tuple[int, int, int, bytes] | None:
    """(sequence, first, second, text) of the latest intact slot; None without one."""
    found = []
    for offset in offsets:
        slot = data[offset : offset + _SLOT_SIZE]
        if len(slot) < _SLOT_SIZE:
            continue
        sequence, first, second, length = _SLOT_HEADER.unpack_from(slot, _CHECKSUM.size)
        end = _CHECKSUM.size + _SLOT_HEADER.size + length
        body = slot[_CHECKSUM.size : end]
        if sequence and _CHECKSUM.pack(zlib.crc32(body)) == slot[: _CHECKSUM.size]:
            found.append((sequence, first, second, body[_SLOT_HEADER.size :]))
    return max(found, default=None)


def _journal_from_conf(journal: Any) -> Any:
    """Replaces PySyncObj's journal factory: the configuration holds the journal itself, not a file name."""
    return MemoryJournal() if journal is None else journal


syncobj.createJournal = _journal_from_conf
