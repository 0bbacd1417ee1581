"""Watches the tasks of all services in a stack, and reads the log of each one that fails.

The swarm keeps only the last few tasks of a slot, and deletes their logs with them, so a single look at the end would
miss how a crash loop began.
"""

from __future__ import annotations

import dataclasses
import math
import threading
from collections import Counter
from collections.abc import Collection, Sequence

from pytest_swarm.analysis.audits.release.services import How, ServicesAudit
from pytest_swarm.analysis.audits.release.task_failures import FailedTask, describe_starvation, judge_failures
from pytest_swarm.analysis.cpu_pressure import CpuSample
from pytest_swarm.analysis.log_errors import MAX_LENGTH, SEARCHED_LINES, last_message, relevant_line
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.image_names import tag_or_digest
from pytest_swarm.cluster.logs.swarm_logs import source_of
from pytest_swarm.cluster.logs.task_logs import healthcheck_output, lack_of_memory, read_task_log
from pytest_swarm.cluster.services.conditions import ApiObject, is_live, is_running, may_exit, parse_timestamp, state_of
from pytest_swarm.cluster.services.service_copy import COPY_LABEL
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL, stack_of
from pytest_swarm.cluster.services.task_failures import changed_at, is_unplaced
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line

_POLL_SECONDS = 2.0  # a poll costs the managers ten milliseconds, which must not show in the latency of an update
_STABLE_SECONDS = 30.0
_FINISH_SECONDS = 10.0
_EXIT_REPORT_SECONDS = 3.0  # how late a node may date an exit
_MAX_LOGS = 10  # per service and version
_HOW: dict[str, How] = {"failed": "crashed", "rejected": "rejected", "complete": "exited"}


def stack_services(swarm: Swarm, namespace: str) -> list[ApiObject]:
    """Return the services of a stack, without the temporary copies of a replay."""
    services = swarm.api.services(filters={"label": f"{NAMESPACE_LABEL}={namespace}"})
    return [service for service in services if COPY_LABEL not in service["Spec"]["Labels"]]


def short_name(service: ApiObject) -> str:
    """Return the name that a service has in its compose file."""
    spec = service["Spec"]
    return str(spec["Name"]).removeprefix(f"{stack_of(spec)}_")


def version_of(task: ApiObject) -> str:
    return tag_or_digest(task["Spec"]["ContainerSpec"]["Image"])


def moving_services(tasks: Sequence[ApiObject], moment: float) -> set[str]:
    """Return the services that had no task at this time of the swarm's clock, because theirs was changing its node."""
    earlier = [task for task in tasks if parse_timestamp(task["CreatedAt"]) <= moment]
    earlier.sort(key=lambda task: parse_timestamp(task["CreatedAt"]))
    replaced = {task["ServiceID"]: task for task in earlier if task["DesiredState"] == "shutdown"}
    # After a crash, the replaced task has failed. After an update, it has another specification.
    stopped = {key: task["Spec"] for key, task in replaced.items() if state_of(task) in ("running", "shutdown")}
    wanted = [task for task in earlier if task["DesiredState"] in ("ready", "running")]
    moved = {task["ServiceID"] for task in wanted if task["Spec"] == stopped.get(task["ServiceID"])}
    serving = [task for task in wanted if is_running(task) and changed_at(task) < moment - _EXIT_REPORT_SECONDS]
    return moved - {task["ServiceID"] for task in serving}


