"""Saves the recording of a run with losses or sweeps in its results folder, and reads it again."""

from __future__ import annotations

import gzip
import json
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from pytest_swarm.analysis.audits.release.experiments import NO_INVESTIGATION, Investigation
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.causes.recording import FORMAT, BadRecording, RunRecording, from_json, to_json
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.runtime.one_line import one_line

RECORDING_FILE = "recording.json.gz"
_ROWS = "observations"
_INVESTIGATION = "investigation"
_MAX_MEGABYTES = 100
_GZIP_MAGIC = b"\x1f\x8b"


class RecordingFinding(FindingKind):
    """The findings about the recording."""

    RECORDING_NOT_SAVED = Severity.NOTE, "the input of the diagnosis was not saved: {reason}"


class SavedRun(NamedTuple):
    losses: RunRecording | None
    rows: list[Row]
    investigation: Investigation


def save_recording(
    recording: RunRecording | None,
    file: Path,
    rows: Sequence[Row] = (),
    investigation: Investigation = NO_INVESTIGATION,
) -> list[RunFinding]:
    """Save the input of the diagnosis, and return any failure. Infinity is written as Python's `json` does."""
    document = to_json(recording) if recording else {"format": FORMAT}
    document[_ROWS] = msgspec.to_builtins(rows)
    document[_INVESTIGATION] = msgspec.to_builtins(investigation)
    try:
        file.write_bytes(gzip.compress(json.dumps(document).encode(), compresslevel=6, mtime=0))
    except OSError as error:
        return [RecordingFinding.RECORDING_NOT_SAVED(reason=one_line(error))]
    return []


def read_recording(file: Path) -> SavedRun:
    """Raises BadRecording and OSError."""
    limit = _MAX_MEGABYTES * 1_000_000
    with file.open("rb") as raw:
        # A browser may have unpacked the file.
        source = gzip.GzipFile(fileobj=raw) if raw.peek().startswith(_GZIP_MAGIC) else raw
        try:
            content = source.read(limit + 1)
        except (EOFError, gzip.BadGzipFile, zlib.error):
            raise BadRecording("it is incomplete or damaged") from None
    if len(content) > limit:
        raise BadRecording(f"it has more than {_MAX_MEGABYTES} MB")
    try:
        values = json.loads(content)
    except (ValueError, RecursionError):
        raise BadRecording("it is not JSON") from None
    has_only_rows = isinstance(values, dict) and values.get(_ROWS) and "requests" not in values
    recording = None if has_only_rows and values.get("format") == FORMAT else from_json(values)
    try:
        rows = msgspec.convert(values.get(_ROWS, []), list[Row])
        return SavedRun(recording, rows, msgspec.convert(values.get(_INVESTIGATION, {}), Investigation))
    except msgspec.ValidationError as error:
        raise BadRecording(str(error)) from None
