"""Writes snapshots, sends them to other managers and receives them: PySyncObj's serializer.

PySyncObj's own serializer blocks while it writes, or forks. Here a snapshot is written in the background. Until it is
complete, managers that need one get the previous one. A snapshot from the leader is used immediately. The journal
writes it to the disk before the log that follows it, so no message that depends on it leaves earlier.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.serializer import Serializer

from orchestrator import clock
from orchestrator.durable_files import write_atomically
from orchestrator.raft import snapshots
from orchestrator.raft.background_journal import BackgroundJournal, Job
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.snapshots import Dump
from orchestrator.raft.stable_node import StableNode

logger = logging.getLogger(__name__)

PIECE_BYTES = 2**16
RETRY_SECONDS = 60.0

Make = Callable[[LogEntry, LogEntry, Iterable[StableNode]], Dump]
"""Called with the last entry that the snapshot covers, the one before it, and all managers."""
Load = Callable[[Dump, bool], tuple[LogEntry, LogEntry, Sequence[StableNode]]]
"""Called with a snapshot, and whether it is this manager's own. Returns both entries, and all managers."""


class _Writing(Struct):
    up_to: int
    is_over: bool = False
    error: Exception | None = None


class SnapshotExchange(Serializer):  # type: ignore[misc]  # the library has no types
    def __init__(
        self, path: Path, journal: BackgroundJournal, run: Callable[[Job], None], make: Make, load: Load
    ) -> None:
        """`run` executes a job, now or soon. There is never more than one at a time."""
        super().__init__(str(path), PIECE_BYTES, False, None, None, None)
        self._path = path
        self._journal = journal
        self._run = run
        self._make = make
        self._load = load
        self._writing: _Writing | None = None
        self._retry_at = 0.0
        self._incoming: bytearray | None = None
        self._received: bytes | None = None
        self._installed = 0
        """The leader's snapshot is on the disk when the journal has written this many changes."""
        self.is_in_place = True
        """Whether the latest snapshot was installed. PySyncObj hides errors."""

    @property
    def is_writing(self) -> bool:
        """Whether a snapshot is on its way to the disk."""
        return self._writing is not None and not self._writing.is_over

    @property
    def exists(self) -> bool:
        return self._path.exists()

    def is_sending(self, node: StableNode) -> bool:
        """Whether this manager was sent a part of the snapshot, and not yet the last one."""
        return node in self._Serializer__transmissions

    @property
    def is_exchanging(self) -> bool:
        """Whether a snapshot is on its way from or to another manager."""
        return self._incoming is not None or bool(self._Serializer__transmissions)

    @property
    def is_written(self) -> bool:
        """Whether one is complete, or has failed, and PySyncObj does not know yet."""
        return self._writing is not None and self._writing.is_over

    def checkSerializing(self) -> tuple[int, int | None]:
        """The state of the snapshot under way, and its last entry. Its end is reported once."""
        writing = self._writing
        if writing is None:
            # PySyncObj would retry a failed snapshot in every tick.
            is_late = clock.monotonic() < self._retry_at
            return (SERIALIZER_STATE.SERIALIZING if is_late else SERIALIZER_STATE.NOT_SERIALIZING), None
        if not writing.is_over:
            return SERIALIZER_STATE.SERIALIZING, writing.up_to
        self._writing = None
        if writing.error is not None:
            logger.error("could not write a snapshot: %s", writing.error)
            self._retry_at = clock.monotonic() + RETRY_SECONDS
            return SERIALIZER_STATE.FAILED, writing.up_to
        # Pieces of the old snapshot do not fit the new beginning of the log.
        self._Serializer__transmissions: dict[StableNode, Any] = {}
        return SERIALIZER_STATE.SUCCESS, writing.up_to

    def serialize(self, data: tuple[Any, LogEntry, LogEntry, Iterable[StableNode]], id_: int) -> None:
        """Begin to write a snapshot that covers the log up to entry `id_`."""
        if self._writing is not None or self._journal.written < self._installed:
            return
        # A later snapshot must not be replaced by an earlier one.
        self._incoming = None
        self._writing = _Writing(id_)
        self._run(partial(self._write, self._writing, self._make(*data[1:])))

    def deserialize(self) -> tuple[Any, ...]:
        """The latest received snapshot; at the start, the one on the disk."""
        self.is_in_place = False
        data, self._received = self._received, None
        dump = snapshots.read_dump(self._path) if data is None else snapshots.decode_dump(data, self._path)
        loaded = self._load(dump, data is None)
        if data is not None:
            self._journal.also(partial(write_atomically, self._path, data))
            self._installed = self._journal.made
        self.is_in_place = True
        return (None, *loaded)

    def setTransmissionData(self, data: tuple[bytes, bool, bool] | None) -> bool:
        """Store a piece of the leader's snapshot. Returns whether it was the last one."""
        if not data or self._writing is not None:
            self._incoming = None if data else self._incoming
            return False
        piece, is_first, is_last = data
        if is_first:
            self._incoming = bytearray()
        if self._incoming is None:
            return False
        self._incoming += piece
        if is_last:
            self._received, self._incoming = bytes(self._incoming), None
        return is_last

    def _write(self, writing: _Writing, dump: Dump) -> None:
        try:
            snapshots.write_dump(self._path, dump)
        except Exception as error:  # noqa: BLE001 - it is told by `checkSerializing`
            writing.error = error
        writing.is_over = True
