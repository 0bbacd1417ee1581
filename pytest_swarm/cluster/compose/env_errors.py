"""Words the errors about `.env` and `env_file`. Unlike Docker Compose's own, they name a line without quoting it."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable
from pathlib import Path

from pytest_swarm.cluster.compose.translation import BadStack

_FAILURE = re.compile(r"failed to (?:read|parse env_file|load env file) (.+?): (?:line (\d+): )?(.*)")
_KINDS = {
    "unterminated quoted value": "a quote is not closed",
    "invalid template": "a $ does not start a valid variable: put the value in single quotes",
    "required variable": "a required variable is not set",
    "unexpected character": "unexpected character in a variable name: quote a value that has several lines",
    "permission denied": "permission denied",
    "is a directory": "it is a directory",
    "no such file": "there is no such file",
}
"""Replacements for Compose's phrases. The rest of its message is dropped, because it may contain secrets."""
_MIN_VALUE_LENGTH = 3
_BARE_CR = re.compile(rb"\r[^\r\n\0]")
"""A CR that more text follows. In UTF-16, a null byte follows that of a CRLF."""
_CR_ERROR = "{file} has bare CR line ends, so Docker reads its lines as one: save it with LF or CRLF line ends"


def reject_bare_cr(files: Iterable[Path], folder: Path) -> None:
    """Raise BadStack for an env file whose variables Compose would silently lose. `folder` is the project's."""
    for file in files:
        if _has_bare_cr(file):
            raise BadStack(_CR_ERROR.format(file=file.relative_to(folder) if file.is_relative_to(folder) else file))


def require_utf8(files: Iterable[Path]) -> None:
    """Raise BadStack for an `env_file` whose values Compose would garble, and that `docker stack deploy` refuses."""
    for file in files:
        try:
            _content_of(file).decode()
        except UnicodeDecodeError as error:
            line = error.object.count(b"\n", 0, error.start) + 1
            raise BadStack(f"{file}, line {line}: a character is not UTF-8: save the file as UTF-8") from None


def _has_bare_cr(file: Path) -> bool:
    return _BARE_CR.search(_content_of(file)) is not None


def _content_of(file: Path) -> bytes:
    try:
        # A secret manager may provide the file as a pipe, which only Compose may read.
        return file.read_bytes() if file.is_file() else b""
    except OSError:  # Compose reports that
        return b""


def env_file_error(problem: str) -> str:
    """Return the message for an error about an env file; an empty string for any other error."""
    if missing := re.search(r"env file (.+?) not found", problem):
        return missing_env_file(Path(missing[1]))
    if (found := _FAILURE.search(problem)) is None:
        return ""
    file, line, detail = found.groups()
    if r"\xff\xfe" in detail:
        return f"{file} is UTF-16: save the file as UTF-8"
    if _has_bare_cr(Path(file)):
        return _CR_ERROR.format(file=file)
    kind = next((ours for theirs, ours in _KINDS.items() if theirs in detail.lower()), "expected NAME=VALUE")
    # For an open quote, Compose names the end of the file; for an invalid variable, no line at all.
    line = _line_quoted_in(detail, Path(file)) or line
    return f"{file}, line {line}: {kind}" if line else f"{file}: {kind}"


def missing_env_file(file: Path) -> str:
    """Such a file is rarely committed, so a fresh clone lacks it."""
    names = [
        pattern.replace("WORD", word)
        for pattern in (f"{glob.escape(file.name)}[._-]WORD", "*env*WORD*", "WORD.env")
        for word in ("example", "sample", "dist", "template")
    ]
    example = next(
        filter(None, (" or ".join(sorted(match.name for match in file.parent.glob(pattern))) for pattern in names)), ""
    )
    shown = os.path.relpath(file) if file.is_relative_to(Path.cwd()) else file
    return f"the env file {shown} is missing: create it{f' from {example}' if example else ''}, also in CI"


def _line_quoted_in(detail: str, file: Path) -> int:
    """Return the number of the line whose value ends the message, or 0."""
    try:
        lines = file.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return 0
    values = [" ".join(line.split("=", 1)[-1].split()).strip("\"'") for line in lines]
    end = detail.rstrip("\"'")
    quoted = [value for value in values if len(value) >= _MIN_VALUE_LENGTH and end.endswith((f'"{value}', f"'{value}"))]
    return values.index(max(quoted, key=len)) + 1 if quoted else 0
