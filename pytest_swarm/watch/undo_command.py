"""The command of `--undo`: what is checked before the deploy begins, and how it is run and shown."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Sequence

from pytest_swarm.watch.command import NOT_FOUND, CannotRun, RunningCommand, has_terminal, shown

LONGEST_SECONDS = 600.0
"""After this time the command is terminated."""
_CHECK_SECONDS = 10.0
_PLAIN = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./+-")
_STEPS_BACK = re.compile(r"(?<![\w/.])(?:undo|rollback)(?=\s|$)[^\d$`]*$")
"""Such as `kubectl rollout undo` or `helm rollback`, without a number or a variable that could name a version."""


def require_shell_command(text: str) -> None:
    """Raise CannotRun if a shell cannot read this, or does not find its first word: in need it is too late for that."""
    read = _ask_shell(["-n", "-c", text])
    if read.returncode:
        raise CannotRun(f"--undo: {_last_line(read.stderr)}", NOT_FOUND)
    first = text.split()[:1]
    # What a shell has to work out first cannot be looked up.
    if first and _PLAIN.issuperset(first[0]) and _ask_shell(["-c", 'command -v -- "$1"', "sh", first[0]]).returncode:
        raise CannotRun(f"--undo: {first[0]}: command not found", NOT_FOUND)


def names_no_version(text: str) -> bool:
    """Whether the command goes back one release, whichever that is."""
    return _STEPS_BACK.search(text) is not None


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


def _last_line(text: str) -> str:
    return (text.splitlines() or ["the shell cannot read it"])[-1]
