"""Records the requests of a user's Locust file, which Locust loads unchanged together with this one."""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, cast

import gevent
from locust import events
from locust import exception as errors
from locust.contrib import fasthttp
from locust.env import Environment
from locust.runners import Runner

from swarm_loadgen import locustfiles, patches
from swarm_loadgen.config import REQUESTS_FILE, UserLocustfile
from swarm_loadgen.control import ControlProbe
from swarm_loadgen.crawl.leads import Leads
from swarm_loadgen.http_client import Settings
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.record_files import FLUSH_SECONDS
from swarm_loadgen.sweep.context import current_sweep
from swarm_loadgen.sweep.created import CreatedRecords
from swarm_loadgen.sweep.sweeper import Sweeper
from swarm_loadgen.user_file.connections import UserConnections
from swarm_loadgen.user_file.events import record_of_event, url_of
from swarm_loadgen.user_file.hosts import HTTP_USERS, assign_hosts
from swarm_loadgen.user_file.locust_reports import LocustReports
from swarm_loadgen.user_file.nodes import Nodes
from swarm_loadgen.user_file.options import control_options, hold_last_stage
from swarm_loadgen.user_file.pytest_style import collect_users
from swarm_loadgen.user_file.reads import Reads, is_good_read
from swarm_loadgen.user_file.report_files import ReportFiles, send_report
from swarm_loadgen.user_file.request_defaults import apply_request_defaults
from swarm_loadgen.user_file.routing import redirect_connections
from swarm_loadgen.user_file.site import Site
from swarm_loadgen.user_file.task_errors import TaskErrors
from swarm_loadgen.user_file.users import Users, user_of

_CONTROL_FLOW = (
    errors.StopUser,
    errors.InterruptTaskSet,
    errors.RescheduleTask,
    errors.RescheduleTaskImmediately,
    getattr(errors, "StopTest", errors.StopUser),  # older versions of Locust lack it
)


class Recorder:
    """Numbers the requests as they end, and writes the same files as the built-in loads."""

    def __init__(self, environment: Environment, connections: UserConnections, site: Site) -> None:
        self._environment = environment
        self._connections = connections
        self._runner = cast(Runner, environment.runner)
        self.users = Users(self._runner)
        self.errors = TaskErrors(locustfiles.USER_FILE)
        self.reads = Reads(site)
        self.leads = Leads()
        self.created = CreatedRecords()
        role = locustfiles.ROLE
        self._role = role
        self._records = role.open_records(Path(locustfiles.CONFIG.results, REQUESTS_FILE))
        self._control = ControlProbe(locustfiles.CONFIG, Settings(), role) if role.writes_results else None
        # The listeners of a user's file may send requests on the master, too.
        self._prefix = locustfiles.CONFIG.run_id + ("" if role.sends_requests else "-master")
        self._greenlets = [gevent.spawn(self._flush_forever)]
        self._started = time.time()
        self._finished = 0
        self._is_closed = False
        if locustfiles.CONFIG.stop_file and role.writes_results:
            gevent.spawn(self._quit_at_stop_file)

    def on_request(self, **event: Any) -> None:
        if self._is_closed:
            return
        self._finished += 1
        request_id = f"{self._prefix}-{self._role.share.number(self._finished):06d}"
        record = record_of_event(event, request_id, _load().host, self._started, _load().accepted)
        record.in_start = self.users.is_starting(gevent.getcurrent()) or None
        if record.request_class != ANSWERED:
            record.follows = self.users.note_failure(request_id)
        self.errors.on_response(record, event.get("response"))
        # Only the shutdown check of a local cluster needs the credentials.
        if _load().ports.is_isolated:
            self.reads.on_response(record, event.get("response"))
            self._note_lead(record, event.get("response"))
            self.created.learn(record, event.get("response"))
        self._records.write(self._connections.complete(record))

    def _note_lead(self, record: ClientRecord, response: Any) -> None:
        user = user_of(gevent.getcurrent(), self._runner)
        is_json = is_good_read(record) and record.shape and "json" in record.shape.media_type
        if is_json and user and hasattr(response, "request"):
            self.leads.learn(type(user).__name__, url_of(response.request), response.content or b"")

    def on_stopping(self, **_: Any) -> None:
        self._greenlets.append(gevent.spawn(self.users.end_after, locustfiles.CONFIG.read_timeout))

    def wait_for_sweeps(self, sweeper: Sweeper, **_: Any) -> None:
        """The last sweeps follow the load's users. Their copies would slow the control target down."""
        if sweeper.has_begun:
            self._role.wait_for_workers()
            if self._control is not None:
                self._control.stop()
            sweeper.outlast_load()

    def on_stop(self, **_: Any) -> None:
        self._is_closed = True
        gevent.killall(self._greenlets)
        if self._role.sends_requests:
            send_report(self._runner, self.users.counts(), self.errors.take(), self.reads.of_site())
        self._role.wait_for_workers()
        self._records.close()
        if self._control is not None:
            self._control.stop()
        kinds = sorted({_client_kind(user_class) for user_class in self._environment.user_classes})
        summary = {"requested": self._finished, "in_flight": self.users.unfinished, "clients": kinds}
        self._role.report(Path(locustfiles.CONFIG.results), summary)

    def _quit_at_stop_file(self) -> None:
        # Locust ignores its own time limit if the file has a load shape.
        has_shape = self._environment.shape_class is not None
        deadline = time.monotonic() + locustfiles.CONFIG.deadline
        while not Path(locustfiles.CONFIG.stop_file).exists():
            if has_shape and time.monotonic() > deadline:
                break
            gevent.sleep(FLUSH_SECONDS)
        self._runner.quit()

    def _flush_forever(self) -> None:
        while True:
            gevent.sleep(FLUSH_SECONDS)
            self._records.flush()
            if self._role.sends_requests:
                send_report(self._runner, self.users.counts(), self.errors.take())


