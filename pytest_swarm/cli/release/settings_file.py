"""Finds and reads the settings of a repository."""

from __future__ import annotations

import os
import re
import tomllib
from pathlib import Path
from typing import Any

from pytest_swarm.runtime.host.entry_point import UsageError

_TOOL = "swarm-rollout"
_OWN = Path(f"{_TOOL}.toml")
_SHARED = Path("pyproject.toml")
_MENTION = re.compile(r"""^[ \t\[]*(tool\s*\.\s*)?["']?swarm[-_]rollout["']?\s*[\].=]""", re.MULTILINE)


def read_settings() -> tuple[Path, dict[str, Any]]:
    """Return the file in the current folder and its settings, which may be empty. Raises UsageError."""
    shared = _of_pyproject() if _SHARED.is_file() else {}
    if not os.path.lexists(_OWN):
        return _SHARED, shared
    if shared:
        raise UsageError(f"both {_OWN} and [tool.{_TOOL}] in {_SHARED} exist: move the settings into one of them")
    own = _parse(_OWN, _read(_OWN))
    if own.keys() & {"tool", _TOOL, "skew"}:
        raise UsageError(f"{_OWN} has its keys at the top level: remove the table header, such as [tool.{_TOOL}]")
    return _OWN, own


def _of_pyproject() -> dict[str, Any]:
    text = _read(_SHARED)
    if not _MENTION.search(text):  # the errors of other tools' settings must not stop the command
        return {}
    tools = _parse(_SHARED, text).get("tool", {})
    if not isinstance(tools, dict) or "swarm_rollout" in tools or not isinstance(tools.get(_TOOL, {}), dict):
        raise UsageError(f"{_SHARED}: put the settings below the header [tool.{_TOOL}]")
    return dict(tools.get(_TOOL, {}))


def _read(file: Path) -> str:
    try:
        return file.read_text("utf-8-sig")
    except OSError as error:
        raise UsageError(f"{file} cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise UsageError(f"{file} is not valid UTF-8: save the file as UTF-8") from None


def _parse(file: Path, text: str) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"{file} is not valid TOML: {error}") from None
    except (ValueError, RecursionError):
        raise UsageError(f"{file} has a number that is too long, or is nested too deeply: correct that value") from None