class StackTasks:
    """Polls the tasks of a stack in the background, between `start` and `stop`."""

    def __init__(
        self, swarm: Swarm, namespace: str, one_shots: Collection[str], cpu_samples: Sequence[CpuSample]
    ) -> None:
        """`one_shots` are the IDs of the services that their compose file declares to be one-shot."""
        self._one_shots = one_shots
        self._cpu_samples = cpu_samples
        self._swarm = swarm
        self._namespace = namespace
        self._services: dict[str, ApiObject] = {}
        self._first: Sequence[ApiObject] = ()
        self._last: Sequence[ApiObject] = ()
        self._stopping: set[str] = set()
        self._completed: set[str] = set()
        self._stranded: set[str] = set()
        self._failed: dict[str, FailedTask] = {}
        self._logs_read: Counter[tuple[str, str]] = Counter()
        self._polled = -math.inf
        self._problem: str | None = None
        self._stopped = threading.Event()
        self._wants_last_poll = False
        self._thread = threading.Thread(target=self._run, name="stack-tasks", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self, *, poll_again: bool = False) -> None:
        """Stop without waiting. Only the first call has an effect."""
        if not self._stopped.is_set():
            self._wants_last_poll = poll_again
            self._stopped.set()

    def audit(self, began: float, operations: Sequence[Operation]) -> ServicesAudit:
        """Wait for the last poll, and report the failures that started after `began`."""
        self._thread.join(_FINISH_SECONDS)
        problem = "the managers did not respond in time" if self._thread.is_alive() else self._problem
        lasting = [service for service in dict(self._services).values() if not self._is_one_shot(service)]
        names = {
            service["ID"]: short_name(service) for service in lasting if not self._has_completed_before(service, began)
        }
        since = [(names.get(task["ServiceID"]), changed_at(task)) for task in self._first if is_running(task)]
        stable = {name for name, _ in since} - {name for name, moment in since if moment > began - _STABLE_SECONDS}
        running = {names.get(task["ServiceID"]) for task in (*self._first, *self._last) if is_running(task)}
        failures, failing_before = judge_failures(
            [failed for failed in dict(self._failed).values() if failed.service in names.values()],
            began,
            operations,
            stable=set(filter(None, stable)),
            down=set(names.values()) - running,
        )
        watched = tuple(sorted(names.values()))
        return ServicesAudit(watched=watched, failures=failures, failing_before=failing_before, problem=problem or "")

    def _is_one_shot(self, service: ApiObject) -> bool:
        """Whether the service is meant to exit. Its restart policy alone does not tell: workers have the same ones."""
        spec = service["Spec"]
        if service["ID"] in self._one_shots or not {"Replicated", "Global"} & set(spec["Mode"]):
            return True
        if any(task["ServiceID"] == service["ID"] and is_running(task) for task in self._first):
            return False
        is_never_restarted = (spec["TaskTemplate"].get("RestartPolicy") or {}).get("Condition") == "none"
        return is_never_restarted or service["ID"] in self._completed

    def _has_completed_before(self, service: ApiObject, began: float) -> bool:
        """Whether the service ran at the first poll, but had done its work when the change began."""
        ran = [task["ID"] for task in self._first if task["ServiceID"] == service["ID"] and is_running(task)]
        ends = [self._failed.get(key) for key in ran]
        return may_exit(service) and bool(ran) and all(end and end.how == "exited" and end.time < began for end in ends)

    def _run(self) -> None:
        self._poll()
        while not self._stopped.wait(_POLL_SECONDS):
            self._poll()
        if self._wants_last_poll:
            self._poll()

    def _poll(self) -> None:
        began = clock.now()
        try:
            services = {service["ID"]: service for service in stack_services(self._swarm, self._namespace)}
            listed = self._swarm.api.tasks(filters={"label": f"{NAMESPACE_LABEL}={self._namespace}"})
        except engine_errors() as error:  # the leader may be changing; the next poll sees what this one missed
            self._problem = one_line(error)
            return
        self._services |= services
        tasks = self._last = [task for task in listed if task["ServiceID"] in services]
        if self._polled == -math.inf:
            self._first = tasks
        now = clock.now()
        had_run = {task["ServiceID"] for task in self._first if is_running(task)}
        self._stranded |= {task["ServiceID"] for task in tasks if is_live(task) and is_unplaced(task)} & had_run
        self._stranded -= {task["ServiceID"] for task in tasks if is_running(task)}
        for task in sorted(tasks, key=changed_at, reverse=True):
            self._record(task, services[task["ServiceID"]], now)
        self._polled = began
        self._problem = None

    def _record(self, task: ApiObject, service: ApiObject, now: float) -> None:
        state = state_of(task)
        if state == "running" and not is_running(task):
            self._stopping.add(task["ID"])
        elif state == "complete" and task["ID"] not in self._stopping and may_exit(service):
            self._completed.add(service["ID"])
            was_complete = any(first["ID"] == task["ID"] and state_of(first) == state for first in self._first)
            if was_complete or self._is_one_shot(service):
                return
        if state in _HOW and task["ID"] not in self._stopping and task["ID"] not in self._failed:
            redact = OutputFilter({**service["Spec"], "TaskTemplate": task["Spec"]}, set(self._swarm.confidential))
            status = one_line(redact(task["Status"].get("Err") or "exit code 0"))[:MAX_LENGTH]
            how: How = "unhealthy" if "unhealthy" in status else _HOW[state]
            # The clock of an existing swarm may differ from this machine's.
            moment = min(max(changed_at(task), self._polled), now)
            absent = self._stranded | moving_services(self._last, changed_at(task))
            down = tuple(sorted(short_name(self._services[key]) for key in absent - {service["ID"]}))
            memory = lack_of_memory(self._swarm.nodes, "task", task["ID"]) if state == "failed" else ""
            failed = FailedTask(
                short_name(service), version_of(task), moment, how, status, while_down=down, lack_of_memory=memory
            )
            self._failed[task["ID"]] = failed
            key = failed.service, failed.version
            if self._logs_read[key] < _MAX_LOGS and not self._is_one_shot(service):
                self._logs_read[key] += 1
                output = healthcheck_output(self._swarm.nodes, task["ServiceID"]) if how == "unhealthy" else None
                starvation = describe_starvation(output, moment, self._cpu_samples) if output else None
                line = self._explain(task, how, redact)
                self._failed[task["ID"]] = dataclasses.replace(failed, line=line, starvation=starvation)
                if how != "rejected":
                    self._swarm.log_archive.read(self._swarm.api, [source_of(task, service["Spec"])], is_final=True)

    def _explain(self, task: ApiObject, how: How, redact: OutputFilter) -> str:
        """Return the task's exception, else the output of its failed healthcheck, else its last message."""
        lines = [logged.text for logged in read_task_log(self._swarm.api, task["ID"], SEARCHED_LINES)]
        if line := relevant_line(lines, redact):
            return line
        if how == "unhealthy":
            return healthcheck_output(self._swarm.nodes, task["ServiceID"], redact)
        return last_message(lines, redact)
