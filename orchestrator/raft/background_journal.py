"""The log as PySyncObj sees it: changes reach memory immediately, and the disk later.

A busy disk takes seconds for a sync. If the event loop waited for it, a leader's heartbeats would stop, and it would be
deposed. So changes go to the file in the background and in order, one batch ("flight") at a time. A flight contains all
changes made during the one before it, and takes one sync. `made` counts the changes, `written` those that the disk has.
A message about a change waits until `written` has reached it (`raft/durable_transport.py`).

On a full disk a flight waits until there is room again. Other failures are retried a few times. A failed sync is final:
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

ROOM_BYTES = 2**20
"""Space that is allocated ahead for entries: so the event loop knows whether there is room without asking the disk."""
_RETRY_PERIOD = 0.2
_ATTEMPTS_MAX = 10


def at_once(job: Job) -> None:
    """Write while the caller waits."""
    job()


class _Flight(Struct):
    """Changes on their way to the disk."""

    changes: deque[Job]
    made: int
    last_index: int
    """The last entry that the disk has after this flight, unless entries were deleted since."""
    is_over: bool = False
    error: Exception | None = None
    room: int = 0
    is_full: bool = False


class BackgroundJournal(Log):
    """A log whose `file` is written in the background. Nothing else may use the file; `_destroy` closes it."""

    def __init__(self, file: DurableJournal | MemoryJournal, run: Callable[[Job], None] = at_once) -> None:
        """`run` executes a job, now or soon. There is never more than one at a time."""
        super().__init__(file[:], file.getCurrentTerm(), file.getVotedForNodeId())
        self._file = file
        self._run = run
        self._commit_index = file.getRaftCommitIndex()
        self._noted_commit_index = 0
        """The last one that the file was given."""
        self._changes: deque[Job] = deque()
        self._flight: _Flight | None = None
        self.made = 0
        """How many changes there were."""
        self.written = 0
        """How many of them the disk has."""
        self.written_index = self._last_index
        """The last entry up to which the disk has the same log as memory."""
        self._vote_made = 0
        self._bytes_waiting = 0
        self._room, self._is_full = file.make_room(ROOM_BYTES)
        self._wants_room = False
        self._attempts = 0
        self._retry_at = 0.0
        self._failure: Exception | None = None
        self._is_closed = False
        self._closing = threading.Lock()

    # What PySyncObj calls -----------------------------------------------------------------------------------

    def add(self, command: bytes, idx: int, term: int) -> None:
        command = bytes(command)
        self._entries.append((command, idx, term))
        self._bytes_waiting += len(command)
        self.also(partial(self._file.add, command, idx, term))

    def clear(self) -> None:
        self._commit_index, self._noted_commit_index = 1, 0
        self._entries.clear()
        self._forget_written()
        self.also(self._file.clear)

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        if entryFrom >= len(self._entries):
            return
        index = self._entries[entryFrom][1]
        del self._entries[entryFrom:]
        self._forget_written()
        self.also(lambda: self._file.deleteEntriesFrom(index - self._file[0][1]))

    def deleteEntriesTo(self, entryTo: int) -> None:
        """Forget the entries before this position. The file may keep them, for want of room."""
        if not 0 < entryTo < len(self._entries):
            return
        index = self._entries[entryTo][1]
        del self._entries[:entryTo]
        self.also(lambda: self._file.deleteEntriesTo(index - self._file[0][1]))

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        if (term, votedForNodeId) != (self._term, self._vote):
            self._term, self._vote = term, votedForNodeId
            self.also(partial(self._file.setCurrentTerm, term, votedForNodeId))
            self._vote_made = self.made

    def onOneSecondTimer(self) -> None:
        commit_index = self._commit_index
        if commit_index == self._noted_commit_index:
            return
        self._noted_commit_index = commit_index

        def note() -> None:
            self._file.setRaftCommitIndex(commit_index)
            self._file.onOneSecondTimer()

        # No message depends on it, so none waits for it.
        self._changes.append(note)

    def _destroy(self) -> None:
        with suppress(OSError):
            self.sync()
        with self._closing:
            is_first, self._is_closed = not self._is_closed, True
            is_idle = self._flight is None or self._flight.is_over
        if is_first and is_idle:
            self._file._destroy()

    # What `Replica` and its store call ----------------------------------------------------------------------

    @property
    def is_settled(self) -> bool:
        """Whether there is nothing to write, and the result of everything written is known."""
        return self._flight is None and not self._changes and not self._wants_room

    @property
    def is_writing(self) -> bool:
        """Whether the file is in use. It must not be opened again until then."""
        return self._flight is not None and not self._flight.is_over

    @property
    def has_vote(self) -> bool:
        return self.written >= self._vote_made

    def also(self, change: Job) -> None:
        """Write something else after all earlier changes. After an `OSError` it is retried."""
        self.made += 1
        self._changes.append(change)

    def sync(self) -> None:
        """Start a flight with the latest changes, unless one is under way. Once the file has failed, raises always."""
        self._settle()
        if self._flight is not None or not (self._changes or self._wants_room) or clock.monotonic() < self._retry_at:
            return
        flight = self._flight = _Flight(self._changes, self.made, self._last_index)
        self._changes, self._bytes_waiting, self._wants_room = deque(), 0, False
        self._run(partial(self._write, flight))
        self._settle()

    def has_room(self, size: int) -> bool:
        """Whether there is room for entries of `size` bytes. After a full disk, new room shows after a moment."""
        if self._bytes_waiting + size <= self._room or not self._is_full:
            return True
        self._wants_room = True
        return False

    # Its way to the disk ------------------------------------------------------------------------------------

    def _forget_written(self) -> None:
        """The last entries were removed: the disk does not have those that replace them."""
        self.written_index = min(self.written_index, self._last_index)
        if self._flight is not None:
            self._flight.last_index = min(self._flight.last_index, self._last_index)

    def _write(self, flight: _Flight) -> None:
        try:
            while flight.changes:
                flight.changes[0]()
                flight.changes.popleft()
            self._file.sync()
            flight.room, flight.is_full = self._file.make_room(ROOM_BYTES)
        except Exception as error:  # noqa: BLE001 - it is raised where the journal is used
            flight.error = error
        with self._closing:
            flight.is_over = True
            is_last = self._is_closed
        if is_last:
            self._file._destroy()

    def _settle(self) -> None:
        """Note the result of the last flight."""
        if self._failure is not None:
            raise self._failure
        flight = self._flight
        if flight is None or not flight.is_over:
            return
        self._flight = None
        if flight.error is None:
            self.written, self.written_index = flight.made, flight.last_index
            self._room, self._is_full, self._attempts = flight.room, flight.is_full, 0
            return
        self._attempts += 1
        is_full = isinstance(flight.error, OSError) and flight.error.errno in DISK_FULL
        if (
            self._file.has_failed
            or not isinstance(flight.error, OSError)
            or (self._attempts >= _ATTEMPTS_MAX and not is_full)
        ):
            self._failure = flight.error
            raise flight.error
        self._changes.extendleft(reversed(flight.changes))
        self._retry_at = clock.monotonic() + _RETRY_PERIOD
        if is_full:
            self._room, self._is_full = 0, True
