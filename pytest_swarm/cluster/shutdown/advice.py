"""Words the fault of a shutdown, and gives its fix in the form in which the user defined the service. Pure."""

from __future__ import annotations

import dataclasses
import json
import math
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

from msgspec import structs

from pytest_swarm.analysis import fixes
from pytest_swarm.analysis.advice import Advice
from pytest_swarm.analysis.audits.shutdown import ShutdownFault
from pytest_swarm.analysis.fixes import Fix, Form
from pytest_swarm.analysis.service_facts import SHELLS
from pytest_swarm.cluster.shutdown.diagnosis import WAITED_SECONDS, ShutdownCause, diagnose
from pytest_swarm.cluster.shutdown.observation import ObservedProcess, ObservedStop

_GRACEFUL_STEPS = (
    "close the listening socket, send `Connection: close` with each further response, and exit only when the in-flight "
    "requests have finished"
)
_LAST_COMMAND = re.compile(r"((?:.*(?:&&|[;\n]))?\s*(?:\w+=[^\s'\"]*\s+)*)([\w./-]+)((?:[^&;|\n]|>&)*)\s*", re.DOTALL)
"""A script's last simple command: what precedes it with its variables, its program, and its arguments."""
_DOCKER_DELAY = "Docker signals a task 2 s after withdrawing it"


@dataclasses.dataclass(frozen=True)
class ServiceDefinition:
    """How the user defined the service."""

    container_spec: Mapping[str, Any]
    """What the service sets."""
    container_config: Mapping[str, Any]
    """That, merged with the image's configuration."""
    grace: float
    form: Form
    engine: str

    def command(self, launcher: ObservedProcess, argv: Sequence[str]) -> Fix:
        """Return the setting that starts `argv` in place of the launcher, where the launcher was set."""
        entrypoint = self.container_config.get("Entrypoint") or []
        # A launcher that is a script runs as an argument of its interpreter.
        names = {launcher.program, *(PurePosixPath(word).stem for word in launcher.argv[:2])}
        if entrypoint and (PurePosixPath(entrypoint[0]).stem in names or not self.container_config.get("Cmd")):
            field = "Command"
            instruction = "ENTRYPOINT"
            key = "entrypoint"
            keyword = "command"
        else:
            field = "Args"
            instruction = "CMD"
            key = "command"
            keyword = "args"
        words = json.dumps(list(argv), ensure_ascii=False)
        if self.container_spec.get(field):
            return Fix(f"{key}: {words.replace('$', '$$')}", keyword=f"{keyword}={words}")
        is_shell_form = tuple(argv[:-1]) == ("/bin/sh", "-c")
        return Fix(f"# in the Dockerfile\n{instruction} {argv[-1] if is_shell_form else words}")


def fault_of(
    stop: ObservedStop, direct: ObservedStop | None, definition: ServiceDefinition, redact: Callable[[str], str]
) -> ShutdownFault:
    """Explain a stop that abandoned requests. `direct` is a stop in which the server itself got the signal."""
    diagnosis = diagnose(stop, direct, definition.grace)
    has_secrets = _masked(stop, redact) != stop
    # Quoting may change a secret, so the commands are masked first.
    stop = _masked(stop, redact)
    direct = direct and _masked(direct, redact)
    cause = diagnosis.cause
    if diagnosis.blames_launcher and stop.launcher is not None:
        advice = [_fix_launcher(stop.launcher, stop, (direct or stop).signal, definition)]
    else:
        advice = [_fix_in_server(cause, stop, definition)]
    if diagnosis.remaining is not None:
        advice.append(_fix_in_server(diagnosis.remaining, direct or stop, definition))
    # The configuration lines follow the last sentence, so the fix that has some comes last.
    advice.sort(key=lambda part: bool(part[1]))
    settings = [setting for _, own in advice for setting in own]
    config = fixes.render(list(dict.fromkeys(settings)), definition.form)
    if has_secrets and "*" in config:
        config += "\n# * stands for your own value"
    return ShutdownFault(
        code=cause.code,
        title=cause.value,
        seen=_seen(cause, stop, direct),
        cost=_cost(cause, stop, definition.engine),
        fix=" Also: ".join(text for text, _ in advice),
        config=config,
    )


def _masked(stop: ObservedStop, redact: Callable[[str], str]) -> ObservedStop:
    processes = [structs.replace(process, argv=tuple(map(redact, process.argv))) for process in stop.processes]
    return structs.replace(stop, processes=tuple(processes))


def _seen(cause: ShutdownCause, stop: ObservedStop, direct: ObservedStop | None) -> str:
    seen = f"{stop.server.title} (PID {stop.server.pid}) {_behaviour(cause, stop)}"
    if direct is None:
        return seen
    return f"{seen}; with {direct.signal} sent straight to it, it abandoned {direct.abandoned or 'none'}"


