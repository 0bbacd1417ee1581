"""A stack in a swarm as the back end of the check. Copies are started only in a local cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.stages.backend import UNNAMED, Copy
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun, run_suite
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_log
from pytest_swarm.cluster.logs.task_logs import read_lines
from pytest_swarm.cluster.services.conditions import OperationFailed, is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import copy_spec, has_overlap, has_writable_volume
from pytest_swarm.cluster.services.service_spec import Spec, image_of
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.node_targets import published_port, resolve_url
from pytest_swarm.load.proxy_route import wait_for_route
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import (
    START_SECONDS,
    CopyFailed,
    ServiceLine,
    Version,
    public_origin,
    upstream_at,
)
from pytest_swarm.stack.copies import RequestPath, SwarmCopy, node_of, request_path
from pytest_swarm.stack.release import Release, ServiceChange
from pytest_swarm.stack.release_plan import names_of_versions, repository_of

_MAX_LOG_LINES = 20_000
_LOG_READ_SECONDS = 10.0
_LOG_READERS = 8


class SwarmBackend:
    """Runs a release in a swarm. Create it first. Requests enter at `through` or the main service. Raises BadLoad."""

    def __init__(self, release: Release, through: Service | None, workload: LoadSettings, hold: float = 0.0) -> None:
        self._release = release
        self.hold = hold
        """How many seconds both versions serve side by side during the update."""
        self._entrance = through or release.services[release.main]
        self._workload = resolve_url(release.swarm, self._entrance, workload)
        self._port = published_port(self._entrance, self._workload.port)
        wait_for_route(release.swarm, release.services[release.main], self._entrance, self._workload)
        self._copies: list[SwarmCopy] = []
        self._new_workers: dict[str, str] = {}
        self._is_updated = False
        self._path = self._find_path()
        self.origin = public_origin(self._workload, self._port)
        self.confidential = release.swarm.confidential
        self.layout = self._layout()

    def live(self, name: str) -> Version:
        """Return the version that serves now. A host-mode port is open only on a node that has a task."""
        entrance = self._entrance
        nodes = [self._release.swarm.node_of(task) for task in entrance.tasks() if is_running(task)]
        is_anywhere = entrance.deployment.publish_mode != "host" or not nodes
        node = (self._release.swarm.nodes if is_anywhere else nodes)[0]
        host, port = node.forward(self._workload.port or entrance.published_ports[0])
        return Version(name, upstream_at(host, port, self._workload))

    def start(self, *, is_new: bool, with_back_ends: bool) -> Copy:
        if isinstance(self._path, str):
            raise CopyFailed(self._path)
        self._release.under_load.settle()
        left_out = [] if with_back_ends else [self._release.services[name].name for name in self.layout.back_ends]
        copy = SwarmCopy(self._path.without(left_out), self.layout.new if is_new else self.layout.old, is_new=is_new)
        self._copies.append(copy)
        copy.start()
        return copy

    def run_tests(self, suite: Suite, base_url: str) -> SuiteRun:
        return run_suite(suite, base_url)

    def was_reached(self) -> bool:
        """Whether requests to a copy have reached a changed service. The stack's own tasks have no counters.

        Copies redirect the connections that would reach those tasks. Until one has served, the load's guards check the
        route.
        """
        seen = [copy.is_reached for copy in self._copies if copy.is_reached is not None]
        return any(seen) or not seen

    @contextlib.contextmanager
    def overlapping_workers(self) -> Iterator[None]:
        if not self.layout.is_disposable:
            raise CopyFailed("no copies are started on an existing swarm")
        changes = {name: self._release.changes[name] for name in self.layout.overlapping_workers}
        with _worker_copies(self._release.swarm, changes) as self._new_workers:
            yield
        self._new_workers = {}

    def release_audit(self) -> ReleaseAudit:
        return self._release.audit()

    def migrate(self) -> None:
        self._release.migrate()

    def update(self) -> None:
        self._release.update(self.hold)
        self._is_updated = True

    def rollback(self) -> None:
        self._release.rollback()
        self._is_updated = False

    def logs(self, since: float) -> Sequence[ServiceLine]:
        """Return the readable logs since a Unix time. On an existing swarm, only the release's services are read."""
        release = self._release
        changed = {*release.changes, *release.added}
        names = {service.name: name for name, service in release.services.items()}
        sources = [
            (service.id, name, self._is_updated if name in changed else None)
            for name, service in release.services.items()
            if self.layout.is_disposable or name in changed or name == release.main
        ]
        sources += [(key, name, True) for name, key in self._new_workers.items()]
        for copy in self._copies:
            sources += [
                (key, names[own], copy.is_new if names[own] in changed else None) for own, key in copy.ids.items()
            ]
        with ThreadPoolExecutor(_LOG_READERS, "skew-logs") as threads:
            logs = threads.map(lambda source: self._read_log(since, *source), sources)
            return [line for log in logs for line in log]

    def counting_table_use(self) -> contextlib.AbstractContextManager[None]:
        return self._release.under_load.counting_table_use()

    def watching_migration(self) -> contextlib.AbstractContextManager[None]:
        step = State.MIGRATION if self._release.migrations else State.UPDATE
        return self._release.under_load.watching_migration(step)

    def _read_log(self, since: float, service_id: str, name: str, is_new: bool | None) -> list[ServiceLine]:
        swarm = self._release.swarm
        with contextlib.suppress(*api_errors()):
            redact = OutputFilter(swarm.api.inspect_service(service_id)["Spec"], swarm.confidential)
            log = read_lines(swarm.api, f"services/{service_id}", _MAX_LOG_LINES, _LOG_READ_SECONDS, since)
            return [ServiceLine(*line, redact, name, is_new) for line in log if line.time >= since]
        return []

    def _find_path(self) -> RequestPath | str:
        """Return the services to copy, or why there are none."""
        release = self._release
        if not isinstance(release.swarm, Cluster):
            return "no copies are started on an existing swarm"
        specs = {change.service.name: change.new_spec for change in release.changes.values()}
        stack = list(release.services.values())
        measured = release.services[release.main]
        try:
            path = request_path(release.swarm, stack, self._entrance, measured, specs, self._workload)
        except CopyFailed as error:
            return str(error)
        return path if path.new_specs else "no service that the release changes accepts connections"

    def _layout(self) -> Layout:
        release = self._release
        change = release.changes.get(release.main)
        old, new = (image_of(change.old_spec), image_of(change.new_spec)) if change else UNNAMED
        copied = [] if isinstance(self._path, str) else self._path.services
        others = {name: change.service for name, change in release.changes.items() if name != release.main}
        others = {name: service for name, service in others.items() if service is not self._entrance}
        workers = [name for name, service in others.items() if service not in copied]
        return Layout(
            *(names_of_versions(release.names, old, new) or UNNAMED),
            has_migration=bool(release.migrations),
            back_ends=tuple(name for name, service in others.items() if service in copied),
            workers=(*workers, *release.added),
            overlapping_workers=tuple(name for name in workers if _runs_twice(release.changes[name].new_spec, new)),
            has_overlap=change is not None and has_overlap(change.new_spec),
            is_disposable=isinstance(release.swarm, Cluster),
        )


