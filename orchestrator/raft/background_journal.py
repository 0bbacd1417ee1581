"""The log as PySyncObj sees it: changes reach memory immediately, and the disk later.

A busy disk takes seconds to sync. If the event loop waited for it, a leader's heartbeats would stop, and it would be
deposed. So changes are written in the background, in order, one batch at a time (group commit). A batch contains all
changes made while the previous one was written, and takes one sync. `write_seq` counts the changes, and
`durable_seq` those that are durable. A message that depends on a change waits until `durable_seq` has reached it
(`raft/durable_transport.py`).

On a full disk a batch is retried until there is space. Other failures are retried a few times. A failed sync is fatal:
the kernel may have dropped the data.
"""

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from msgspec import Struct

from orchestrator import clock
from orchestrator.raft.journal import DISK_FULL, DurableJournal, Log, MemoryJournal

Job = Callable[[], None]

PREALLOCATED_BYTES = 2**20
"""Space preallocated for entries, so that the event loop can check for free space without a system call."""
_RETRY_PERIOD = 0.2
_ATTEMPTS_MAX = 10


def run_inline(job: Job) -> None:
    """Run the job synchronously."""
    job()


class _WriteBatch(Struct):
    """Changes that are written with one sync."""

    changes: deque[Job]
    write_seq: int
    last_index: int
    """The index of the last durable entry after this batch; lowered if entries are deleted meanwhile."""
    is_done: bool = False
    error: Exception | None = None
    free_bytes: int = 0
    is_full: bool = False


