"""The processes of a task, and the role of each in a stop. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from pytest_swarm.analysis.causes.service_facts import INITS, KnownServer, server_named

_PLAIN_ARGUMENT = re.compile(r"[\w./][\w./-]{0,39}")
_SLEEP = re.compile(r"(?:\S*busybox )?(?:\S*/)?sleep (\d+(?:\.\d+)?)s?")


class ObservedProcess(Struct, frozen=True):
    """A process of the task. `pid` and `parent` are as the task sees them."""

    pid: int
    parent: int
    argv: tuple[str, ...]
    listens: bool
    handles_signal: bool
    handles_sigint: bool = False

    @property
    def program(self) -> str:
        # Servers overwrite their command line: `nginx: master process nginx -g ...`.
        return re.split(r"[ :]", self.argv[0])[0].rpartition("/")[2]

    @property
    def title(self) -> str:
        """The program, with the script or module that it runs."""
        arguments = [word for word in self.argv[1:3] if word != "-m"]
        is_plain = bool(arguments) and _PLAIN_ARGUMENT.fullmatch(arguments[0]) is not None
        return f"`{self.program} {arguments[0]}`" if is_plain else f"`{self.program}`"

    @property
    def known_server(self) -> KnownServer | None:
        return server_named(self.program)

    @property
    def sleep_seconds(self) -> float:
        """The argument of `sleep`, or 0 for another program."""
        found = _SLEEP.fullmatch(" ".join(self.argv))
        return float(found[1]) if found else 0.0


class ProcessTree(Struct, frozen=True, kw_only=True):
    """The processes of a task, parents first."""

    processes: tuple[ObservedProcess, ...]
    """The processes just before the signal."""
    later_processes: tuple[ObservedProcess, ...] = ()
    """The processes half a second after the signal; empty if the task had exited."""

    @property
    def sleep_seconds(self) -> float:
        """The time of a `sleep` that the signal has started, or 0."""
        earlier = {process.argv for process in self.processes}
        started = [process for process in self.later_processes if process.argv not in earlier]
        return max((process.sleep_seconds for process in started), default=0.0)

    @property
    def server(self) -> ObservedProcess:
        """The topmost process that has the listening socket."""
        return next((process for process in self.processes if process.listens), self.processes[0])

    @property
    def launcher(self) -> ObservedProcess | None:
        """The topmost process above the server, unless all of them are inits, which forward signals and wait."""
        above = [process for process in self._ancestors(self.server) if process.program not in INITS]
        return above[-1] if above else None

    @property
    def companions(self) -> Sequence[ObservedProcess]:
        """The other programs that the server's ancestors run, such as PHP-FPM beside nginx."""
        ancestors = {process.pid for process in self._ancestors(self.server)}
        children = [process for process in self.processes if process.parent in ancestors]
        return [process for process in children if process.pid not in ancestors and not process.listens]

    @property
    def has_several_servers(self) -> bool:
        return sum(process.listens and process.parent == self.server.parent for process in self.processes) > 1

    def _ancestors(self, process: ObservedProcess) -> Iterator[ObservedProcess]:
        by_pid = {other.pid: other for other in self.processes}
        while process.parent in by_pid:
            process = by_pid[process.parent]
            yield process
