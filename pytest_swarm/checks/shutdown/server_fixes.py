"""The fixes for a server's own fault. Settings are preferred, then code changes, and a delay last. Pure."""

from __future__ import annotations

import dataclasses
import math
import re
from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import Fix
from pytest_swarm.checks.shutdown.definition import ServiceDefinition
from pytest_swarm.checks.shutdown.diagnosis import ShutdownCause, timeout_option
from pytest_swarm.checks.shutdown.observation import WAITED_SECONDS, ObservedStop
from pytest_swarm.checks.shutdown.server_settings import ServerSetting, setting_of

_MIN_SECONDS = 5
"""The time that a fix leaves to requests, if none is known to be longer."""
_MARGIN_SECONDS = 2
_EXIT_SECONDS = 5
"""The part of the grace period that remains for the exit."""
_TIMES = {ShutdownCause.OWN_TIMEOUT: "shutdown timeout", ShutdownCause.PAUSE_TOO_SHORT: "pause"}
_BUSYBOX = "/bin/busybox"
_ADD_SHELL = Fix(instruction=f"# in the Dockerfile, to add a shell\nCOPY --from=busybox:musl {_BUSYBOX} {_BUSYBOX}")
_GRACEFUL_STEPS = (
    "close the listening socket, send `Connection: close` with each further response, and exit only when the in-flight "
    "requests have finished"
)


class Remedy(NamedTuple):
    text: str
    settings: Sequence[Fix] = ()
    in_code: str = ""
    """The repair alone, if the settings only work around the fault."""


