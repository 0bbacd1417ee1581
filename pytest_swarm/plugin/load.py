"""The `load` fixture: measures a service in a swarm while a test changes it."""

from __future__ import annotations

import dataclasses
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Annotated, TypeAlias, Unpack

import pytest

from pytest_swarm.analysis.budget import breach_report
from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings, until_stopped
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import UpdatePolicy
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.keyword_files import with_files_read
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import ChangeOutcome, Location, Result
from pytest_swarm.measure.result_files import save_files
from pytest_swarm.measure.series import Series, require_locustfile
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.plugin.run import BudgetBroken, Run
from pytest_swarm.runtime.arguments import read, reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    from pytest_swarm.stack.stack import Stack

__tracebackhide__ = is_expected


def _read_service(name: str, value: object) -> object:
    if isinstance(value, Mapping):
        from pytest_swarm.stack.stack import Stack  # a test without a stack does not import it

        if isinstance(value, Stack):
            return value
    return read(name, value, Service | str)


ServiceOrStack: TypeAlias = Annotated["Service | Stack | str", _read_service]


class LoadRun(Run):
    """One load on a service. It runs inside the `with` block, and the results are available after it."""

    def __init__(self, measurement: Measurement[ServiceTarget], *, fails_unproven: bool = True) -> None:
        super().__init__(measurement)
        self._fails_unproven = fails_unproven
        self._with_block: TracebackType | None = None  # where pytest shows a failure of the shutdown check
        self._target = measurement.target
        self.cluster: Swarm = self._target.swarm
        self.service: Service = self._target.service
        self.entrance: Service = self._target.entrance
        self.run_id = self._target.run_id

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        __tracebackhide__ = True
        caller = sys._getframe(1)
        self._with_block = TracebackType(None, caller, caller.f_lasti, caller.f_lineno)
        has_failed_step = any(operation.has_failed for operation in self.operations[-1:])
        if isinstance(error, OperationFailed | DeadlineExceeded) and has_failed_step:
            self._conclude(error)
            return
        super().__exit__(kind, error, trace)
        if self.unproven_reasons and self._fails_unproven:
            raise InvalidRun(self.explain())
        if self.unproven_reasons:
            warn(f"{self.name} is {self.verdict}", self.location)

    def _conclude(self, error: Exception) -> None:
        """Let the load end after a failed operation, and add the verdict to the error, which the test may expect."""
        try:
            self._result = self._measurement.finish(ChangeOutcome(str(error)))
        except (InvalidRun, LoadFailed, DeadlineExceeded) as second:
            error.add_note(f"The load has no result: {second}")
            return
        if self._result.status in self._invalid:
            raise InvalidRun(self.explain()) from None
        error.add_note(self.explain())

    def revise(self, result: Result) -> None:
        """Replace the result with one that a check has completed after the load, and renew `breach` with it."""
        self._result = save_files(result)
        if not self.broken:
            return
        if self.breach is None:
            self.breach = BudgetBroken().with_traceback(self._with_block)
        self.breach.args = (breach_report(self.broken, self.explain()),)

    @property
    def folder(self) -> Path:
        """The folder with the run's files. After the `with` block, this waits until Locust has written its reports."""
        self._target.close()
        return super().folder

    @property
    def policy(self) -> UpdatePolicy:
        """The service's update policy when the load began."""
        return self._target.policy

    @property
    def operations(self) -> list[Operation]:
        """The operations and faults during the load, including faults that began earlier."""
        return self._target.operations


