"""Extracts errors from Locust's output, each as `file:line: error`. `folder` holds the user's Locust file. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable

from swarm_loadgen.masking import Mask
from swarm_loadgen.user_file.reports import TaskError

_TRACEBACK = "Traceback (most recent call last):"
_FRAME = re.compile(r'\s+File "([^"]+)", line (\d+)')
_INSTALLED = re.compile(r"\b(site|dist)-packages/|\blib/python3")
"""The user's folder may contain the Python environment."""
_CHAINED = (
    "During handling of the above exception, another exception occurred:",
    "The above exception was the direct cause of the following exception:",
)
_MAX_LENGTH = 300
_MAX_MASKED_LENGTH = 4000
_NO_VALUES = Mask()


def user_errors(output: str, folder: str, mask: Mask = _NO_VALUES, recorded: Iterable[TaskError] = ()) -> list[str]:
    """Return the distinct errors that passed through the user's files, each with its last line in those files.

    Locust's internal errors are omitted: its statistics writer fails if the run ends at the wrong moment. A
    `recorded` message replaces the printed one, because only the generator knows the values that a request has sent.
    """
    messages = {(error.location, error.kind): error.message for error in recorded}
    shown = []
    for location, line, is_users in _errors(output, folder):
        if is_users:
            kind = line.partition(": ")[0]
            message = messages.get((location, kind.rpartition(".")[2]))
            shown.append((location, f"{kind}: {message}" if message else line))
    return list(dict.fromkeys(f"{location}: {_redacted(line, mask)}" for location, line in dict.fromkeys(shown)))


def exit_reason(output: str, folder: str, mask: Mask = _NO_VALUES) -> str:
    """Return the error of the last traceback, or else the last line."""
    if errors := _errors(output, folder):
        location, line, _ = errors[-1]
        return f"{location}: {_redacted(line, mask)}"
    # After an unknown option, as in locust.conf, Locust suggests a similar one.
    lines = [line for line in output.splitlines() if line.strip() and not line.startswith("Did you mean ")]
    return _redacted(lines[-1].strip(), mask) if lines else "no output"


def _redacted(line: str, mask: Mask) -> str:
    return mask.redact(line[:_MAX_MASKED_LENGTH])[:_MAX_LENGTH]


def _errors(output: str, folder: str) -> list[tuple[str, str, bool]]:
    """Return the location and the line of each distinct error, and whether it passed through the user's files."""
    folder = folder.rstrip("/") + "/"
    errors: list[tuple[str, str, bool]] = []
    user_frame = last_frame = ""
    in_traceback = False
    for line in output.splitlines():
        if line.strip() == _TRACEBACK:
            user_frame = last_frame = ""
            in_traceback = True
        elif line in _CHAINED:
            # The previous error only caused the next one. It is missing if the output was truncated.
            del errors[-1:]
        elif in_traceback and (frame := _FRAME.match(line)):
            last_frame = f"{frame[1].rpartition('/')[2]}:{frame[2]}"
            if frame[1].startswith(folder) and not _INSTALLED.search(frame[1].removeprefix(folder)):
                user_frame = f"{frame[1].removeprefix(folder)}:{frame[2]}"
        elif in_traceback and line and not line[0].isspace():
            in_traceback = False
            errors.append((user_frame or last_frame, line, bool(user_frame)))
    return list(dict.fromkeys(errors))
