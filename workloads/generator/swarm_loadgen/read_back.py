"""Reads each write back: at growing intervals until it is found or its deadline has passed, and again at the end."""

from __future__ import annotations

import dataclasses
import heapq
import itertools
import json
import os
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import gevent
from gevent.pool import Group, Pool

from swarm_loadgen import markers
from swarm_loadgen import write_record as files
from swarm_loadgen.config import ReadBack, Route
from swarm_loadgen.http_client import SingleShotClient
from swarm_loadgen.read_rules import FIELD, MISSING_STATUSES, Evidence, control_path, read_path
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.record_files import write_atomically
from swarm_loadgen.write_reader import Reading, WriteReader, read_headers, text_of
from swarm_loadgen.write_record import Trial, WriteRecord

_READERS = 4
_POLL_SECONDS = 0.02
_FIRST_PAUSE_SECONDS = 0.5
_TRIAL_PAUSE_SECONDS = 0.2
_MAX_CHANGE_SECONDS = 3600.0
_REJECTIONS = frozenset(range(300, 500)) - {*MISSING_STATUSES, 408, 429}
"""Waiting does not help a read with such a status."""


@dataclasses.dataclass
class _Write:
    record: WriteRecord
    path: str | None
    headers: Mapping[str, str]
    ended: float
    """On the monotonic clock."""


