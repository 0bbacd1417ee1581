"""Validates, starts and names the shell command of `--undo`."""

from __future__ import annotations

import re
import shlex

from pytest_swarm.measure import process
from pytest_swarm.measure.process import (
    NOT_FOUND,
    CannotRun,
    RunningCommand,
    has_terminal,
    require_command,
)
from pytest_swarm.runtime.program import run_program

TIMEOUT_SECONDS = 600.0
_CHECK_SECONDS = 10.0
_LITERAL = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./+-")
"""The characters that a shell does not expand."""
_ROLLBACK = re.compile(r"(?<![\w/.])(?:undo|rollback)(?=\s|$)([^;&|\n]*)")
"""Such as `kubectl rollout undo` or `helm rollback`, and the arguments that follow."""
_VERSION = re.compile(r"\s--(?:to|revision|version)\b|^\s+(?:[^-\s]\S*\s+)?[\"']?(?:v?\d|[0-9a-f]{7}|[$`])")
"""An option that names a version, or a first or second argument that can be one."""


def require_shell_command(text: str) -> None:
    """Raise CannotRun for a syntax error or a missing program: during a rollback, it is too late to find out."""
    if _shell_fails("-n", "-c", text):
        # The shell's own message may quote the whole line, with its secrets.
        raise CannotRun("--undo: the shell reports a syntax error; check the command with sh -n -c", NOT_FOUND)
    first = text.split()[:1]
    # A word that the shell has to expand cannot be looked up.
    if first and _LITERAL.issuperset(first[0]) and _shell_fails("-c", 'command -v -- "$1"', "sh", first[0]):
        raise CannotRun(f"--undo: {first[0]}: command not found", NOT_FOUND)
    # In some shells, `command -v` also succeeds for a file that is not executable.
    if first and _LITERAL.issuperset(first[0]) and "/" in first[0]:
        require_command(first)


def names_no_version(text: str) -> bool:
    """Whether the command rolls back to the previous release without naming it."""
    return any(not _VERSION.search(arguments) for arguments in _ROLLBACK.findall(text))


def start(text: str) -> RunningCommand:
    """Run the command in a shell. Raises CannotRun."""
    # A terminal that closes sends SIGHUP to the whole process group, and a rollback must not stop half way.
    return RunningCommand(["sh", "-c", f"trap '' HUP; {text}" if has_terminal() else text])


def display_name(text: str) -> str:
    try:
        return process.display_name(shlex.split(text) or [text])
    except ValueError:
        # A shell accepts more than shlex, such as an apostrophe in a here-document.
        return "--undo"


def _shell_fails(*arguments: str) -> bool:
    return run_program(["sh", *arguments], _CHECK_SECONDS).returncode != 0
