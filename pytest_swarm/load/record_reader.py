"""Reads the load generator's records while their file grows."""

from __future__ import annotations

import json
import threading
from collections import Counter
from pathlib import Path

from swarm_loadgen.record import ClientRecord, Instant


class RecordReader:
    """Parses each line only once. Thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._bytes_read = 0
        self._records: list[ClientRecord] = []
        self._counts: Counter[str] = Counter()
        self._latest = Instant(0.0)
        self._lock = threading.Lock()

    def records(self) -> list[ClientRecord]:
        with self._lock:
            self._read_new_lines()
            return self._records.copy()

    def counts(self) -> Counter[str]:
        """Return the number of requests in each class."""
        with self._lock:
            self._read_new_lines()
            return self._counts.copy()

    def latest(self) -> Instant:
        """Return when the last request ended; 0 without any."""
        with self._lock:
            self._read_new_lines()
            return self._latest

    def _read_new_lines(self) -> None:
        if not self._path.exists():
            return
        with self._path.open("rb") as file:
            file.seek(self._bytes_read)
            # The last line may be incomplete.
            complete, newline, _ = file.read().rpartition(b"\n")
        new = [ClientRecord.from_json(json.loads(line)) for line in complete.splitlines()]
        self._bytes_read += len(complete) + len(newline)
        self._records += new
        self._latest = max([self._latest, *(record.end for record in new)])
        self._counts.update(record.request_class for record in new)
