"""Records the requests of a user's Locust file, which Locust loads unchanged together with this one."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import gevent
from locust import FastHttpUser, HttpUser, clients, events
from locust import exception as errors
from locust.contrib import fasthttp
from locust.env import Environment
from locust.runners import Runner
from locust.stats import StatsError

from swarm_loadgen import locustfiles
from swarm_loadgen.config import REQUESTS_FILE, UserLocustfile
from swarm_loadgen.control import ControlProbe
from swarm_loadgen.http_client import Settings
from swarm_loadgen.locust_events import mask_of, record_of_event
from swarm_loadgen.masking import printable
from swarm_loadgen.placeholders import redact_url, redact_urls
from swarm_loadgen.record_files import FLUSH_SECONDS
from swarm_loadgen.targets import Targets
from swarm_loadgen.task_routing import follow_tasks
from swarm_loadgen.user_connections import UserConnections

_BEFORE_KILL_SECONDS = 0.1
_CONTROL_FLOW = (
    errors.StopUser,
    errors.InterruptTaskSet,
    errors.RescheduleTask,
    errors.RescheduleTaskImmediately,
    getattr(errors, "StopTest", errors.StopUser),  # older versions of Locust lack it
)


class Recorder:
    """Numbers the requests as they end, and writes the same files as the built-in loads."""

    def __init__(self, environment: Environment, connections: UserConnections) -> None:
        self._environment = environment
        self._connections = connections
        self._runner = cast(Runner, environment.runner)
        role = locustfiles.ROLE
        self._role = role
        self._records = role.open_records(Path(locustfiles.CONFIG.results, REQUESTS_FILE))
        self._control = ControlProbe(locustfiles.CONFIG, Settings(), role) if role.writes_results else None
        # The listeners of a user's file may send requests on the master, too.
        self._prefix = locustfiles.CONFIG.run_id + ("" if role.sends_requests else "-master")
        self._greenlets = [gevent.spawn(self._flush_forever)]
        self._started = time.time()
        self._finished = self._in_flight = 0
        self._is_closed = False
        if locustfiles.CONFIG.stop_file and role.writes_results:
            gevent.spawn(self._quit_at_stop_file)

    def on_request(self, **event: Any) -> None:
        if not self._is_closed:
            self._finished += 1
            request_id = f"{self._prefix}-{self._role.share.number(self._finished):06d}"
            record = record_of_event(event, request_id, str(self._environment.host), self._started)
            self._records.write(self._connections.complete(record))

    def on_stopping(self, **_: Any) -> None:
        """Count the remaining users just before Locust kills them: a request that is killed fires no event."""
        delay = max((self._environment.stop_timeout or 0.0) - _BEFORE_KILL_SECONDS, 0.0)
        self._greenlets.append(gevent.spawn_later(delay, self._count_in_flight))

    def on_stop(self, **_: Any) -> None:
        self._is_closed = True
        gevent.killall(self._greenlets)
        self._role.wait_for_workers()
        self._records.close()
        if self._control is not None:
            self._control.stop()
        kinds = sorted({_client_kind(user_class) for user_class in self._environment.user_classes})
        summary = {"requested": self._finished, "in_flight": self._in_flight, "clients": kinds}
        self._role.report(Path(locustfiles.CONFIG.results), summary)

    def _count_in_flight(self) -> None:
        self._in_flight = len(self._runner.user_greenlets)

    def _quit_at_stop_file(self) -> None:
        while not Path(locustfiles.CONFIG.stop_file).exists():
            gevent.sleep(FLUSH_SECONDS)
        self._runner.quit()

    def _flush_forever(self) -> None:
        while True:
            gevent.sleep(FLUSH_SECONDS)
            self._records.flush()


def _client_kind(user_class: type) -> str:
    return next((kind for kind in (FastHttpUser, HttpUser) if issubclass(user_class, kind)), user_class).__name__


def _recording_exit(original: Callable[..., bool], on_request: Callable[..., None]) -> Callable[..., bool]:
    """Wrap `__exit__` of a `catch_response` block, for which Locust fires no event if the block raises.

    A block may raise on a proxy's error page instead of JSON. For Locust's control-flow exceptions, the status decides.
    """

    def exit_and_record(response: Any, kind: object, error: object, traceback: object) -> bool:
        if kind is not None and response._manual_result is None and not isinstance(error, errors.ResponseError):
            # gevent's Timeout is not an Exception.
            is_failure = isinstance(error, Exception | gevent.Timeout) and not isinstance(error, _CONTROL_FLOW)
            failure = error if is_failure else None
            try:
                response.raise_for_status()
            except fasthttp.FAILURE_EXCEPTIONS as status_error:
                failure = status_error
            on_request(**{**response.request_meta, "exception": failure})
        return original(response, kind, error, traceback)

    return exit_and_record


def _mask_reports(environment: Environment) -> None:
    """Remove the secrets of URLs and the requests' values from the names, errors and exceptions in Locust's reports."""
    # Listeners run in order, and Locust's own listener does not receive the response.
    current: dict[str, Any] = {}
    environment.events.request._handlers.insert(0, lambda **event: current.update(response=event.get("response")))
    stats = environment.stats
    runner = cast(Runner, environment.runner)
    log_request = stats.log_request
    log_error = stats.log_error
    log_exception = runner.log_exception

    def masked_request(method: str, name: str, response_time: int, content_length: int) -> None:
        log_request(method, redact_url(str(name)), response_time, content_length)

    def masked_error(method: str, name: str, error: Exception | str | None) -> None:
        text = redact_urls(StatsError.parse_error(error), str(name))
        log_error(method, redact_url(str(name)), printable(mask_of(current.get("response"))(text)))

    def masked_exception(node_id: str, msg: str, formatted_tb: str) -> None:
        log_exception(node_id, redact_urls(msg), redact_urls(formatted_tb))

    stats.log_request = masked_request  # type: ignore[method-assign]
    stats.log_error = masked_error  # type: ignore[method-assign]
    runner.log_exception = masked_exception  # type: ignore[method-assign]


@events.test_start.add_listener  # type: ignore[untyped-decorator]
def start(environment: Environment, **_: Any) -> None:
    connections = UserConnections(str(environment.host))
    connections.observe()
    if cast(UserLocustfile, locustfiles.CONFIG.workload).follows_tasks:
        follow_tasks(str(environment.host), Targets(Path(locustfiles.CONFIG.targets_file)))
    _mask_reports(environment)
    recorder = Recorder(environment, connections)
    for manager in (clients.ResponseContextManager, fasthttp.ResponseContextManager):
        manager.__exit__ = _recording_exit(manager.__exit__, recorder.on_request)  # type: ignore[method-assign]
    environment.events.request.add_listener(recorder.on_request)  # type: ignore[no-untyped-call]
    environment.events.test_stopping.add_listener(recorder.on_stopping)  # type: ignore[no-untyped-call]
    environment.events.test_stop.add_listener(recorder.on_stop)  # type: ignore[no-untyped-call]
