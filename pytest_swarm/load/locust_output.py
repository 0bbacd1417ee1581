"""Extracts errors from Locust's output, each as `file:line: error`. `folder` holds the user's Locust file. Pure."""

from __future__ import annotations

import re

from swarm_loadgen.placeholders import redact_urls

_TRACEBACK = "Traceback (most recent call last):"
_FRAME = re.compile(r'\s+File "([^"]+)", line (\d+)')
_INSTALLED = re.compile(r"\b(site|dist)-packages/|\blib/python3")
"""The user's folder may contain the Python environment."""
_CHAINED = (
    "During handling of the above exception, another exception occurred:",
    "The above exception was the direct cause of the following exception:",
)
_MAX_LENGTH = 300


def user_errors(output: str, folder: str) -> list[str]:
    """Return the distinct errors that passed through the user's files, each with its last line in those files.

    Locust's internal errors are omitted: its statistics writer fails if the run ends at the wrong moment.
    """
    return [text for text, is_users in _errors(output, folder) if is_users]


def exit_reason(output: str, folder: str) -> str:
    """Return the error of the last traceback, or else the last line."""
    if errors := _errors(output, folder):
        return errors[-1][0]
    # After an unknown option, as in locust.conf, Locust suggests a similar one.
    lines = [line for line in output.splitlines() if line.strip() and not line.startswith("Did you mean ")]
    return redact_urls(lines[-1].strip())[:_MAX_LENGTH] if lines else "no output"


def _errors(output: str, folder: str) -> list[tuple[str, bool]]:
    """Return each distinct error, and whether its traceback has a frame in the user's files."""
    folder = folder.rstrip("/") + "/"
    errors: list[tuple[str, bool]] = []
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
            errors.append((f"{user_frame or last_frame}: {redact_urls(line)[:_MAX_LENGTH]}", bool(user_frame)))
    return list(dict.fromkeys(errors))
