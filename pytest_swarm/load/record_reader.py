"""Reads the load generator's records while their file grows."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import json
import threading
from collections import Counter
from pathlib import Path
from typing import Any

import msgspec

from pytest_swarm.load.compact_record import compact
from swarm_loadgen.record import ClientRecord, Instant, Shape

_FOLLOW_SECONDS = 1.0
_NO_SHAPE = msgspec.Raw(b"null")
_Line = msgspec.defstruct(
    "_Line",
    [
        (field.name, Any) if field.default is dataclasses.MISSING else (field.name, Any, field.default)
        for field in dataclasses.fields(ClientRecord)
        if field.name != "shape"
    ]
    + [("shape", msgspec.Raw, _NO_SHAPE)],
)
"""The fields of a record. The shape stays text, so that each distinct one is parsed only once."""
_decode_line = msgspec.json.Decoder(_Line).decode


class RecordReader:
    """Parses each line only once, and keeps its record in compact form. Thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._counts_from_sending = False
        self._lock = threading.Lock()
        self._rewind()

    def count_from_sending(self) -> None:
        """From now on, return every record as `as_sent` would, which spares a long run a copy of each."""
        with self._lock:
            self._counts_from_sending = True
            self._rewind()

    def records(self, start: int = 0) -> list[ClientRecord]:
        """Return the records in the order in which they were written, without the first `start`."""
        with self._lock:
            self._read_new_lines()
            return self._records[start:]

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

    def follow(self, stopped: threading.Event) -> None:
        """Read new lines until `stopped`, so that few are left at the end. The other methods report any error."""
        with contextlib.suppress(OSError, ValueError):
            while not stopped.wait(_FOLLOW_SECONDS):
                self.latest()

    def _rewind(self) -> None:
        self._bytes_read = 0
        self._records: list[ClientRecord] = []
        self._counts: Counter[str] = Counter()
        self._latest = Instant(0.0)

    def _read_new_lines(self) -> None:
        if not self._path.exists():
            return
        known = len(self._records)
        try:
            with self._path.open("rb") as file:
                file.seek(self._bytes_read)
                for line in file:
                    if not line.endswith(b"\n"):
                        break  # It is still being written.
                    self._records.append(_parse(line, self._counts_from_sending))
                    self._bytes_read += len(line)
        finally:
            if new := self._records[known:]:
                last = max(record.finished for record in new)
                self._latest = max(self._latest, *(record.end for record in new if record.finished == last))
                self._counts.update(record.request_class for record in new)


def _parse(line: bytes, counts_from_sending: bool) -> ClientRecord:
    """Raises ValueError if the line is not JSON."""
    try:
        fields: Any = _decode_line(line)
        fields.shape = _parse_shape(bytes(fields.shape))
    except msgspec.DecodeError:
        # Python also writes what strict JSON forbids: NaN, and half of a surrogate pair.
        fields = ClientRecord.from_json(json.loads(line))
    if counts_from_sending:
        ClientRecord.count_from_sending(fields)
    return fields if isinstance(fields, ClientRecord) else compact(fields)


@functools.lru_cache(maxsize=1024)
def _parse_shape(text: bytes) -> Shape | None:
    fields = json.loads(text)
    return None if fields is None else Shape.from_json(fields)
