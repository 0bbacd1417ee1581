"""What the probe saw during one stop, and which of its requests count as abandoned. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from pytest_swarm.analysis.service_facts import INITS, KnownServer, server_named

_LAST_SECONDS = 1.0
_SEPARATE_SECONDS = 0.5
_PLAIN_ARGUMENT = re.compile(r"[\w./][\w./-]{0,39}")
_TIMEOUT_OPTION = re.compile(r"\S*(?:grace|shutdown|mercy|timeout)\S*?[= ](\d+(?:\.\d+)?)s?(?!\S)", re.IGNORECASE)


class ObservedProcess(Struct, frozen=True):
    """A process of the task just before the signal. `pid` and `parent` are as the task sees them."""

    pid: int
    parent: int
    argv: tuple[str, ...]
    listens: bool
    handles_signal: bool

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


class FailedRequest(Struct, frozen=True):
    """A request without a complete response, or with a status of 500 or more. Times are seconds since the signal."""

    sent: float
    read: float | None
    """Since when the kernel showed that the server had read it; None if the server never held it."""
    ended: float
    status: int
    is_complete: bool
    previous: float | None = None
    """When the previous request on its connection was sent."""

    @property
    def is_first_follow_up(self) -> bool:
        """Whether it was its connection's first request after the signal, and no response had begun.

        A correct server may have promised keep-alive before the signal, and then not wait for one more request.
        """
        return self.previous is not None and self.previous <= 0 < self.sent and not self.status


class ObservedStop(Struct, frozen=True, kw_only=True):
    """One stop of one task. Times are seconds since the signal."""

    request: int
    """Which of the planned requests the task served."""
    port: int
    status: int
    latency: float
    signal: str
    processes: tuple[ObservedProcess, ...]
    exit_seconds: float
    was_killed: bool
    failures: tuple[FailedRequest, ...] = ()
    completed: int = 0
    """The requests that were sent before the signal, and got their response after it."""
    rejected: int = 0
    """The requests that were sent after the signal, and got an error response. A server may refuse new work."""
    trapped: tuple[int, ...] = ()
    """The status for each keep-alive client whose connection stayed open although it only returned errors."""
    last_listening: float = 0.0
    """When the listening sockets were last all open."""
    last_new: float = 0.0
    """When the last request was sent that the server read from a new connection."""
    last_reused: float = 0.0
    """The same for keep-alive connections."""
    exit_code: int | None = None
    was_signalled_again: bool = False
    """Whether the orchestrator also stopped the task, because its healthcheck failed during the stop."""

    @property
    def dropped(self) -> list[FailedRequest]:
        """The requests that the server had taken on, or that were cut by SIGKILL while it was still taking some."""
        was_serving = self.was_killed and self.is_near_exit(max(self.last_new, self.last_reused))
        cut = [failure for failure in self.failures if failure.ended > 0 and not failure.is_complete]
        cut = [failure for failure in cut if not failure.is_first_follow_up]
        return [
            failure
            for failure in cut
            if self._was_accepted(failure) or (was_serving and failure.ended >= self.exit_seconds)
        ]

    @property
    def errors(self) -> list[FailedRequest]:
        """The error responses to requests that the server had read before the signal."""
        return [
            failure
            for failure in self.failures
            if failure.is_complete and failure.read is not None and failure.read < 0 < failure.ended
        ]

    @property
    def abandoned(self) -> int:
        return len(self.dropped) + len(self.errors) + len(self.trapped)

    @property
    def first_loss(self) -> float:
        """When the first request was dropped, or got its error response."""
        return min((failure.ended for failure in (*self.dropped, *self.errors)), default=0.0)

    @property
    def timeout_option(self) -> str:
        """The option in the server's command whose value is the time until the first loss, if there is one."""
        options = _TIMEOUT_OPTION.finditer(" ".join(self.server.argv))
        return next((found[0] for found in options if 0 <= self.first_loss - float(found[1]) + 0.1 < 1), "")

    def is_near_exit(self, moment: float) -> bool:
        """Whether a request that was sent at this moment after the signal was among the last before the exit."""
        return moment > max(0.0, self.exit_seconds - self.latency - _LAST_SECONDS)

    @property
    def has_stopped_listening(self) -> bool:
        """Whether the server closed its listening socket as a separate step, before its exit."""
        return self.last_listening < self.exit_seconds - _SEPARATE_SECONDS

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

    def _was_accepted(self, failure: FailedRequest) -> bool:
        """Whether the server had taken on the request.

        A server that has closed its listener may also close its idle connections, and discard what has just arrived
        on them. HTTP allows that, and clients retry. It does not apply to a connection that the server still serves.
        """
        if failure.status or failure.read is None:
            return bool(failure.status)
        is_still_served = failure.previous is not None and failure.previous > self.last_listening
        return failure.read < self.last_listening or is_still_served or self.was_killed

    def _ancestors(self, process: ObservedProcess) -> Iterator[ObservedProcess]:
        by_pid = {other.pid: other for other in self.processes}
        while process.parent in by_pid:
            process = by_pid[process.parent]
            yield process
