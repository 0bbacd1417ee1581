"""Turns chunks of task logs into the stream that Docker clients read: complete lines in frames. No I/O.

The clients' parsers depend on every frame holding exactly one line (docker/cli `cli/command/service/logs.go`).
"""

import struct
from collections.abc import Iterator
from urllib.parse import quote_plus

from msgspec import Struct

from orchestrator.model.docker import LABEL_NODE_ID, LABEL_SERVICE_ID, LABEL_TASK_ID
from orchestrator.model.service import LogDriver
from orchestrator.model.session import LogFrame

MAX_LINE_BYTES = 64 * 1024
"""Longer lines are split, which bounds the memory per log."""
_INCOMPLETE = "warning: incomplete log stream. some logs could not be retrieved for the following reasons"
_DETAIL_OPTIONS = ("env", "env-regex", "labels", "labels-regex", "tag")
_SYSTEM_ERROR = 3
"""The stream number for errors of the engine itself: the CLI prints them and exits with 1."""
_HEADER = struct.Struct(">BxxxI")


class LogFormat(Struct, frozen=True):
    """The log format that the client requested."""

    multiplexed: bool
    """Whether each line is framed with its stream number; otherwise the output is raw, as for a TTY."""
    details: bool
    timestamps: bool
    """Whether lines begin with a timestamp."""


def has_own_details(driver: LogDriver | None) -> bool:
    """Whether the log driver adds labels or variables of the container to each line."""
    return driver is not None and any(name in _DETAIL_OPTIONS for name, _ in driver.options)


def context_details(node_id: str, service_id: str, task_id: str) -> str:
    """The origin of a line, in the format that clients parse."""
    pairs = {
        LABEL_NODE_ID: node_id,
        LABEL_SERVICE_ID: service_id,
        LABEL_TASK_ID: task_id,
    }
    return ",".join(f"{quote_plus(key)}={quote_plus(value)}" for key, value in pairs.items())


class LogStream:
    """Converts log frames into the bytes to send to the client."""

    def __init__(self, log_format: LogFormat) -> None:
        self._details: dict[int, bytes] = {}
        self._annotated: set[int] = set()
        self._format = log_format
        self._partial: dict[tuple[int, int], bytearray] = {}
        self._errors: dict[str, None] = {}

    def open(self, request_id: int, details: str, *, annotated: bool = False) -> None:
        """Register a log. `annotated` means that its lines have their own details, after any timestamp."""
        self._details[request_id] = details.encode()
        if annotated:
            self._annotated.add(request_id)

    def feed(self, frame: LogFrame) -> bytes:
        """Return all lines that the frame completes and, at the end of a log, its unterminated last line."""
        if frame.request_id not in self._details:
            return b""
        output = b""
        if frame.data:
            partial = self._partial.setdefault((frame.request_id, frame.stream), bytearray())
            partial += frame.data.encode("latin-1", errors="replace")
            output = b"".join(self._line(frame.request_id, frame.stream, line) for line in _take_lines(partial))
        if frame.end:
            output += self._flush(frame.request_id)
        if frame.error:
            self._errors[" ".join(frame.error.split())] = None
        return output

    def close(self) -> bytes:
        """Return the trailer that reports missing logs, with swarmkit's message; empty if no log is missing."""
        if not self._errors:
            return b""
        reasons = ", ".join(self._errors)
        text = f"Error grabbing logs: rpc error: code = Unknown desc = {_INCOMPLETE}: {reasons}\n".encode()
        return _HEADER.pack(_SYSTEM_ERROR, len(text)) + text if self._format.multiplexed else text

    def _flush(self, request_id: int) -> bytes:
        output = b""
        for stream in (1, 2):
            rest = self._partial.pop((request_id, stream), None)
            if rest:
                output += self._line(request_id, stream, bytes(rest))
        return output

    def _line(self, request_id: int, stream: int, line: bytes) -> bytes:
        if self._format.details:
            stamp, space, text = line.partition(b" ") if self._format.timestamps else (b"", b"", line)
            details = self._details[request_id]
            if request_id in self._annotated:
                own, _, text = text.partition(b" ")
                details += b"," + own if own else b""
            line = stamp + space + details + b" " + text
        return _HEADER.pack(stream, len(line)) + line if self._format.multiplexed else line


def _take_lines(partial: bytearray) -> Iterator[bytes]:
    while True:
        end = partial.find(b"\n", 0, MAX_LINE_BYTES) + 1
        if not end:
            if len(partial) < MAX_LINE_BYTES:
                return
            end = MAX_LINE_BYTES
        yield bytes(partial[:end])
        del partial[:end]
