"""Reads the logs of a swarm's services into its archive, and finds the crashes of daemons in those of its nodes."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from pytest_swarm.analysis.findings import RunFinding
from pytest_swarm.analysis.node_failures import unplanned_restarts
from pytest_swarm.cluster.logs.log_archive import MAX_READ_SECONDS, READ_SECONDS
from pytest_swarm.cluster.logs.log_files import LogSource, RawLog
from pytest_swarm.cluster.logs.task_logs import read_log
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.one_line import one_line

_MAX_TASKS = 200  # per service


class LoggedService(NamedTuple):
    """A service in the swarm. For a migration or a copy, `spec` is that of the service that it was made from."""

    id: str
    spec: Mapping[str, Any]
    role: str = ""


def source_of(task: ApiObject, spec: Mapping[str, Any], role: str = "") -> LogSource:
    name = spec["Name"]
    stack = stack_of(spec)
    return LogSource(
        service=name.removeprefix(f"{stack}_") if stack else name,
        task=f"{name}.{task.get('Slot') or task['NodeID']}.{task['ID'][:12]}",
        path=f"tasks/{task['ID']}",
        spec={"Name": name, "TaskTemplate": task["Spec"]},
        role=role,
        has_ended=task["Status"].get("State") in ("shutdown", "complete", "failed"),
    )


def keep_log(swarm: Swarm, service: LoggedService) -> None:
    """Call this before removing a service: its logs are deleted with it."""
    keep_logs(swarm, lambda: [service])


def keep_logs(
    swarm: Swarm, find_services: Callable[[], Iterable[LoggedService]], seconds: float = READ_SECONDS
) -> None:
    """Read the logs of these services. A failure is recorded in the archive, and never raised."""
    archive = swarm.log_archive
    listed = threading.Event()

    def read() -> None:
        try:
            down = {swarm.node_ids().get(node.name) for node in swarm.nodes if node.is_down}
            sources = []
            services = list(find_services())
            of_all = swarm.api.tasks(filters={"service": [service.id for service in services]}) if services else []
            for service in services:
                tasks = [task for task in of_all if task["ServiceID"] == service.id and _has_started(task)]
                tasks.sort(key=lambda task: str(task["CreatedAt"]), reverse=True)
                for number, task in enumerate(tasks):
                    source = source_of(task, service.spec, service.role)
                    if task["NodeID"] in down:  # the request would hang
                        archive.add([RawLog(source, error="its node is down")])
                    elif number >= _MAX_TASKS:
                        archive.add([RawLog(source, error=f"only the latest {_MAX_TASKS} tasks are read")])
                    else:
                        sources.append(source)
            listed.set()
            archive.read(swarm.api, sources, seconds=seconds)
        except Exception as error:  # noqa: BLE001 - a missing log must not end a release or change its verdict
            archive.add_problem(one_line(error))

    # Without a quorum, the requests that list the tasks last until the client's long timeout.
    thread = threading.Thread(target=read, name="swarm-logs", daemon=True)
    thread.start()
    thread.join(2 * seconds)
    if listed.is_set():
        thread.join(MAX_READ_SECONDS)
    if thread.is_alive():
        waited = 2 * seconds + (MAX_READ_SECONDS if listed.is_set() else 0)
        archive.add_problem(f"the managers did not respond within {waited:g} s")


def _has_started(task: ApiObject) -> bool:
    return bool((task["Status"].get("ContainerStatus") or {}).get("ContainerID"))


def daemon_crashes(swarm: Swarm, since: float) -> list[RunFinding]:
    """Return a finding if a daemon of a local cluster has crashed since this time without a fault."""
    options = {"timestamps": 1, "since": int(since)}
    nodes = {node.name: node.container for node in swarm.nodes if isinstance(node, Node)}
    logs = {key: read_log(own.client.api, f"containers/{own.id}", options, READ_SECONDS) for key, own in nodes.items()}
    return unplanned_restarts(logs, swarm.operations)
