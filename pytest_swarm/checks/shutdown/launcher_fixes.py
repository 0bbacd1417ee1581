"""The fix for a shell or a launcher that stands between the signal and the server. Pure."""

from __future__ import annotations

import math
import re
import shlex
from pathlib import PurePosixPath

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.advice import Advice
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.analysis.causes.service_facts import SHELLS
from pytest_swarm.checks.shutdown.definition import ServiceDefinition
from pytest_swarm.checks.shutdown.diagnosis import has_deliberate_pause
from pytest_swarm.checks.shutdown.observation import ObservedStop
from pytest_swarm.checks.shutdown.processes import ObservedProcess

_LAST_COMMAND = re.compile(r"((?:.*(?:&&|[;\n]))?\s*(?:\w+=[^\s'\"]*\s+)*)([\w./-]+)((?:[^&;|\n]|>&)*)\s*", re.DOTALL)
"""A script's last simple command: what precedes it with its variables, its program, and its arguments."""


def fix_launcher(launcher: ObservedProcess, stop: ObservedStop, signal: str, definition: ServiceDefinition) -> Advice:
    """Return the fix that gets `signal`, which the server needs, past the launcher."""
    if has_deliberate_pause(stop):
        return (
            f"Keep the pause. After it, make {launcher.title} (PID {launcher.pid}) send {signal} to "
            f"{stop.server.title}, and wait until that has exited.",
            [],
        )
    if "supervisord" in _names_of(launcher):
        return _for_supervisord(stop, signal, definition)
    is_pipeline = launcher.program in SHELLS and _is_pipeline(launcher)
    if (stop.companions or stop.has_several_servers) and not is_pipeline:
        servers = f"each {stop.server.title}" if stop.has_several_servers else stop.server.title
        others = " and ".join(dict.fromkeys(process.title for process in stop.companions))
        then = f"stop {others} and exit" if others else "exit"
        return (
            f"On {stop.signal}, make {launcher.title} (PID {launcher.pid}) send {signal} to {servers}, and wait until "
            f"that has exited. Only then may it {then}.",
            [],
        )
    text, settings = _without_launcher(launcher, stop.server, definition)
    if signal == stop.signal:
        return text, settings
    text = f"{stop.server.program} shuts down gracefully only on {signal}. {text}"
    return text, [*settings, fixes.stop_signal(signal)]


def _for_supervisord(stop: ObservedStop, signal: str, definition: ServiceDefinition) -> Advice:
    """Return the settings for supervisord, which stops its programs one by one, the highest `priority` first."""
    text = f"In supervisord's section for {stop.server.title}, set `stopsignal={signal.removeprefix('SIG')}`"
    if stop.companions:
        text += ", a higher `priority` than that of the programs it uses,"
    text += f" and `stopwaitsecs={math.ceil(definition.grace)}`."
    if stop.launcher is not None and stop.server.parent != stop.launcher.pid:
        text += " Its `command` must start the server itself, or with `exec`."
    return text, []


def _names_of(process: ObservedProcess) -> set[str]:
    """Return the names by which a script may have started the process."""
    return {process.program, *(PurePosixPath(word).name for word in process.argv[:2])}


def _is_pipeline(shell: ObservedProcess) -> bool:
    """Whether the shell runs nothing but one pipeline, so that the server can replace it."""
    script = shell.argv[2] if shell.argv[1:2] == ("-c",) else ""
    return "&&" not in script and re.fullmatch(r"[^|;\n]+\|[^|&;]+", script) is not None


def _without_launcher(launcher: ObservedProcess, server: ObservedProcess, definition: ServiceDefinition) -> Advice:
    """Return the fix that makes the server PID 1."""
    # A server that has overwritten its command line shows it as a single argument with spaces.
    argv = () if " " in server.argv[0] else server.argv
    if launcher.program not in SHELLS or _is_pipeline(launcher):
        text = f"Start {server.title} itself as PID 1, with the environment that {launcher.title} gives it"
        if launcher.program in SHELLS:
            text += ", and without the pipe: Docker collects its output"
        return (f"{text}:", [definition.command(launcher, argv)]) if argv else (f"{text}.", [])
    script = _LAST_COMMAND.fullmatch(launcher.argv[2]) if launcher.argv[1:2] == ("-c",) else None
    if script and server.parent == launcher.pid and PurePosixPath(script[2]).name in _names_of(server):
        with_exec = (launcher.argv[0], "-c", f"{script[1]}exec {script[2]}{script[3]}")
        return "Let the server replace the shell, with `exec`:", [definition.command(launcher, with_exec)]
    files = [word for word in launcher.argv[1:] if not word.startswith("-")]
    where = f"`{files[0]}`" if files and "-c" not in launcher.argv[1:2] else "the shell's command"
    text = f"In {where}, start {server.title} last, in the foreground and with `exec`, so that it replaces the shell"
    return (f"{text}:", [Fix(instruction=f"exec {shlex.join(argv)}")]) if argv else (f"{text}.", [])