def _behaviour(cause: ShutdownCause, stop: ObservedStop) -> str:
    match cause:
        case ShutdownCause.SIGNAL_NOT_RECEIVED | ShutdownCause.SIGNAL_IGNORED:
            return "accepted connections until SIGKILL"
        case ShutdownCause.PARENT_EXITS_FIRST:
            return "ended with PID 1, while it had in-flight requests"
        case ShutdownCause.EXITS_AT_ONCE:
            return f"closed the connections of requests that it had read, after {stop.first_loss:.2f} s"
        case ShutdownCause.KEEP_ALIVE:
            return f"stopped listening, but served open connections for {stop.last_reused:.0f} s"
        case ShutdownCause.OWN_TIMEOUT:
            return f"waited {stop.first_loss:.1f} s for requests that take {stop.latency:.1f} s"
        case ShutdownCause.GRACE_TOO_SHORT:
            return f"was finishing requests that take {stop.latency:.1f} s when it was killed"
        case ShutdownCause.ERRORS if stop.errors:
            return f"returned status {stop.errors[0].status} for requests that it had read before the signal"
        case ShutdownCause.ERRORS if stop.trapped:
            return f"kept connections open, and returned status {stop.trapped[0]} for every request on them"
        case _:
            return "never finished the requests that it had read before the signal"


def _cost(cause: ShutdownCause, stop: ObservedStop, engine: str) -> str:
    delay = f", and each stop takes {stop.exit_seconds:.0f} s" if stop.was_killed else ""
    if engine != "docker":
        return (
            "swarmd hides this, because it drains a task before signalling it. Only busy keep-alive clients, and "
            f"requests that outlast the drain timeout, are at risk{delay}. Docker's swarm mode does not drain."
        )
    if cause in (ShutdownCause.OWN_TIMEOUT, ShutdownCause.GRACE_TOO_SHORT):
        lost = f"requests slower than {2 + stop.first_loss:.0f} s"
    elif cause is ShutdownCause.KEEP_ALIVE or (stop.was_killed and not stop.errors) or stop.trapped:
        lost = "the requests of busy keep-alive clients"
    else:
        lost = "requests slower than that, and those of busy keep-alive clients"
    return f"{_DOCKER_DELAY}, so an update can lose {lost}{delay}. swarmd's draining hides this."


def _fix_launcher(launcher: ObservedProcess, stop: ObservedStop, signal: str, definition: ServiceDefinition) -> Advice:
    """`signal` is the one that the server needs."""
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


def _names_of(process: ObservedProcess) -> set[str]:
    """Return the names by which a script may have started the process."""
    return {process.program, *(PurePosixPath(word).name for word in process.argv[:2])}


def _is_pipeline(shell: ObservedProcess) -> bool:
    return shell.argv[1:2] == ("-c",) and re.fullmatch(r"[^|;]+\|[^|&;]+", shell.argv[2]) is not None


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
    return (f"{text}:", [Fix(f"exec {shlex.join(argv)}")]) if argv else (f"{text}.", [])


def _fix_in_server(cause: ShutdownCause, stop: ObservedStop, definition: ServiceDefinition) -> Advice:
    known = stop.server.known_server
    program = stop.server.title
    if cause is ShutdownCause.GRACE_TOO_SHORT:
        return "Raise the grace period above the slowest request:", [
            fixes.stop_grace_period(math.ceil(2 * stop.latency))
        ]
    if known is not None and known.signal != stop.signal:
        return f"{known.title} shuts down gracefully only on {known.signal}:", [fixes.stop_signal(known.signal)]
    if cause is ShutdownCause.OWN_TIMEOUT:
        return _fix_timeout(stop, definition.grace), []
    if cause is ShutdownCause.KEEP_ALIVE:
        steps = "send `Connection: close` with each response, and close its idle connections"
        fix = f"After {stop.signal}, make {program} {steps}."
        return (f"{fix} A proxy can do that only in HTTP mode, not in TCP mode." if known else fix), []
    if cause is ShutdownCause.ERRORS:
        return _fix_errors(stop), []
    if not stop.server.handles_signal:
        return f"{program} has no handler for {stop.signal}. Add one: {_GRACEFUL_STEPS}.", []
    return (
        f"Make {program} shut down gracefully on {stop.signal}, with a handler or an option: {_GRACEFUL_STEPS}. If it "
        "has such a handler, the main program must wait for it. If that uses another signal, make it the stop signal.",
        [],
    )


def _fix_errors(stop: ObservedStop) -> str:
    if stop.trapped and not stop.errors:
        return (
            f"After {stop.signal}, serve requests as usual until their connections are closed. Only a health route "
            "should return an error: if this is one, test the shutdown on another route."
        )
    fix = (
        f"On {stop.signal}, first let the server finish its in-flight requests. Only then cancel their context, close "
        "pools and clients, or stop the processes that they use."
    )
    if stop.first_loss < WAITED_SECONDS or stop.was_killed:
        return fix
    return f"{fix} If the server has a shutdown timeout of about {stop.first_loss:.0f} s, raise it."


def _fix_timeout(stop: ObservedStop, grace: float) -> str:
    setting = f"the shutdown timeout of {stop.server.title} (about {stop.first_loss:.0f} s)"
    if stop.timeout_option:
        setting = f"`{stop.timeout_option}`"
    return (
        f"Raise {setting} above the slowest request ({stop.latency:.1f} s), and keep it below the grace period "
        f"({grace:g} s)."
    )