@contextlib.contextmanager
def _worker_copies(swarm: Swarm, changes: Mapping[str, ServiceChange]) -> Iterator[dict[str, str]]:
    """Run one task of each worker's new version, and yield the copies' IDs by service name. Raises CopyFailed."""
    ids: dict[str, str] = {}
    try:
        try:
            for name, change in changes.items():
                spec = copy_spec(change.new_spec, "copy", node_of(change.service), STACK_LABELS, {})
                # A worker takes real jobs, so it keeps its healthcheck and its time to finish them.
                container = {**change.new_spec["TaskTemplate"]["ContainerSpec"], "Labels": {}}
                spec["TaskTemplate"]["ContainerSpec"] = container
                ids[name] = swarm.create_service(spec)
            for service_id in ids.values():
                swarm.service(service_id).wait_converged(timeout=START_SECONDS)
        except api_errors(OperationFailed, DeadlineExceeded) as error:
            raise CopyFailed(one_line(error)) from None
        yield ids
    finally:
        for name, service_id in ids.items():
            keep_log(swarm, LoggedService(service_id, changes[name].new_spec, "copy"))
            with contextlib.suppress(*api_errors(DeadlineExceeded)):  # one that remains is removed with the stack
                swarm.service(service_id).remove()


def _runs_twice(worker: Spec, application: str) -> bool:
    """Whether a worker's tasks overlap. Another image with a volume may be a database, which must not run twice."""
    is_application = repository_of(image_of(worker)) == repository_of(application)
    return has_overlap(worker) and (is_application or not has_writable_volume(worker))