class BackgroundJournal(Log):
    """A log whose `file` is written in the background. Nothing else may use the file; `_destroy` closes it."""

    def __init__(self, file: DurableJournal | MemoryJournal, run: Callable[[Job], None] = run_inline) -> None:
        """`run` executes a job, inline or in the background. At most one job is outstanding."""
        super().__init__(file[:], file.getCurrentTerm(), file.getVotedForNodeId())
        self._file = file
        self._run = run
        self._commit_index = file.getRaftCommitIndex()
        self._saved_commit_index = 0
        """The last commit index passed to the file."""
        self._changes: deque[Job] = deque()
        self._batch: _WriteBatch | None = None
        self.write_seq = 0
        """The number of changes so far."""
        self.durable_seq = 0
        """The number of durable changes."""
        self.durable_index = self._last_index
        """The index up to which the log on disk matches the log in memory."""
        self._vote_seq = 0
        self._pending_bytes = 0
        self._free_bytes, self._is_full = file.preallocate(PREALLOCATED_BYTES)
        self._needs_space = False
        self._attempts = 0
        self._retry_at = 0.0
        self._failure: Exception | None = None
        self._is_closed = False
        self._closing = threading.Lock()

    # PySyncObj's journal interface --------------------------------------------------------------------------

    def add(self, command: bytes, idx: int, term: int) -> None:
        command = bytes(command)
        self._entries.append((command, idx, term))
        self._pending_bytes += len(command)
        self.enqueue(partial(self._file.add, command, idx, term))

    def clear(self) -> None:
        self._commit_index, self._saved_commit_index = 1, 0
        self._entries.clear()
        self._rewind_written_index()
        self.enqueue(self._file.clear)

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        if entryFrom >= len(self._entries):
            return
        index = self._entries[entryFrom][1]
        del self._entries[entryFrom:]
        self._rewind_written_index()
        self.enqueue(lambda: self._file.deleteEntriesFrom(index - self._file[0][1]))

    def deleteEntriesTo(self, entryTo: int) -> None:
        """Delete the entries before this position. The file may keep them if the disk is full."""
        if not 0 < entryTo < len(self._entries):
            return
        index = self._entries[entryTo][1]
        del self._entries[:entryTo]
        self.enqueue(lambda: self._file.deleteEntriesTo(index - self._file[0][1]))

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        if (term, votedForNodeId) != (self._term, self._vote):
            self._term, self._vote = term, votedForNodeId
            self.enqueue(partial(self._file.setCurrentTerm, term, votedForNodeId))
            self._vote_seq = self.write_seq

    def onOneSecondTimer(self) -> None:
        commit_index = self._commit_index
        if commit_index == self._saved_commit_index:
            return
        self._saved_commit_index = commit_index

        def save_commit_index() -> None:
            self._file.setRaftCommitIndex(commit_index)
            self._file.onOneSecondTimer()

        # No message depends on it, so none waits for it.
        self._changes.append(save_commit_index)

    def _destroy(self) -> None:
        with suppress(OSError):
            self.sync()
        with self._closing:
            is_first, self._is_closed = not self._is_closed, True
            is_idle = self._batch is None or self._batch.is_done
        if is_first and is_idle:
            self._file._destroy()

    # Interface for `Replica` and the store ------------------------------------------------------------------

    @property
    def is_idle(self) -> bool:
        """Whether no write is pending or in progress."""
        return self._batch is None and not self._changes and not self._needs_space

    @property
    def is_writing(self) -> bool:
        """Whether the file is in use. It must not be opened again until then."""
        return self._batch is not None and not self._batch.is_done

    @property
    def is_vote_durable(self) -> bool:
        return self.durable_seq >= self._vote_seq

    def enqueue(self, change: Job) -> None:
        """Queue a write after all earlier changes. It is retried after an `OSError`."""
        self.write_seq += 1
        self._changes.append(change)

    def sync(self) -> None:
        """Start writing the pending changes, unless a batch is in progress. Always raises once the file has failed."""
        self._collect_result()
        if self._batch is not None or not (self._changes or self._needs_space) or clock.monotonic() < self._retry_at:
            return
        batch = self._batch = _WriteBatch(self._changes, self.write_seq, self._last_index)
        self._changes, self._pending_bytes, self._needs_space = deque(), 0, False
        self._run(partial(self._write, batch))
        self._collect_result()

    def has_space(self, size: int) -> bool:
        """Whether entries of `size` bytes fit. On a full disk, freed space is detected after a short delay."""
        if self._pending_bytes + size <= self._free_bytes or not self._is_full:
            return True
        self._needs_space = True
        return False

    # Background writes --------------------------------------------------------------------------------------

    def _rewind_written_index(self) -> None:
        """Account for a truncated log: the entries that replace the deleted ones are not durable yet."""
        self.durable_index = min(self.durable_index, self._last_index)
        if self._batch is not None:
            self._batch.last_index = min(self._batch.last_index, self._last_index)

    def _write(self, batch: _WriteBatch) -> None:
        try:
            while batch.changes:
                batch.changes[0]()
                batch.changes.popleft()
            self._file.sync()
            batch.free_bytes, batch.is_full = self._file.preallocate(PREALLOCATED_BYTES)
        except Exception as error:  # noqa: BLE001 - `_collect_result` raises it on the event loop
            batch.error = error
        with self._closing:
            batch.is_done = True
            is_last = self._is_closed
        if is_last:
            self._file._destroy()

    def _collect_result(self) -> None:
        """Process the result of the last batch, if it has finished."""
        if self._failure is not None:
            raise self._failure
        batch = self._batch
        if batch is None or not batch.is_done:
            return
        self._batch = None
        if batch.error is None:
            self.durable_seq, self.durable_index = batch.write_seq, batch.last_index
            self._free_bytes, self._is_full, self._attempts = batch.free_bytes, batch.is_full, 0
            return
        self._attempts += 1
        is_full = isinstance(batch.error, OSError) and batch.error.errno in DISK_FULL
        if (
            self._file.has_failed
            or not isinstance(batch.error, OSError)
            or (self._attempts >= _ATTEMPTS_MAX and not is_full)
        ):
            self._failure = batch.error
            raise batch.error
        self._changes.extendleft(reversed(batch.changes))
        self._retry_at = clock.monotonic() + _RETRY_PERIOD
        if is_full:
            self._free_bytes, self._is_full = 0, True
