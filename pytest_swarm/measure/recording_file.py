"""Saves the recording of a run with losses in its results folder, and reads it again."""

from __future__ import annotations

import gzip
import json
import zlib
from pathlib import Path

from pytest_swarm.analysis.causes.recording import BadRecording, Recording, from_json, to_json
from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.runtime.one_line import one_line

RECORDING_FILE = "recording.json.gz"
_MAX_MEGABYTES = 100
_GZIP_MAGIC = b"\x1f\x8b"


class RecordingFinding(FindingKind):
    """The findings about the recording."""

    RECORDING_NOT_SAVED = Severity.NOTE, "the input of the diagnosis was not saved: {reason}"


def save_recording(recording: Recording, file: Path) -> list[RunFinding]:
    """Returns any failure. Infinity is written as Python's `json` does."""
    try:
        file.write_bytes(gzip.compress(json.dumps(to_json(recording)).encode(), compresslevel=6, mtime=0))
    except OSError as error:
        return [RecordingFinding.RECORDING_NOT_SAVED(reason=one_line(error))]
    return []


def read_recording(file: Path) -> Recording:
    """A browser may have unpacked the file. Raises BadRecording and OSError."""
    limit = _MAX_MEGABYTES * 1_000_000
    with file.open("rb") as raw:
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
    return from_json(values)
