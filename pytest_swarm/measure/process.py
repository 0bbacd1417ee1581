"""Runs a deploy or undo command, forwards signals to it, and ends it together with its subprocesses."""

from __future__ import annotations

import contextlib
import errno
import math
import os
import re
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Iterable, Sequence

import psutil

from swarm_loadgen.placeholders import redact_urls

# The exit statuses that a shell returns for a command that it cannot run.
NOT_FOUND = 127
NOT_EXECUTABLE = 126
GRACE_SECONDS = 10.0
"""How long a command has to clean up, from SIGINT to SIGTERM and from SIGTERM to SIGKILL."""
_MARKER = "SWARM_ROLLOUT_COMMAND"
"""Subprocesses inherit this environment variable, which identifies them even after their parent has exited."""
_ASSIGNMENT = re.compile(r"\w+=")
_SUBCOMMAND = re.compile(r"[a-z]{2,12}")
_SCRIPT = re.compile(r"\./[\w./-]+|[\w./-]+\.(?:sh|bash|py|rb|js|ts|yml|yaml)")
_MAX_NAME_LENGTH = 60
_TERMINATE_ATTEMPTS = 3
_SIGNAL_STATUS_BASE = 128
_POLL_SECONDS = 0.05


class CannotRun(Exception):
    """A command cannot be started. `status` is the exit status that a shell would return."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status


def require_command(command: Sequence[str]) -> None:
    """Raise CannotRun if the command does not exist, before any request is sent."""
    name = command[0]
    if shutil.which(name) is not None:
        return
    if "/" in name and os.path.isfile(name):
        raise CannotRun(f"{name}: permission denied; chmod +x {name}", NOT_EXECUTABLE)
    # Text after a space or an equals sign may be a secret.
    if _ASSIGNMENT.match(name):
        raise CannotRun(f"{name.partition('=')[0]}=...: command not found; put env before the variable", NOT_FOUND)
    if len(name.split()) > 1:
        advice = "remove the quotes, or put sh -c before them"
        raise CannotRun(f"'{name.split()[0]} ...': command not found; {advice}", NOT_FOUND)
    raise CannotRun(f"{name}: command not found", NOT_FOUND)


def display_name(command: Sequence[str]) -> str:
    """Name a command by its program and its subcommand or script: any other argument may be a secret."""
    program, *rest = [word for word in command if not _ASSIGNMENT.match(word)] or ["the command"]
    second = rest[0] if rest and not _SCRIPT.fullmatch(program) and rest[0] not in os.environ.values() else ""
    is_named = _SUBCOMMAND.fullmatch(second) or _SCRIPT.fullmatch(second)
    return redact_urls(f"{program} {second}" if is_named else program)[:_MAX_NAME_LENGTH]


def has_terminal() -> bool:
    """Whether this process has a controlling terminal."""
    return _foreground_group() is not None


def gets_ctrl_c() -> bool:
    """Whether Ctrl-C reaches this process, and so the commands that it runs."""
    return _foreground_group() == os.getpgrp()


def _foreground_group() -> int | None:
    with contextlib.suppress(OSError), open("/dev/tty", "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno())
    return None


class RunningCommand:
    """Starts a command, or raises CannotRun.

    On a terminal it shares our process group, so that it can prompt for a password. Elsewhere it has a group of its
    own and gets each signal exactly once, from us: some programs skip their cleanup on a second SIGINT.
    """

    def __init__(self, command: Sequence[str]) -> None:
        self._marker = secrets.token_hex(8)
        self._has_own_group = not has_terminal()
        try:
            self._process = self._start(list(command))
        except FileNotFoundError:
            raise CannotRun(f"{command[0]}: command not found", NOT_FOUND) from None
        except OSError as error:
            raise CannotRun(f"{command[0]}: {error.strerror}", NOT_EXECUTABLE) from None
        self._terminate_at = self._kill_at = math.inf
        self._terminated: list[psutil.Process] = []

    @property
    def status(self) -> int | None:
        """The exit status as a shell reports it; None while the command runs."""
        returned = self._process.poll()
        return None if returned is None else _status(returned)

    def interrupt(self) -> None:
        """Send SIGINT, unless Ctrl-C has already delivered it; SIGTERM follows after the grace period."""
        if self.status is None:
            self._terminate_at = min(self._terminate_at, time.monotonic() + GRACE_SECONDS)
            if self._has_own_group or not gets_ctrl_c():
                _send(self._processes(), signal.SIGINT)

    def terminate(self) -> None:
        """Send SIGTERM to the command and its subprocesses, once; SIGKILL follows after the grace period."""
        if self._kill_at == math.inf:
            self._kill_at = time.monotonic() + GRACE_SECONDS
            self._terminated = self._processes()
            _send(self._terminated, signal.SIGTERM)

    def end(self) -> bool:
        """Terminate the command and its subprocesses, even newly started ones; return whether all have ended."""
        for _ in range(_TERMINATE_ATTEMPTS):
            self.terminate()
            self.wait(math.inf)
            if self.status is None or not any(map(is_running, self._processes())):
                break
            self._kill_at = math.inf
        return self.status is not None and not any(map(is_running, self._processes()))

    def wait(self, seconds: float) -> bool:
        """Wait up to `seconds`, and return whether the command and its terminated subprocesses have ended."""
        limit = time.monotonic() + seconds
        while self.status is None or any(map(is_running, self._terminated)):
            now = time.monotonic()
            if now >= self._kill_at:
                _send([*self._terminated, *self._processes()], signal.SIGKILL)
                # A process of another user cannot be killed, and is not waited for.
                self._terminated = []
                if now >= self._kill_at + GRACE_SECONDS:
                    break
            elif now >= self._terminate_at:
                self.terminate()
            if now >= limit:
                return False
            time.sleep(_POLL_SECONDS)
        return True

    def _start(self, command: list[str]) -> subprocess.Popen[bytes]:
        environment = {**os.environ, _MARKER: self._marker}
        group = 0 if self._has_own_group else None
        try:
            return subprocess.Popen(command, env=environment, process_group=group)
        except OSError as error:
            if error.errno != errno.ENOEXEC:
                raise
            # A script without a #! line. Shells run it, too.
            script = ["/bin/sh", shutil.which(command[0]) or command[0], *command[1:]]
            return subprocess.Popen(script, env=environment, process_group=group)

    def _processes(self) -> list[psutil.Process]:
        """Return the command and its subprocesses, except daemons: processes that have started their own session."""
        tree: list[psutil.Process] = []
        if self.status is None:
            with contextlib.suppress(psutil.Error):
                root = psutil.Process(self._process.pid)
                tree = [root, *filter(_is_in_our_session, root.children(recursive=True))]
        orphans = filter(self._is_subprocess, filter(_is_in_our_session, psutil.process_iter()))
        return list(dict.fromkeys([*tree, *orphans]))

    def _is_subprocess(self, process: psutil.Process) -> bool:
        with contextlib.suppress(psutil.Error, OSError):
            is_in_group = self._has_own_group and os.getpgid(process.pid) == self._process.pid
            return is_in_group or process.environ().get(_MARKER) == self._marker
        return False


def _is_in_our_session(process: psutil.Process) -> bool:
    try:
        return os.getsid(process.pid) == os.getsid(0)
    except OSError:
        return False


def is_running(process: psutil.Process) -> bool:
    """A zombie does not count as running: a container may have no init process that reaps it."""
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.Error:
        return False


def _send(processes: Iterable[psutil.Process], number: signal.Signals) -> None:
    for process in processes:
        with contextlib.suppress(psutil.Error):
            process.send_signal(number)


def _status(returned: int) -> int:
    return returned if returned >= 0 else _SIGNAL_STATUS_BASE - returned
