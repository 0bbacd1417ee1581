"""What the probe saw during one stop, and which of its requests count as abandoned. Pure."""

from __future__ import annotations

import http
from collections.abc import Mapping, Sequence

from msgspec import Struct, field, structs

from pytest_swarm.checks.shutdown.processes import ProcessTree

SUSPENSION_SECONDS = 1.5
"""How long requests are suspended after the signal, unless the test names its longest request."""
SLOW_SECONDS = 0.1
"""The latency above which a route keeps its own requests in flight, which then overrule the suspensions."""
WAITED_SECONDS = 0.9
"""The time after the signal beyond which a server that cuts its requests counts as having waited for them."""
INSTANT_SECONDS = 0.01
_DEPENDENCY = "dependency"
_LAST_SECONDS = 1.0
_CONNECT_SECONDS = 1.0
"""How long after the signal the probe opens connections."""
_SEPARATE_SECONDS = 0.5
_SUSPENSION_ERRORS = {"head": (500, 502, 504), "body": (502, 504)}
"""The statuses that fail each kind of suspension. A route that takes no upload may always return 500 for a body."""


class FailedRequest(Struct, frozen=True):
    """A request without a complete response, or with a status of 500 or more. Times are seconds since the signal."""

    sent: float
    read: float | None
    """When the kernel first showed that the server had read the request; None if the server never kept it waiting."""
    ended: float
    status: int
    is_complete: bool
    previous: float | None = None
    """When the previous request on its connection was sent."""
    client: str = ""
    """The client's label in the chart."""
    was_connected_early: bool = False
    """Whether the client connected before the signal, and sent its first request after it."""

    @property
    def is_first_follow_up(self) -> bool:
        """Whether this was its connection's first request after the signal, and no response had begun.

        A correct server may have promised keep-alive before the signal, and then not wait for one more request.
        """
        return self.previous is not None and self.previous <= 0 < self.sent and not self.status


class RequestRun(Struct, frozen=True):
    """Successive requests of one busy client that all succeeded, or were all rejected."""

    client: str
    sent: float
    ended: float
    is_rejected: bool
    count: int


class SuspendedRequest(Struct, frozen=True):
    """A request that the kernel showed in flight at the signal."""

    kind: str
    sent: float
    ended: float
    was_released: bool
    """Whether the request was still in flight when the probe released it. If not, the server ended it earlier."""
    status: int
    """The response's status; 0 without a complete response."""


