"""The fixes for a server's own fault. What works without its code comes first. Pure."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.shutdown.definition import ServiceDefinition
from pytest_swarm.shutdown.diagnosis import ShutdownCause, has_deliberate_pause, timeout_option
from pytest_swarm.shutdown.observation import WAITED_SECONDS, ObservedStop

_MIN_SECONDS = 5
"""The time that a fix leaves to requests, if none is known to be longer."""
_MARGIN_SECONDS = 2
_EXIT_SECONDS = 5
"""The part of the grace period that remains for the exit."""
_BUSYBOX = "/bin/busybox"
_ADD_SHELL = Fix(f"# in the Dockerfile, to add a shell\nCOPY --from=busybox:musl {_BUSYBOX} {_BUSYBOX}")
_GRACEFUL_STEPS = (
    "close the listening socket, send `Connection: close` with each further response, and exit only when the in-flight "
    "requests have finished"
)


class Remedy(NamedTuple):
    text: str
    settings: Sequence[Fix] = ()
    in_code: str = ""
    """What the server's owner can do instead, if the settings only work around the fault."""


@dataclasses.dataclass(frozen=True)
class ServerFixes:
    """The fixes for one stop. `other_signal` is a stop of the same version with another signal."""

    stop: ObservedStop
    other_signal: ObservedStop | None
    definition: ServiceDefinition

    def best(self, cause: ShutdownCause) -> Remedy:
        if cause is ShutdownCause.GRACE_TOO_SHORT:
            seconds = math.ceil(self.stop.sleep_seconds) + self._needed_seconds
            return Remedy("Raise the grace period:", [fixes.stop_grace_period(seconds)])
        if remedy := self._stop_signal() or self._longer_time(cause):
            return remedy
        stop = self.stop
        affects_keep_alive = cause is ShutdownCause.KEEP_ALIVE or stop.trapped_clients or stop.path_reuses_connections
        if affects_keep_alive or stop.sleep_seconds:
            # A pause does not move keep-alive clients away, and a second pause would not help.
            return Remedy(self.for_owner(cause))
        return self.wrapper(cause)

    def wrapper(self, cause: ShutdownCause) -> Remedy:
        """Return a command that delays the signal. It waits only briefly for a server that ignores that."""
        seconds = self._needed_seconds
        shell = self.stop.shell or (_BUSYBOX, "sh")
        sleep = f"{_BUSYBOX} sleep" if shell[0] == _BUSYBOX else "sleep"
        # A shell's background job ignores SIGINT and SIGQUIT, so the server gets SIGTERM in any case.
        ending = f"{sleep} 1; exit" if cause is ShutdownCause.SIGNAL_IGNORED else "wait $!; exit $?"
        script = f"trap '{sleep} {seconds}; kill $!; {ending}' {self.stop.signal.removeprefix('SIG')}; \"$@\" & wait $!"
        settings = [self.definition.with_entrypoint([*shell, "-c", script, "sh", *self.definition.entrypoint])]
        if not self.stop.shell:
            settings.insert(0, _ADD_SHELL)
        text = f"Delay the signal with a wrapper, so that requests of up to {seconds} s end first:"
        return Remedy(text, [*settings, *self._grace_for(seconds)], self.for_owner(cause))

    def for_owner(self, cause: ShutdownCause) -> str:
        """Return what to change in the server's code or configuration."""
        stop = self.stop
        program = stop.server.title
        known = stop.server.known_server
        if cause in (ShutdownCause.OWN_TIMEOUT, ShutdownCause.PAUSE_TOO_SHORT):
            what = "shutdown timeout" if cause is ShutdownCause.OWN_TIMEOUT else "pause"
            return (
                f"Raise the {what} of {program} (about {stop.first_loss:.0f} s) to {self._needed_seconds} s, and keep "
                "it below the grace period."
            )
        if cause is ShutdownCause.KEEP_ALIVE:
            steps = "send `Connection: close` with each response, and close its idle connections"
            fix = f"After {stop.signal}, make {program} {steps}."
            return f"{fix} A proxy can do that only in HTTP mode, not in TCP mode." if known else fix
        if cause is ShutdownCause.HANGS:
            return f"After {stop.signal}, make {program} respond on every connection that it has accepted, or close it."
        if cause is ShutdownCause.ERRORS:
            return self._for_errors()
        if known is not None and known.setting:
            setting = known.setting.format(seconds=self._needed_seconds)
            return f"{known.title} shuts down gracefully only on {known.signal}, with {setting}."
        if not stop.server_has_handler:
            return f"{program} has no handler for {stop.signal}. Add one: {_GRACEFUL_STEPS}."
        return (
            f"Make {program} shut down gracefully on {stop.signal}, with a handler or an option: {_GRACEFUL_STEPS}. If "
            "it has such a handler, the main program must wait for it."
        )

    @property
    def _needed_seconds(self) -> int:
        if self.stop.longest_request:
            return math.ceil(self.stop.longest_request) + _MARGIN_SECONDS
        return max(_MIN_SECONDS, math.ceil(2 * self.stop.latency))

    def _grace_for(self, seconds: int) -> list[Fix]:
        needed = seconds + _EXIT_SECONDS
        return [fixes.stop_grace_period(needed)] if needed > self.definition.grace else []

    def _stop_signal(self) -> Remedy | None:
        """A signal is advised if a stop with it was correct, or if it could not be tried and the server is known."""
        if has_deliberate_pause(self.stop):
            return None  # the pause begins only on the current signal
        known = self.stop.server.known_server
        tried = self.other_signal
        if tried is None:
            signal = known.signal if known else self.stop.signal
        else:
            signal = tried.signal if tried.has_evidence and not tried.abandoned else self.stop.signal
        if signal == self.stop.signal:
            return None
        server = known.title if known else self.stop.server.title
        text = f"{server} shuts down gracefully on {signal}, not on {self.stop.signal}:"
        return Remedy(text, [fixes.stop_signal(signal)])

    def _longer_time(self, cause: ShutdownCause) -> Remedy | None:
        """Raise the time after which the requests were cut, if the command states it."""
        seconds = self._needed_seconds
        if cause is ShutdownCause.PAUSE_TOO_SHORT and self.stop.sleep_seconds:
            setting = f"sleep {self.stop.sleep_seconds:g}"
            raised = f"sleep {seconds}"
        elif cause is ShutdownCause.OWN_TIMEOUT and (option := timeout_option(self.stop)):
            setting = option[0]
            name, _, unit = setting.rpartition(option[1])
            raised = f"{name}{seconds}{unit}"
        else:
            return None
        command = self.definition.with_command_edited(lambda argv: _replaced(argv, setting, raised))
        settings = [*([command] if command else []), *self._grace_for(seconds)]
        text = f"Raise `{setting}` to `{raised}`"
        if command is None:
            text += " where the server is started"
        return Remedy(text + (":" if settings else "."), settings)

    def _for_errors(self) -> str:
        stop = self.stop
        if stop.trapped_clients and not stop.errors:
            return (
                f"After {stop.signal}, serve requests as usual until their connections are closed. Only a health route "
                "should return an error."
            )
        fix = (
            f"On {stop.signal}, first let the server finish its in-flight requests. Only then cancel their context, "
            "close pools and clients, or stop the processes that they use."
        )
        if stop.first_loss < WAITED_SECONDS or stop.was_killed or stop.lost_holds:
            return fix
        return f"{fix} If the server has a shutdown timeout of about {stop.first_loss:.0f} s, raise it."


def _replaced(argv: list[str], old: str, new: str) -> list[str]:
    """Replace an option with its value, whether they are one argument, two, or part of a script."""
    pattern = "[ \0]".join(map(re.escape, old.split(" "))) + r"(?![\w.])"

    def with_same_separator(found: re.Match[str]) -> str:
        return new.replace(" ", "\0") if "\0" in found[0] else new

    return re.sub(pattern, with_same_separator, "\0".join(argv)).split("\0") if argv else []