@reads_arguments
class Load:
    """The `load` fixture: call it with a service or a stack to get a run."""

    def __init__(self, series: Series, *, fails_unproven: bool = True) -> None:
        self._series = series
        self._fails_unproven = fails_unproven
        self.runs: list[LoadRun] = []

    def __call__(
        self,
        service: ServiceOrStack,
        *,
        through: Service | str | None = None,
        expect_change: bool = True,
        **settings: Unpack[LoadOptions],
    ) -> LoadRun:
        """Prepare a load on a service or a stack. The load runs inside the `with` block, which makes the change.

        There are three kinds of load:

        - A closed load has `users`, each of which sends its next request when the previous one has ended.
        - An open load has a `rate`, and keeps that schedule even if the service stalls.
        - A `locustfile` runs your own Locust file. The settings of a single request, such as `method`, do not apply.

        A load without a number of `requests` or a `duration` lasts until five seconds after the block, and at most an
        hour. Any other load ends by itself, and must outlast the change. Times are seconds, or texts such as `"30s"`.

        Args:
            service: A `Service`, its name, or a `Stack`. For a stack, the requests go to the service that publishes
                `port`, the port of `url`, or that of the Locust file's `host`. Otherwise they go to the application if
                it publishes a port, or else to its proxy.
            through: A proxy, or its name, that receives the requests and forwards them to the service.
            expect_change: Whether a run is unproven if nothing changed during it.

        Keyword Args: Most tests need only these
            locustfile: The path of your Locust file, which runs unchanged. Its `duration` begins with the block.
            users: The number of clients in a closed load, or of a Locust file's users (default: 10).
            rate: Requests per second, on a fixed schedule: an open load. Latency counts from when a request was due.
            path: The path and query, if there is no `url` (default: `"/"`). With a Locust file, it names the request of
                the shutdown check.
            expect: The successful statuses, such as `307`, `(200, 404)` or `"200-399"` (default: 2xx). Redirects are
                not followed, but without `expect`, a load on `/` moves to the page of the same origin to which that
                redirects. For a Locust file, the error statuses to accept, also by route: `{"POST /bookings": 409}`.

        Keyword Args: A Locust file
            env: Environment variables for the Locust file.
            options: Further arguments for Locust's command line, such as `"--spawn-rate 2"`.
            tags: Run only the Locust tasks with one of these tags.
            exclude_tags: Leave out the Locust tasks with one of these tags.
            before: How long a Locust file's users measure the old version before the change (default: 4 s).
            sweep: Each task of a Locust file also runs in each state of a stack's release, and writes data there.
                `False` turns that off.
            crawl: The test also follows the application's links, calls the reads of its OpenAPI document, and submits
                its forms, in twins of the stack. Without a Locust file, it starts at `path`. `False` turns that off.
            exclude_paths: Patterns such as `"/admin/*"` for the paths that `crawl` must not request.

        Keyword Args: Where the requests go
            url: The URL as users request it, which sets the scheme, the path, and the name in the `Host` header and in
                TLS. Requests go to its port if that is published. It replaces a Locust file's `host`.
            scheme: `"http"` (the default) or `"https"`, if there is no `url`. Any certificate is then accepted.
            port: The published port that gets the requests (default: the first one).
            targets: The nodes that get requests, in turn: `"one-node"` (the default: the first, or another once that is
                killed), `"all-nodes"`, `"task-nodes"` (those that run a task), or node names. For host-mode ports,
                nodes without a task are skipped. With a Locust file, each new connection goes to the next node.
            connect_to: Connect to another address than that of `url`, as curl does: `"shop.example:443::8443"`.
            insecure: Accept any TLS certificate. Otherwise it must be valid for the host of `url`.
            cacert: The CA certificates to verify the server with: the `Path` of a PEM file, or its text.

        Keyword Args: The request
            method: The HTTP method (default: GET, or POST with a body).
            headers: The headers of each request. With a Locust file, they add to or replace those of the file.
            body: The body, as text or bytes. It is sent as it is, so give its Content-Type in `headers`.
            json: A value to send as a JSON body, with that Content-Type.
            body_bytes: The size of the filler that a POST, PUT or PATCH without a body sends (default: 1).
            body_seconds: Spread the upload of the body over this time, as a slow client does.
            cookies: Give each client a cookie jar.

        Keyword Args: What counts as a success
            contains: Text that a response must contain.
            until: Text that a response must end with, ignoring whitespace. Without it, a stream that a stopping task
                ends early but cleanly counts as a success.
            status_only: Infer no losses from other content, such as a maintenance page with the status 200.
            assets: With a `rate`, also request the page's scripts, styles and images, up to five times per second. With
                a Locust file, a missing script or style fails the release instead of warning.
            read_back: The path at which to read each write back, such as `"/orders/{id}"`. `{id}` in the request's
                path, headers and body becomes a unique marker. An acknowledged write must appear at this path, and must
                still be there at the end. `run.writes` has the counts.
            read_back_contains: Text that shows a write as stored, or its job as done.
            read_back_timeout: How long an acknowledged write may take to appear (default: 30 s).
            longest_request: How long a request must survive a task's stop signal in the shutdown check.

        Keyword Args: The length and the pace
            requests: How many requests a closed load sends in total (default: 500). With `None`, which is the default
                for a stack, it outlasts the block.
            duration: How long a load with `rate`, `users` or `locustfile` lasts.
            deadline: The time after which a closed load sends no further request (default: 300 s).
            failure_pause: How long a client of a closed load pauses after a failed request (default: 0.2 s).
            late_after: How far a request of an open load may fall behind its schedule (default: 0.5 s). A later one is
                not sent, which makes the run invalid.
            minimum_rate: The run is invalid if it averages fewer requests per second.

        Keyword Args: Connections
            keep_alive: Reuse connections. By default, each request opens its own.
            first_source_port: The first of the fixed ports from which the clients of a closed load connect.
            connect_timeout: How long a request may wait for its connection (default: 5 s).
            read_timeout: How long a request may wait for its response (default: 30 s).
            websocket: A path at which ten further clients keep a WebSocket open.
            websocket_message: Text that each WebSocket sends when it connects.
            websocket_heartbeat: Text that each WebSocket sends every five seconds.
            stream: A path at which ten further clients keep an event stream open.

        Keyword Args: Several processes
            workers: The number of processes on this machine that share the users or the rate (default: 1).
            remote_workers: The number of further processes, which join from other machines with `swarm-rollout worker`.
            master_address: The address at which they join (default: `"127.0.0.1:5557"`). It has no authentication, so
                use a trusted network.

        Returns:
            A context manager, which has the results after its block. Leaving the block raises `BudgetBroken` if the run
                exceeded the test's loss budget, and `InvalidRun` if the run proves nothing.

        Raises:
            BadLoad: A setting is invalid, or contradicts another.

        Examples:
            ```python
            def test_orders_survive_an_update(swarm, load):
                web = swarm.deploy("app:1", replicas=1, order="start-first")
                with load(web, rate=20, path="/orders", json={"item": "tea"}) as run:
                    web.update(image="app:2")
                assert run.lost == 0, run.explain()
            ```
        """
        keywords = with_files_read(settings)
        if isinstance(service, Mapping):
            keywords = until_stopped({"crawl": True, **keywords})  # a number of requests would end before the release
        workload = parse_settings(keywords)
        if workload.reads_root and settings.get("expect") is None:
            workload = dataclasses.replace(workload, follows_redirects=True)
        if isinstance(service, Mapping) and isinstance(through, str):
            through = service.get(through, through)
        proxy = self._series.swarm.service(through) if isinstance(through, str) else through
        if isinstance(service, Mapping):
            from pytest_swarm.stack.entrance import route_of

            require_locustfile(workload)
            measured, proxy, workload = route_of(service, workload, proxy)
        else:
            measured = self._series.swarm.service(service) if isinstance(service, str) else service
        return self.prepare(measured, workload, proxy, expect_change=expect_change)

    def prepare(
        self, service: Service, workload: LoadSettings, through: Service | None, *, expect_change: bool = False
    ) -> LoadRun:
        """As `load(service)`, with parsed settings."""
        measurement = self._series.add(service, workload, through, expect_change=expect_change)
        self.runs.append(LoadRun(measurement, fails_unproven=self._fails_unproven))
        return self.runs[-1]


def warn(message: str, location: Location) -> None:
    """Warn, but never raise: a suite with `-W error` must keep passing unless it opts in."""
    try:
        warnings.warn_explicit(message, pytest.PytestWarning, *location)
    except pytest.PytestWarning as warning:
        warnings.showwarning(warning, pytest.PytestWarning, *location)