@dataclasses.dataclass(frozen=True)
class ServerFixes:
    """The fixes for one stop. `other_signal` is a stop of the same version with another signal."""

    stop: ObservedStop
    other_signal: ObservedStop | None
    definition: ServiceDefinition
    survives_seconds: float = 0.0
    """How long a request survives today, if that is longer than in `stop`."""

    def repair(self, cause: ShutdownCause) -> Remedy:
        if setting := self.setting(cause):
            return setting
        if what := _TIMES.get(cause):
            seconds = self._needed_seconds
            grace = self._grace_for(seconds)
            text = f"Raise the {what} of {self.stop.server.title} (about {self.stop.first_loss:.0f} s) to {seconds} s"
            return Remedy(text + (":" if grace else "."), grace)
        return Remedy("" if cause is ShutdownCause.UNEXPLAINED else self._in_code(cause))

    def setting(self, cause: ShutdownCause) -> Remedy | None:
        """Return a repair that needs no change in the server's code."""
        if cause is ShutdownCause.GRACE_TOO_SHORT:
            needed = math.ceil(self.stop.sleep_seconds) + self._needed_seconds
            seconds = max(needed, math.ceil(self.definition.grace) + _MARGIN_SECONDS)
            return Remedy("Raise the grace period:", [fixes.stop_grace_period(seconds)])
        return self._stop_signal() or self._longer_time(cause) or self._known_setting(cause)

    def with_delay(self, repair: str) -> Remedy:
        """Add a wrapper that delays the signal to a repair, where that helps and can shorten no request."""
        stop = self.stop
        cuts_at_once = stop.first_loss < WAITED_SECONDS and bool(stop.dropped or stop.cut_suspensions)
        # A pause does not move keep-alive clients away, and a second pause would not help.
        is_useless = stop.trapped_clients or stop.path_reuses_connections or stop.sleep_seconds
        # A shell's background job ignores SIGINT and SIGQUIT, so the wrapper could not pass those on.
        if not cuts_at_once or is_useless or stop.signal != "SIGTERM":
            return Remedy(repair)
        seconds = self._needed_seconds
        shell = stop.shell or (_BUSYBOX, "sh")
        sleep = f"{_BUSYBOX} sleep" if shell[0] == _BUSYBOX else "sleep"
        script = f"trap '{sleep} {seconds}; kill $!; wait $!; exit $?' TERM; \"$@\" & wait $!"
        settings = [fixes.entrypoint([*shell, "-c", script, "sh", *self.definition.entrypoint])]
        if not stop.shell:
            settings.insert(0, _ADD_SHELL)
        text = f"{repair} As a workaround, delay the signal; that saves only requests that end within {seconds} s:"
        return Remedy(text, [*settings, *self._grace_for(seconds)], repair)

    def _in_code(self, cause: ShutdownCause) -> str:
        stop = self.stop
        program = stop.server.title
        known = stop.server.known_server
        if cause is ShutdownCause.KEEP_ALIVE:
            steps = "send `Connection: close` with each response, and close its idle connections"
            fix = f"After {stop.signal}, make {program} {steps}."
            return f"{fix} A proxy can do that only in HTTP mode, not in TCP mode." if known else fix
        if cause is ShutdownCause.HANGS:
            return f"After {stop.signal}, make {program} respond on every connection that it has accepted, or close it."
        if cause is ShutdownCause.ERRORS:
            return self._for_errors()
        if not stop.server_has_handler:
            return f"{program} has no handler for {stop.signal}. Add one: {_GRACEFUL_STEPS}."
        return (
            f"Make {program} shut down gracefully on {stop.signal}, with a handler or an option: {_GRACEFUL_STEPS}. If "
            "it has such a handler, the main program must wait for it."
        )

    @property
    def _needed_seconds(self) -> int:
        if self.stop.longest_request:
            needed = self.stop.longest_request + _MARGIN_SECONDS
        else:
            needed = max(_MIN_SECONDS, 2 * self.stop.latency)
        too_short = 0.0 if self.stop.was_killed else self.stop.first_loss
        return math.ceil(max(needed, self.survives_seconds, too_short + _MARGIN_SECONDS))

    def _grace_for(self, seconds: int) -> list[Fix]:
        needed = seconds + _EXIT_SECONDS
        return [fixes.stop_grace_period(needed)] if needed > self.definition.grace else []

    def _stop_signal(self) -> Remedy | None:
        tried = self.other_signal
        if tried is None or tried.signal == self.stop.signal or not self.stop.is_repaired_by(tried):
            return None
        server = self.stop.server.known_server or self.stop.server
        text = f"{server.title} shuts down gracefully on {tried.signal}, not on {self.stop.signal}:"
        return Remedy(text, [fixes.stop_signal(tried.signal)])

    def _known_setting(self, cause: ShutdownCause) -> Remedy | None:
        known = setting_of(self.stop.server.argv, self.stop.server_header)
        if known is None or not _repairs(known, cause):
            return None
        seconds = self._needed_seconds
        command = self.definition.with_command_edited(lambda argv: known.applied(argv, seconds))
        settings = [command] if command else []
        if known.is_timeout:
            settings += self._grace_for(seconds)
        text = known.text.format(seconds=seconds, port=self.stop.port)
        return Remedy(text + (":" if settings else "."), settings)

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
        if stop.trapped_clients and not (stop.errors or stop.dependency_suspension in stop.failed_suspensions):
            return (
                f"After {stop.signal}, serve requests as usual until their connections are closed. Only a health route "
                "should return an error."
            )
        return (
            f"On {stop.signal}, first let the server finish its in-flight requests. Only then cancel their context, "
            "close pools and clients, or stop the processes that they use."
        )


def _repairs(setting: ServerSetting, cause: ShutdownCause) -> bool:
    if setting.is_timeout:
        return cause is ShutdownCause.OWN_TIMEOUT
    return cause is not ShutdownCause.ERRORS  # those come from the application


def _replaced(argv: list[str], old: str, new: str) -> list[str]:
    """Replace an option with its value, whether they are one argument, two, or part of a script."""
    pattern = "[ \0]".join(map(re.escape, old.split(" "))) + r"(?![\w.])"

    def with_same_separator(found: re.Match[str]) -> str:
        return new.replace(" ", "\0") if "\0" in found[0] else new

    return re.sub(pattern, with_same_separator, "\0".join(argv)).split("\0") if argv else []
