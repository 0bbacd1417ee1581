"""The command of `--undo`: what is checked before the deploy begins, and how it is run and shown."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Sequence

from pytest_swarm.measure.deploy_process import (
    NOT_FOUND,
    CannotRun,
    RunningCommand,
    has_terminal,
    require_command,
    shown,
)

LONGEST_SECONDS = 600.0
"""After this time the command is terminated."""
_CHECK_SECONDS = 10.0
_PLAIN = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./+-")
_STEPS_BACK = re.compile(r"(?<![\w/.])(?:undo|rollback)(?=\s|$)([^;&|\n]*)")
"""Such as `kubectl rollout undo` or `helm rollback`, and the arguments that follow."""
_VERSION = re.compile(r"\s--(?:to|revision|version)\b|^\s+(?:[^-\s]\S*\s+)?[\"']?(?:v?\d|[0-9a-f]{7}|[$`])")
"""An option that names a version, or a first or second argument that can be one."""


def require_shell_command(text: str) -> None:
    """Raise CannotRun if a shell cannot read this, or does not find its first word: in need it is too late for that."""
    read = _ask_shell(["-n", "-c", text])
    if read.returncode:
        # The shell's own message may quote the whole line, with its secrets.
        raise CannotRun("--undo: the shell reports a syntax error; check the command with sh -n -c", NOT_FOUND)
    first = text.split()[:1]
    # What a shell has to work out first cannot be looked up.
    if first and _PLAIN.issuperset(first[0]) and _ask_shell(["-c", 'command -v -- "$1"', "sh", first[0]]).returncode:
        raise CannotRun(f"--undo: {first[0]}: command not found", NOT_FOUND)
    # Some shells find a file that cannot be executed.
    if first and _PLAIN.issuperset(first[0]) and "/" in first[0]:
        require_command(first)


def names_no_version(text: str) -> bool:
    """Whether the command goes back one release, whichever that is."""
    return any(not _VERSION.search(arguments) for arguments in _STEPS_BACK.findall(text))


def start_undo(text: str) -> RunningCommand:
    """Run it in a shell. Raises CannotRun."""
    # A terminal that closes sends SIGHUP to the whole process group, and a rollback must not stop half way.
    return RunningCommand(["sh", "-c", f"trap '' HUP; {text}" if has_terminal() else text])


def shown_undo(text: str) -> str:
    """The command as reports may show it."""
    try:
        return shown(shlex.split(text) or [text])
    except ValueError:
        # A shell reads more than that, such as an apostrophe in a here-document.
        return "--undo"


def _ask_shell(arguments: Sequence[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["sh", *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=_CHECK_SECONDS,
        check=False,
    )
