"""Runs a version beside the stack, as containers that resolve each other but are hidden from the services."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Sequence
from concurrent.futures import Executor

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.checks.release.stages.compose.arrivals import RequestArrivals
from pytest_swarm.checks.release.stages.compose.containers import POLL_SECONDS, Task, Template
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.client.versions import (
    START_SECONDS,
    CopyFailed,
    Probe,
    Version,
    upstream_at,
    wait_until_serving,
)


@dataclasses.dataclass(frozen=True)
class Site:
    """How requests reach a container of the entrance, which listens on `port`."""

    stack: ComposeStack
    port: int
    workload: LoadSettings

    def version(self, name: str, entrance: Task) -> Version:
        port = self.stack.tunnel.forward(entrance.address, self.port)
        return Version(name, upstream_at("127.0.0.1", port, self.workload))

    def ready(self, name: str, tasks: Sequence[Task], probe: Probe, timeout: float) -> Version:
        """Wait until the containers of a request path, the entrance first, respond. Raises CopyFailed."""

        def require_running() -> None:
            for task in tasks:
                if task.exit_code() is not None:
                    raise CopyFailed(task.explain_exit(self.stack.project.confidential), has_exited=True)

        def responds() -> Done[Version] | NotYet:
            require_running()
            status = (version := self.version(name, tasks[0])).send(probe.request).status
            is_behind_proxy = len(tasks) > 1 and status != probe.status and status in GATEWAY_STATUSES
            return NotYet("it does not respond") if not status or is_behind_proxy else Done(version)

        errors: tuple[type[Exception], ...] = (DeadlineExceeded, OperationFailed, *engine_errors())
        try:
            version = wait_until(responds, what=f"the start of {name}", timeout=timeout, interval=POLL_SECONDS / 2)
            # If an old entrance responds, the tests show better than its healthcheck what the release has broken.
            for task in reversed(tasks if tasks[0].template.is_new else tasks[1:]):
                self.stack.health.wait(task)
            wait_until_serving(version, probe, require_running)
        except errors as error:
            raise CopyFailed(one_line(error)) from None
        return version


class ComposeCopy:
    """A copy of one version's request path. Its containers are started and removed in the background."""

    def __init__(self, site: Site, name: str, templates: Sequence[Template], threads: Executor) -> None:
        self._site = site
        self._name = name
        self._threads = threads
        self._launching = threads.submit(_launch, site.stack, templates)
        self._arrivals: RequestArrivals | None = None
        self.tasks: list[Task] = []
        """The copy's containers; empty until `ready` is called."""

    def ready(self, probe: Probe, timeout: float) -> Version:
        try:
            self.tasks = self._launching.result()
        except OperationFailed as error:
            raise CopyFailed(str(error)) from None
        timeout *= max(1.0, self._site.stack.timeout / START_SECONDS)  # callers do not know --start-timeout
        version = self._site.ready(self._name, self.tasks, probe, timeout)
        self._arrivals = self._arrivals or RequestArrivals(self._site.stack, self.tasks)
        return version

    def was_reached(self) -> bool:
        return self._arrivals is not None and self._arrivals.has_any(self.tasks)

    def close(self) -> None:
        self.tasks = []
        with contextlib.suppress(OperationFailed):
            for task in self._launching.result():
                self._threads.submit(task.remove)


def _launch(stack: ComposeStack, templates: Sequence[Template]) -> list[Task]:
    """Start the containers of a request path, the entrance last: a proxy may resolve its upstreams as it starts."""
    named = [(template, template.new_name()) for template in templates]
    links = {alias: name for template, name in named for alias in template.aliases}
    # The copy of an unchanged service is only another replica, which has anonymous volumes of its own.
    volumes = {template: {} if template.is_new is None else stack.volumes[template] for template in templates}
    return [template.launch(name, volumes=volumes[template], links=links) for template, name in reversed(named)][::-1]
