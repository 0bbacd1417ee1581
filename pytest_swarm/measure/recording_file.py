"""Saves the recording of a run in its results folder, and reads it again.

It has the input of the detectors, which is saved when the load has ended, and the rest of the run's result.
"""

from __future__ import annotations

import dataclasses
import gzip
import json
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from pytest_swarm.analysis.audits.release.experiments import Investigation
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.causes.recording import FORMAT, BadRecording, RunRecording, from_json, to_json
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.measure.recorded_result import RecordedResult, recorded
from pytest_swarm.measure.result import Result
from pytest_swarm.runtime.one_line import one_line

RECORDING_FILE = "recording.json.gz"
_ROWS = "observations"
_INVESTIGATION = "investigation"
_RESULT = "result"
_MAX_MEGABYTES = 100


class RecordingFinding(FindingKind):
    """The findings about the recording."""

    RECORDING_NOT_SAVED = Severity.NOTE, "the input of the diagnosis was not saved: {reason}"


class SavedRun(NamedTuple):
    losses: RunRecording | None
    rows: list[Row]
    investigation: Investigation
    result: RecordedResult | None
    """None in the recordings of version 0.1."""


def save_input(recording: RunRecording | None, file: Path, rows: Sequence[Row] = ()) -> list[RunFinding]:
    """Save the input of the detectors, and return any failure."""
    document = to_json(recording) if recording else {"format": FORMAT}
    return _write(document | {_ROWS: msgspec.to_builtins(rows)}, file)


def save_result(result: Result) -> list[RunFinding]:
    """Complete the recording of a load on a service, or of `skew`. A run without losses, rows and harm needs none."""
    file = result.results / RECORDING_FILE
    is_of_skew = bool(result.audits.skew or result.audits.statements)
    has_input = file.exists() or (result.broken and not result.ledger.lost)
    if not (is_of_skew or (result.service and has_input)):
        return []
    try:
        document = _read(file) if file.exists() else {}
    except (BadRecording, OSError) as error:
        return [RecordingFinding.RECORDING_NOT_SAVED(reason=one_line(error))]
    if not (result.ledger.lost and result.service):
        entries = result.ledger.entries if result.broken or result.ledger.lost else ()
        document |= to_json(RunRecording(dataclasses.replace(result.ledger, entries=entries), ()))
    return _write(document | {_RESULT: msgspec.to_builtins(recorded(result))}, file)


def _write(document: dict[str, Any], file: Path) -> list[RunFinding]:
    """Infinity is written as Python's `json` does."""
    try:
        file.write_bytes(gzip.compress(json.dumps(document).encode(), compresslevel=6, mtime=0))
    except OSError as error:
        return [RecordingFinding.RECORDING_NOT_SAVED(reason=one_line(error))]
    return []


def read_recording(file: Path) -> SavedRun:
    """Raises BadRecording and OSError."""
    values = _read(file)
    has_only_rows = isinstance(values, dict) and values.get(_ROWS) and "requests" not in values
    recording = None if has_only_rows and values.get("format") == FORMAT else from_json(values)
    try:
        rows = msgspec.convert(values.get(_ROWS, []), list[Row])
        result = msgspec.convert(values[_RESULT], RecordedResult) if _RESULT in values else None
        investigation = msgspec.convert(values.get(_INVESTIGATION, {}), Investigation)
    except msgspec.ValidationError as error:
        raise BadRecording(str(error)) from None
    if recording and recording.ledger.losses and not recording.services and not (result and result.audits.replay):
        raise BadRecording("it has lost requests, but no services")
    sweeps = result.audits.sweeps if result else None
    return SavedRun(recording, rows, sweeps.investigation if sweeps else investigation, result)


def _read(file: Path) -> Any:
    limit = _MAX_MEGABYTES * 1_000_000
    try:
        with gzip.open(file) as source:
            content = source.read(limit + 1)
    except gzip.BadGzipFile:
        raise BadRecording("it is not a valid gzip file: if a browser has unpacked it, run gzip on it") from None
    except (EOFError, zlib.error):
        raise BadRecording("it is incomplete or damaged") from None
    if len(content) > limit:
        raise BadRecording(f"it has more than {_MAX_MEGABYTES} MB")
    try:
        return json.loads(content)
    except (ValueError, RecursionError):
        raise BadRecording("it is not JSON") from None
