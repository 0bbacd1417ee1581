"""Collects the evidence around a measured service: its exceptions, and the other services of its stack."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from msgspec import structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.quotes import LogLine, TaskLog, may_have_exception, quote_exceptions
from pytest_swarm.analysis.audits.release.services import LoggedException, ServicesAudit
from pytest_swarm.analysis.cpu_pressure import CpuSample
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.log_archive import bounded_log
from pytest_swarm.cluster.logs.swarm_logs import source_of
from pytest_swarm.cluster.logs.task_logs import read_task_log
from pytest_swarm.cluster.services.conditions import ApiObject, state_of
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.server_log import LogCollector
from pytest_swarm.measure.observers.stack_tasks import StackTasks, version_of

_REMOTE_LINES = 10_000  # per task of an existing swarm
_REMOTE_SECONDS = 10.0  # for all of its tasks


class StackWatch:
    """Builds the audit of the services. Outside a stack, it calls the API only if requests were lost."""

    def __init__(
        self, swarm: Swarm, service: Service, spec: Mapping[str, Any], cpu_samples: Sequence[CpuSample]
    ) -> None:
        self._swarm = swarm
        self._service = service
        self._spec = spec
        self._ran: dict[str, ApiObject] = {}
        namespace = stack_of(spec)
        one_shots = [other.id for other in swarm.services if other.is_declared_one_shot] if namespace else []
        self._tasks = StackTasks(swarm, namespace, one_shots, cpu_samples) if namespace else None

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Listen to the service's observer, and poll the tasks of its stack at a slow rate."""
        with contextlib.ExitStack() as running:
            running.enter_context(self._service.observer.listen(self._on_tasks))
            if self._tasks is not None:
                self._tasks.start()
                running.callback(self._tasks.stop)
            yield

    def after_change(self) -> None:
        """Start the last look at the stack's tasks."""
        if self._tasks is not None:
            self._tasks.stop(poll_again=True)

    def audits(self, ledger: Ledger, began: float, operations: Sequence[Operation], logs: LogCollector) -> Audits:
        """Return the audits of the change that started at `began`."""
        services = self._tasks.audit(began, operations) if self._tasks is not None else None
        if exceptions := self._exceptions(ledger, began, logs):
            services = structs.replace(services or ServicesAudit(), exceptions=exceptions)
        return Audits(services=services)

    def keep_streamed(self, collector: LogCollector) -> None:
        """Archive the streamed logs: they are all that is left of a deleted task, or one on a failed node."""
        output = collector.raw_output()
        tasks = dict(self._ran)
        self._swarm.log_archive.add_streamed(
            bounded_log(source_of(task, self._spec), output[key]) for key, task in tasks.items() if key in output
        )

    def _on_tasks(self, tasks: Sequence[ApiObject]) -> None:
        for task in tasks:
            if state_of(task) in ("starting", "running"):
                self._ran.setdefault(task["ID"], task)

    def _exceptions(self, ledger: Ledger, began: float, collector: LogCollector) -> tuple[LoggedException, ...]:
        tasks = dict(self._ran)
        if not tasks or not any(map(may_have_exception, ledger.losses)):
            return ()
        output = collector.output() if has_local_network(self._swarm) else self._remote_output(list(tasks))
        logs = {
            key: TaskLog(f"{self._service.name}.{task.get('Slot') or task['NodeID']}.{key}", version_of(task), lines)
            for key, task in tasks.items()
            if (lines := output.get(key))
        }
        # Each version may have other secrets in its environment.
        variables = {variable for task in tasks.values() for variable in task["Spec"]["ContainerSpec"].get("Env") or ()}
        containers = [task["Spec"]["ContainerSpec"] for task in tasks.values()]
        words = [
            word
            for container in containers
            for word in (*(container.get("Command") or ()), *(container.get("Args") or ()))
        ]
        merged = {"Image": containers[0]["Image"], "Env": sorted(variables), "Args": words}
        redact = OutputFilter({**self._spec, "TaskTemplate": {"ContainerSpec": merged}}, self._swarm.confidential)
        quotes = list(quote_exceptions(ledger.losses, began, logs, redact))
        for _, task_id, since, until in quotes:
            path = source_of(tasks[task_id], self._spec).path
            self._swarm.log_archive.keep_around(path, logs[task_id].lines, since, until)
        return tuple(quote.exception for quote in quotes)

    def _remote_output(self, tasks: Sequence[str]) -> dict[str, list[LogLine]]:
        """Read the logs that an existing swarm still has: its nodes cannot be followed."""
        deadline = time.monotonic() + _REMOTE_SECONDS
        return {key: read_task_log(self._swarm.api, key, _REMOTE_LINES) for key in tasks if time.monotonic() < deadline}
