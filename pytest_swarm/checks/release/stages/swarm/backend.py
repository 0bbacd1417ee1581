"""A stack in a swarm as the back end of the check. Copies are started only in a local cluster."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.analysis.audits.release.release import ReleaseAudit
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.stages.backend import UNNAMED, Copy
from pytest_swarm.checks.release.stages.runner.suite import Suite, SuiteRun, run_suite
from pytest_swarm.checks.release.stages.swarm.blueprint import Blueprint
from pytest_swarm.checks.release.stages.swarm.stage import SwarmStage
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.logs.task_logs import read_lines
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import has_overlap, has_writable_volume
from pytest_swarm.cluster.services.service_spec import Spec, image_of
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.load.node_targets import published_port, resolve_url
from pytest_swarm.load.proxy_route import wait_for_route
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import (
    CopyFailed,
    ServiceLine,
    Version,
    public_origin,
    upstream_at,
)
from pytest_swarm.stack.copies import SwarmCopy
from pytest_swarm.stack.release import Release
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
        self._copies: dict[SwarmCopy, bool] = {}
        """Whether each is of the new version."""
        self._new_workers: Mapping[str, str] = {}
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
        servers = tuple(name for name in self._path if with_back_ends or name not in self.layout.back_ends)
        changed = frozenset(self._release.changes)
        old = Blueprint(self.layout.old, servers, old=changed)
        new = Blueprint(self.layout.new, servers, new=changed)
        try:
            copy = self._stage.start(new if is_new else old)
        except api_errors() as error:
            raise CopyFailed(one_line(error)) from None
        self._copies[copy] = is_new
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
        workers = self.layout.overlapping_workers
        with self._stage.enter(Blueprint(workers=workers, new=frozenset(workers))) as site:
            self._new_workers = site.service_ids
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
        for copy, is_new in self._copies.items():
            sources += [(key, names[own], is_new if names[own] in changed else None) for own, key in copy.ids.items()]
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

    @functools.cached_property
    def _stage(self) -> SwarmStage:
        """Raises CopyFailed."""
        if not isinstance(self._release.swarm, Cluster):
            raise CopyFailed("no copies are started on an existing swarm")
        return SwarmStage(self._release.swarm, self._release, self._entrance, self._workload)

    def _find_path(self) -> tuple[str, ...] | str:
        """Return the services to copy, or why there are none."""
        release = self._release
        try:
            path = self._stage.request_path(release.services[release.main], release.changes)
        except CopyFailed as error:
            return str(error)
        return path if release.changes.keys() & path else "no service that the release changes accepts connections"

    def _layout(self) -> Layout:
        release = self._release
        change = release.changes.get(release.main)
        old, new = (image_of(change.old_spec), image_of(change.new_spec)) if change else UNNAMED
        copied = () if isinstance(self._path, str) else self._path
        others = [name for name in release.changes if name != release.main]
        others = [name for name in others if release.changes[name].service is not self._entrance]
        workers = [name for name in others if name not in copied]
        return Layout(
            *(names_of_versions(release.names, old, new) or UNNAMED),
            has_migration=bool(release.migrations),
            back_ends=tuple(name for name in others if name in copied),
            workers=(*workers, *release.added),
            overlapping_workers=tuple(name for name in workers if _runs_twice(release.changes[name].new_spec, new)),
            has_overlap=change is not None and has_overlap(change.new_spec),
            is_disposable=isinstance(release.swarm, Cluster),
        )


def _runs_twice(worker: Spec, application: str) -> bool:
    """Whether a worker's tasks overlap. Another image with a volume may be a database, which must not run twice."""
    is_application = repository_of(image_of(worker)) == repository_of(application)
    return has_overlap(worker) and (is_application or not has_writable_volume(worker))