class ReadBackRun:
    """Follows the writes of one load."""

    def __init__(self, settings: ReadBack, reader: WriteReader, prefix: str, results: Path) -> None:
        self._settings = settings
        self._reader = reader
        self._prefix = prefix
        self._results = results
        self._evidence = Evidence(settings.contains)
        self._has_server_ids = bool(FIELD.search(settings.path))
        self._writes: list[_Write] = []
        self._due: list[tuple[float, int]] = []
        """A heap of the next reads: when, and the index of the write."""
        self._example: _Write | None = None
        """The first acknowledged write that can be read."""
        self._parent = os.getppid()
        self._greenlets = Group()
        self._trial: gevent.Greenlet[[], None] | None = None

    def add(self, number: int, route: Route, record: ClientRecord, client: SingleShotClient) -> None:
        """Follow a write that `client` has just sent."""
        marker = markers.marker(self._prefix, number)
        is_acknowledged = record.request_class == ANSWERED
        is_in_doubt = record.stage in ("send", "head", "body") and not is_acknowledged
        self._reader.refusal = None if is_acknowledged else record.status
        response = client.response if is_acknowledged and self._has_server_ids else None
        location, body = (response.headers.get("Location", ""), text_of(response)) if response else ("", "")
        path = read_path(self._settings.path, marker, route.path, location, body)
        written = WriteRecord(record.request_id, marker, record.scheduled, is_acknowledged, is_in_doubt)
        write = _Write(written, path, read_headers(client, route.request, path or "/"), time.monotonic())
        self._writes.append(write)
        if is_acknowledged and path is None:
            written.failure = "no id in the response to the write"
        elif is_acknowledged:
            self._example = self._example or write
            heapq.heappush(self._due, (write.ended, len(self._writes) - 1))
        if is_acknowledged and self._trial is None:
            self._trial = gevent.spawn(self._run_trial)

    def finish(self) -> None:
        """Wait for the end of the change, read all writes again, and write the results."""
        deadline = time.monotonic() + _MAX_CHANGE_SECONDS
        while not Path(self._settings.end_file).exists():
            if time.monotonic() > deadline or os.getppid() != self._parent:
                return
            gevent.sleep(_POLL_SECONDS)
        if self._trial is not None:
            self._trial.join()
        self._due.clear()
        self._greenlets.kill()
        if self._example is not None:
            self._read_at_end(self._example)
        self._save(files.WRITES_FILE, [write.record for write in self._writes])

    def _run_trial(self) -> None:
        """Report whether reads can tell a stored write from a missing one, and start the readers."""
        trial = self._try_reading(self._example) if self._example else Trial(files.NO_ADDRESS)
        self._save(files.TRIAL_FILE, [trial])
        for _ in range(0 if trial.problem else _READERS):
            self._greenlets.spawn(self._read_when_due)

    def _try_reading(self, write: _Write) -> Trial:
        deadline = time.monotonic() + self._settings.timeout
        while True:
            control, is_always_stored = self._control(write)
            if not (self._has_server_ids or self._settings.contains):
                self._evidence.needs_marker = control.status not in MISSING_STATUSES
            reading, copies = self._read(write)
            if is_always_stored:
                return Trial(files.ALWAYS_STORED, control.detail)
            # A server may reject a made-up id as malformed.
            is_control_usable = control.is_conclusive or self._has_server_ids
            if copies and is_control_usable:
                return Trial()
            if time.monotonic() > deadline or (control if copies else reading).status in _REJECTIONS:
                if copies:
                    return Trial(files.CONTROL_FAILS, control.detail)
                return Trial(files.NEVER_STORED if reading.is_conclusive else files.READ_FAILS, reading.detail)
            gevent.sleep(_TRIAL_PAUSE_SECONDS)

    def _control(self, like: _Write) -> tuple[Reading, bool]:
        """Read a write that was never made. Return the response, and whether it counts as stored."""
        marker = markers.marker(self._prefix, 0)
        unused_id = markers.marker(self._prefix, -1)
        reading = self._reader.read(control_path(self._settings.path, like.path or "", marker, unused_id), like.headers)
        return reading, reading.is_conclusive and self._evidence.copies(reading.status, reading.text, marker) > 0

    def _read(self, write: _Write) -> tuple[Reading, int | None]:
        """Return the response, and how often the write is stored; None if the read failed."""
        assert write.path is not None
        record = write.record
        age = time.monotonic() - write.ended
        reading = self._reader.read(write.path, write.headers)
        if not reading.is_conclusive:
            return reading, None
        copies = self._evidence.copies(reading.status, reading.text, record.marker)
        record.was_seen |= copies > 0
        if not record.was_seen:
            record.missing_for = age
        return reading, copies

    def _read_when_due(self) -> None:
        while True:
            if not self._due or self._due[0][0] > time.monotonic():
                gevent.sleep(_POLL_SECONDS)
                continue
            _, index = heapq.heappop(self._due)
            write = self._writes[index]
            started = time.monotonic()
            deadline = write.ended + self._settings.timeout
            if not self._read(write)[1] and started < deadline:
                pause = max(_FIRST_PAUSE_SECONDS, started - write.ended)
                heapq.heappush(self._due, (min(started + pause, deadline), index))

    def _read_at_end(self, example: _Write) -> None:
        timeout = self._settings.timeout
        limit = time.monotonic() + files.final_read_seconds(timeout, len(self._writes))
        readable = [write for write in self._writes if write.path is not None]
        self._wait_for([write for write in readable if write.record.is_acknowledged], limit)
        self._read_all([write for write in readable if not write.record.is_acknowledged], limit + timeout)
        if self._control(example)[1]:
            for write in readable:
                write.record.copies = None
                write.record.failure = "even a write that was never made appears stored"

    def _wait_for(self, missing: Sequence[_Write], limit: float) -> None:
        """Read until all are found, or none has appeared for the timeout: a backlog of jobs is not a loss."""
        timeout = self._settings.timeout
        quiet_until = time.monotonic() + timeout
        for attempt in itertools.count():
            started = time.monotonic()
            unseen = [write for write in missing if not write.record.was_seen]
            # Absence counts only if the last read confirms it.
            self._read_all(missing, limit)
            missing = [write for write in missing if not write.record.copies]
            if any(write.record.was_seen for write in unseen):
                quiet_until = time.monotonic() + timeout
            if not missing or started >= quiet_until:
                return
            if time.monotonic() > limit:
                for write in missing:
                    write.record.copies = None
                    write.record.failure = write.record.failure or "writes were still appearing at the time limit"
                return
            pause = min(_FIRST_PAUSE_SECONDS * (attempt + 1), quiet_until - time.monotonic())
            gevent.sleep(max(pause, 0.0))

    def _read_all(self, writes: Sequence[_Write], limit: float) -> None:
        """Read each write once. Give up at the limit, or if no read has succeeded for the timeout."""
        succeeded = time.monotonic()
        failure = ""

        def read(write: _Write) -> None:
            nonlocal succeeded, failure
            record = write.record
            if time.monotonic() > limit or (failure and time.monotonic() > succeeded + self._settings.timeout):
                record.copies = None
                record.failure = failure or "the time limit was reached"
                return
            reading, record.copies = self._read(write)
            failure = record.failure = "" if reading.is_conclusive else reading.detail
            succeeded = succeeded if failure else time.monotonic()

        Pool(_READERS).map(read, writes)

    def _save(self, name: str, records: Sequence[Trial | WriteRecord]) -> None:
        write_atomically(self._results / name, "".join(f"{json.dumps(vars(record))}\n" for record in records))