def _load() -> UserLocustfile:
    return cast(UserLocustfile, locustfiles.CONFIG.workload)


def _client_kind(user_class: type) -> str:
    return next((kind for kind in HTTP_USERS if issubclass(user_class, kind)), user_class).__name__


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
            sweep = current_sweep()
            listener = sweep.on_request if sweep else on_request
            listener(**{**response.request_meta, "exception": failure})
        return original(response, kind, error, traceback)

    return exit_and_record


@functools.cache
def _connect_to_cluster(environment: Environment) -> tuple[UserConnections, Site]:
    nodes = Nodes(_load(), locustfiles.CONFIG.targets_file, lambda: locustfiles.ROLE.share)
    site = assign_hosts(environment, _load(), nodes)
    connections = UserConnections(_load().host)
    connections.observe()
    redirect_connections(site, nodes)
    apply_request_defaults(locustfiles.CONFIG, _load(), site)
    return connections, site


def prepare(environment: Environment, runner: Runner, **_: Any) -> None:
    # A remote worker receives its configuration later.
    if hasattr(locustfiles, "CONFIG"):
        _connect_to_cluster(environment)
    if environment.shape_class is not None:
        hold_last_stage(environment.shape_class)
    if locustfiles.ROLE.writes_results:
        workers = locustfiles.CONFIG.workers
        ReportFiles(Path(locustfiles.CONFIG.results), workers.count if workers else 1).listen(runner)


def start(environment: Environment, **_: Any) -> None:
    LocustReports(_load().accepted).filter(environment)
    recorder = Recorder(environment, *_connect_to_cluster(environment))
    recorder.users.observe()
    environment.events.user_error.add_listener(recorder.errors.on_error)  # type: ignore[no-untyped-call]
    patches.BLOCK_EXIT.replace(lambda original: _recording_exit(original, recorder.on_request))
    environment.events.request.add_listener(recorder.on_request)  # type: ignore[no-untyped-call]
    environment.events.test_stopping.add_listener(recorder.on_stopping)  # type: ignore[no-untyped-call]
    environment.events.test_stop.add_listener(recorder.on_stop)  # type: ignore[no-untyped-call]
    if locustfiles.ROLE.writes_results and not _load().only_sweeps:
        sweeper = Sweeper(environment, locustfiles.CONFIG, recorder.leads, recorder.created, recorder.reads)
        patches.listen_first(environment.events.test_stop, functools.partial(recorder.wait_for_sweeps, sweeper))
        gevent.spawn(sweeper.serve)


def sweep_without_load(environment: Environment, **_options: Any) -> None:
    """Locust would start its users after this listener."""
    if _load().only_sweeps:
        _, site = _connect_to_cluster(environment)
        Sweeper(environment, locustfiles.CONFIG, Leads(), CreatedRecords(), Reads(site)).serve()
        os._exit(0)


patches.PYTEST_USERS.wrap(collect_users)
events.init_command_line_parser.add_listener(control_options)  # type: ignore[no-untyped-call]
# These run before the file's own listeners, which may send requests.
patches.listen_first(events.init, prepare)
patches.listen_first(events.test_start, start)
events.test_start.add_listener(sweep_without_load)  # type: ignore[no-untyped-call]
