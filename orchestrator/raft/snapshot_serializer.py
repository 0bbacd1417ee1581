"""Writes snapshots, sends them to other managers and receives them: PySyncObj's serializer.

PySyncObj's own serializer blocks while it writes, or forks. Here a snapshot is written in the background. Until it is
complete, managers that need one get the previous one. A snapshot from the leader is used immediately. The journal
writes it to the disk before the log that follows it, so no message that depends on it is sent earlier.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct
from pysyncobj.config import SERIALIZER_STATE

from orchestrator import clock
from orchestrator.durable_files import write_atomically
from orchestrator.raft import snapshots
from orchestrator.raft.background_journal import BackgroundJournal, Job
from orchestrator.raft.internals import SerializerInternals
from orchestrator.raft.journal import LogEntry
from orchestrator.raft.snapshots import Snapshot
from orchestrator.raft.stable_node import StableNode

logger = logging.getLogger(__name__)

CHUNK_BYTES = 2**16
RETRY_SECONDS = 60.0

MakeSnapshot = Callable[[LogEntry, LogEntry, Iterable[StableNode]], Snapshot]
"""Called with the last entry that the snapshot covers, the one before it, and all managers."""
LoadSnapshot = Callable[[Snapshot, bool], tuple[LogEntry, LogEntry, Sequence[StableNode]]]
"""Called with a snapshot, and whether it is this manager's own. Returns both entries, and all managers."""


class _SnapshotWrite(Struct):
    last_index: int
    is_done: bool = False
    error: Exception | None = None


class SnapshotSerializer(SerializerInternals):
    def __init__(
        self, path: Path, journal: BackgroundJournal, run: Callable[[Job], None], make: MakeSnapshot, load: LoadSnapshot
    ) -> None:
        """`run` executes a job, inline or in the background. At most one job is outstanding."""
        super().__init__(str(path), CHUNK_BYTES, False, None, None, None)
        self._path = path
        self._journal = journal
        self._run = run
        self._make = make
        self._load = load
        self._writing: _SnapshotWrite | None = None
        self._retry_at = 0.0
        self._incoming: bytearray | None = None
        self._received: bytes | None = None
        self._durable_after = 0
        """The leader's snapshot is on the disk when the journal has written this many changes."""
        self.is_installed = True
        """Whether the latest snapshot was installed. PySyncObj hides errors."""

    @property
    def is_writing(self) -> bool:
        """Whether a snapshot is being written."""
        return self._writing is not None and not self._writing.is_done

    @property
    def exists(self) -> bool:
        return self._path.exists()

    def is_sending(self, node: StableNode) -> bool:
        """Whether the peer has been sent some chunks of the snapshot, but not the last."""
        return node in self.outgoing_transfers

    @property
    def is_transferring(self) -> bool:
        """Whether a snapshot is being sent or received."""
        return self._incoming is not None or bool(self.outgoing_transfers)

    @property
    def has_uncollected_result(self) -> bool:
        """Whether a write has finished or failed, and PySyncObj has not yet collected the result."""
        return self._writing is not None and self._writing.is_done

    def checkSerializing(self) -> tuple[int, int | None]:
        """The status of the snapshot in progress, and its last index. Completion is reported once."""
        writing = self._writing
        if writing is None:
            # PySyncObj would retry a failed snapshot in every tick.
            is_backing_off = clock.monotonic() < self._retry_at
            return (SERIALIZER_STATE.SERIALIZING if is_backing_off else SERIALIZER_STATE.NOT_SERIALIZING), None
        if not writing.is_done:
            return SERIALIZER_STATE.SERIALIZING, writing.last_index
        self._writing = None
        if writing.error is not None:
            logger.error("could not write a snapshot: %s", writing.error)
            self._retry_at = clock.monotonic() + RETRY_SECONDS
            return SERIALIZER_STATE.FAILED, writing.last_index
        # Chunks of the old snapshot do not match the new start of the log.
        self.outgoing_transfers.clear()
        return SERIALIZER_STATE.SUCCESS, writing.last_index

    def serialize(self, data: tuple[Any, LogEntry, LogEntry, Iterable[StableNode]], id_: int) -> None:
        """Begin to write a snapshot that covers the log up to entry `id_`."""
        if self._writing is not None or self._journal.durable_seq < self._durable_after:
            return
        # A later snapshot must not be replaced by an earlier one.
        self._incoming = None
        self._writing = _SnapshotWrite(id_)
        self._run(partial(self._write, self._writing, self._make(*data[1:])))

    def deserialize(self) -> tuple[Any, ...]:
        """The latest received snapshot; at the start, the one on the disk."""
        self.is_installed = False
        data, self._received = self._received, None
        snapshot = snapshots.read_snapshot(self._path) if data is None else snapshots.decode_snapshot(data, self._path)
        loaded = self._load(snapshot, data is None)
        if data is not None:
            self._journal.enqueue(partial(write_atomically, self._path, data))
            self._durable_after = self._journal.write_seq
        self.is_installed = True
        return (None, *loaded)

    def setTransmissionData(self, data: tuple[bytes, bool, bool] | None) -> bool:
        """Store a chunk of the leader's snapshot. Returns whether it was the last one."""
        if not data or self._writing is not None:
            self._incoming = None if data else self._incoming
            return False
        chunk, is_first, is_last = data
        if is_first:
            self._incoming = bytearray()
        if self._incoming is None:
            return False
        self._incoming += chunk
        if is_last:
            self._received, self._incoming = bytes(self._incoming), None
        return is_last

    def _write(self, writing: _SnapshotWrite, snapshot: Snapshot) -> None:
        try:
            snapshots.write_snapshot(self._path, snapshot)
        except Exception as error:  # noqa: BLE001 - `checkSerializing` reports it
            writing.error = error
        writing.is_done = True