class ObservedStop(ProcessTree, frozen=True, kw_only=True):
    """One stop of one task. Times are seconds since the signal."""

    request: int
    """The index of the planned request that the task served."""
    port: int
    status: int
    latency: float
    signal: str
    exit_seconds: float
    was_killed: bool
    signalled: float = 0.0
    """In seconds since the epoch."""
    logged: str = ""
    """The task's error at a stop that abandoned requests."""
    is_close_delimited: bool = False
    """Whether a cut body of the route would look complete."""
    server_header: str = ""
    shell: tuple[str, ...] = ()
    """The command of a shell in the image."""
    suspensions: tuple[SuspendedRequest, ...] = ()
    suspension_obstacle: str | None = None
    """Why the kernel did not let the probe suspend a response."""
    dependency_obstacle: str | None = None
    """Why the probe could not suspend a request at a dependency."""
    has_failed_control: bool = False
    """Whether a suspension at the dependency failed requests without a signal, so that only clients were suspended."""
    suspensions_past_pause: tuple[SuspendedRequest, ...] = ()
    """The suspensions that began during a pause, and lasted until the server reacted. They never count as abandoned."""
    failures: tuple[FailedRequest, ...] = ()
    runs: tuple[RequestRun, ...] = ()
    completed: int = 0
    """The busy clients' requests that the server had read before the signal, and finished after it."""
    rejected: int = 0
    """The requests that were sent after the signal, and got an error response. A server may refuse new work."""
    trapped: Mapping[str, int] = field(default_factory=dict)
    """The status for each keep-alive client whose connection stayed open although it only returned errors."""
    rejects_only_route: bool = False
    """Whether the route returned 503 after the signal, while another path did not."""
    last_completed: float = 0.0
    last_listening: float = 0.0
    """When the listening sockets were last all open."""
    first_closed: float = 0.0
    """When a listening socket was first seen closed. On overloaded cores, this may be far from `last_listening`."""
    last_new: float = 0.0
    """When the last request was sent that the server read from a new connection."""
    last_reused: float = 0.0
    """When the last request was sent that the server read from a keep-alive connection."""
    exit_code: int | None = None
    was_signalled_again: bool = False
    """Whether the orchestrator also stopped the task, because its healthcheck failed during the stop."""
    longest_request: float = 0.0
    """The longest request that must survive, if the test names one."""
    path_reuses_connections: bool = False
    """Whether the tested clients keep connections to the task open, and so would go on using them during a pause."""
    path_lacks_keep_alive: bool = False
    """Whether it is known that no keep-alive client reaches the task."""

    @property
    def abandoned(self) -> int:
        return len(self.dropped) + len(self.errors) + len(self.trapped_clients) + len(self.lost_suspensions)

    @property
    def server_has_handler(self) -> bool:
        """Whether the server handles the signal, both before and after receiving it."""
        if self.exit_code == 0 and self.launcher is None:
            return True  # an interpreter drops its handlers during an orderly exit, too
        # Node catches every SIGTERM. If the program has no handler, Node then stops catching it, and raises it again.
        later = [process for process in self.later_processes if process.pid == self.server.pid]
        return all(process.handles_signal for process in (self.server, *later))

    @property
    def has_evidence(self) -> bool:
        """Whether the server was seen to wait for a request that must survive."""
        return bool(self.finished_suspensions) or (self.route_shows_waiting and self.latency >= self.longest_request)

    @property
    def dependency_suspension(self) -> SuspendedRequest | None:
        """The request whose handler was waiting for another service at the signal."""
        return _at_dependency(self.suspensions)

    @property
    def finished_suspensions(self) -> list[SuspendedRequest]:
        return list(filter(self._is_finished, _deciding(self.suspensions)))

    @property
    def failed_suspensions(self) -> list[SuspendedRequest]:
        """The suspensions that got an error because what they need was gone, such as a pool or a proxy's backend."""
        return list(filter(self.has_error, self.suspensions))

    def has_error(self, suspension: SuspendedRequest) -> bool:
        """Whether it got an error. A 503 to a slow client is allowed: the server waited, and then rejected it."""
        if suspension.kind != _DEPENDENCY:
            return suspension.status in _SUSPENSION_ERRORS.get(suspension.kind, ())
        if suspension.was_released and self._may_be_health_signal(suspension.status):
            return False
        return suspension.status >= http.HTTPStatus.BAD_REQUEST and suspension.status != self.status

    def _is_finished(self, suspension: SuspendedRequest) -> bool:
        return suspension.was_released and suspension.status > 0 and not self.has_error(suspension)

    @property
    def gave_up_seconds(self) -> float:
        """When the server ended a suspension for which it had waited, even if it finished another; 0 if it did not."""
        early = [each.ended for each in self.suspensions if not each.was_released and each.ended >= WAITED_SECONDS]
        return min(early, default=0.0)

    def is_repaired_by(self, other: ObservedStop) -> bool:
        """Whether the other stop is correct, and ends no request that this one leaves alone until SIGKILL."""
        shortens = self.was_killed and 0 < other.gave_up_seconds < self.first_loss
        return other.has_evidence and not (other.abandoned or shortens)

    @property
    def hidden_cut_seconds(self) -> float:
        """When the server cut its in-flight requests after a pause; 0 if it was not seen to."""
        suspensions = _deciding(self.suspensions_past_pause)
        if any(map(self._is_finished, suspensions)):
            return 0.0
        if self.latency >= SLOW_SECONDS and not _at_dependency(suspensions):
            return min((failure.ended for failure in self.cut_after_pause), default=0.0)
        return max((each.ended for each in suspensions if not each.status or self.has_error(each)), default=0.0)

    @property
    def is_hidden_cut_certain(self) -> bool:
        """Whether the cut after a pause is a fault for certain, and not a server that cuts only slow clients."""
        had_handlers_in_flight = self.latency >= SLOW_SECONDS or _at_dependency(self.suspensions_past_pause) is not None
        return had_handlers_in_flight or not self.server.handles_signal

    @property
    def route_shows_waiting(self) -> bool:
        """Whether the route's own requests prove that the server waits for its handlers, if not for its buffers.

        A fast route's requests may end by luck before the exit, unless the server is already rejecting new ones.
        """
        is_slow = self.latency >= (INSTANT_SECONDS if self.rejected else SLOW_SECONDS)
        has_cut_later = any(each.ended > self.latency + WAITED_SECONDS for each in self.cut_suspensions)
        return is_slow and self.completed > 0 and not (self.is_close_delimited or self.dropped or has_cut_later)

    @property
    def cut_suspensions(self) -> list[SuspendedRequest]:
        return [each for each in _deciding(self.suspensions) if not each.status]

    @property
    def lost_suspensions(self) -> list[SuspendedRequest]:
        """The failed suspensions, and the cut ones if the server finished none although a correct server would have."""
        if self.dependency_suspension is not None:
            return [*self.failed_suspensions, *self.cut_suspensions]
        is_excused = self.finished_suspensions or self.route_shows_waiting or self.suspension_obstacle
        return [*self.failed_suspensions, *([] if is_excused else self.cut_suspensions)]

    @property
    def dropped(self) -> list[FailedRequest]:
        """The busy clients' cut requests that count as abandoned."""
        return [failure for failure in self._cut if self._could_be_sent(failure) and self._has_real_client(failure)]

    @property
    def lost_by_keep_alive(self) -> int:
        """The losses that would count if keep-alive clients reached the task."""
        return structs.replace(self, path_lacks_keep_alive=False).abandoned - self.abandoned

    @property
    def cut_after_pause(self) -> list[FailedRequest]:
        """The cut requests that would count if the tested path had sent them."""
        return [failure for failure in self._cut if not self._could_be_sent(failure)]

    @property
    def errors(self) -> list[FailedRequest]:
        """The error responses to requests that the server had read before the signal."""
        return [
            failure
            for failure in self.failures
            if failure.is_complete and failure.read is not None and failure.read < 0 < failure.ended
            if not self._may_be_health_signal(failure.status)
        ]

    @property
    def trapped_clients(self) -> dict[str, int]:
        if self.path_lacks_keep_alive:
            return {}
        return {
            client: status
            for client, status in self.trapped.items()
            if not (self.rejects_only_route and self._may_be_health_signal(status))
        }

    @property
    def first_loss(self) -> float:
        """When the first request was lost. The suspensions are lost only with the last of them."""
        moments = [failure.ended for failure in (*self.dropped, *self.errors)]
        if self.lost_suspensions:
            moments.append(max(each.ended for each in self.lost_suspensions))
        return min(moments, default=0.0)

    @property
    def waited_seconds(self) -> float:
        """How long a request from before the signal was seen to stay in flight."""
        cut = [failure.ended for failure in self.dropped if failure.sent <= 0]
        return max([self.last_completed, *cut, *(each.ended for each in _deciding(self.suspensions))])

    @property
    def accepting_seconds(self) -> float:
        """How long the server accepted connections after the signal. It may stop while its listener is still open."""
        observable = min(self.last_listening, _CONNECT_SECONDS)
        is_listener_in_use = self.last_new > max(0.0, observable - self.latency - _SEPARATE_SECONDS)
        return self.last_listening if is_listener_in_use else self.last_new

    @property
    def has_paused(self) -> bool:
        """Whether the task went on serving for a while, and then began to stop."""
        has_ignored_signal = self.was_killed and self.is_near_exit(self.accepting_seconds)
        return self.accepting_seconds >= WAITED_SECONDS and not has_ignored_signal

    @property
    def has_stopped_listening(self) -> bool:
        """Whether the server closed its listening socket as a separate step, before its exit."""
        return self.last_listening < self.exit_seconds - _SEPARATE_SECONDS

    def is_near_exit(self, moment: float) -> bool:
        """Whether a request that was sent at this moment after the signal was among the last before the exit."""
        return moment > max(0.0, self.exit_seconds - self.latency - _LAST_SECONDS)

    @property
    def _cut(self) -> list[FailedRequest]:
        incomplete = [failure for failure in self.failures if failure.ended > 0 and not failure.is_complete]
        return [failure for failure in incomplete if self._was_taken_on(failure) and not failure.is_first_follow_up]

    def _was_taken_on(self, failure: FailedRequest) -> bool:
        """Whether the server owed the request a response.

        A server that has closed its listener may also close its idle connections, and discard what has just arrived
        on them. HTTP allows that, and clients retry. It does not apply to a connection that the server still serves.
        """
        if failure.read is None and not failure.status:
            last_alike = self.last_new if failure.previous is None else self.last_reused
            # The server's workers may all be in use during the last second.
            never_stopped = last_alike >= SUSPENSION_SECONDS and not self.has_stopped_listening
            was_serving = never_stopped or self.is_near_exit(last_alike)
            return self.was_killed and was_serving and failure.ended >= self.exit_seconds
        read = failure.sent if failure.read is None else failure.read
        is_still_served = failure.previous is not None and failure.previous > self.first_closed + _SEPARATE_SECONDS
        if read <= 0 or is_still_served:
            return True
        if self.was_killed:
            # A connection that opens just as the listener closes may hang by chance, and no orchestrator sends one.
            was_connected = failure.previous is not None or failure.was_connected_early
            return was_connected or self.is_near_exit(self.last_new)
        if self.latency < SLOW_SECONDS and self.suspensions and not self.has_paused:
            return False  # the suspensions show the same without a race
        return failure.status > 0 or read < self.last_listening

    def _could_be_sent(self, failure: FailedRequest) -> bool:
        """Whether the tested path could send the request. A pause outlasts routes to a task, but not connections."""
        return failure.sent <= 0 or not self.has_paused or self.path_reuses_connections

    def _has_real_client(self, failure: FailedRequest) -> bool:
        """Return whether the service's real clients could have had this failure."""
        # Until the listener closes, the same request could have come on a new connection.
        needs_keep_alive = failure.previous is not None and failure.sent > max(0.0, self.first_closed)
        return not (needs_keep_alive and self.path_lacks_keep_alive)

    def _may_be_health_signal(self, status: int) -> bool:
        """Whether the status may be a health route's correct 503. With the listener closed, no other path can tell."""
        return self.latency < INSTANT_SECONDS and status == http.HTTPStatus.SERVICE_UNAVAILABLE


def _at_dependency(suspensions: Sequence[SuspendedRequest]) -> SuspendedRequest | None:
    return next((each for each in suspensions if each.kind == _DEPENDENCY), None)


def _deciding(suspensions: Sequence[SuspendedRequest]) -> Sequence[SuspendedRequest]:
    """Return the suspensions that decide the result: a handler in flight overrules the slow clients."""
    handler = _at_dependency(suspensions)
    return suspensions if handler is None else [handler]
