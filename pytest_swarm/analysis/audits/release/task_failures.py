"""Decides which failures of a stack's tasks a change has started. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence

from pytest_swarm.analysis.audits.release.services import How, ServiceFailure
from pytest_swarm.analysis.cpu_pressure import CpuSample, describe_shortage
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, describe_moment, latest_operation, of_kind
from swarm_loadgen.ids import without_ids

_EXIT_CODE = re.compile(r"exit\D{1,12}(\d+)")
_TIMEOUT = re.compile(r"exceeded timeout|timed out", re.IGNORECASE)
_HEALTHCHECK_SECONDS = 60.0  # a task becomes unhealthy only after several attempts
AFTER_FAULT_SECONDS = 15.0  # healthchecks and reconnecting clients give up some time after a fault
_RETURN_SECONDS = 60.0
_MIN_REJECTIONS = 2  # an engine sometimes rejects one task for reasons of its own, such as a network that is not ready


@dataclasses.dataclass(frozen=True)
class FailedTask:
    """A task that ended although the orchestrator had not stopped it."""

    service: str
    version: str
    time: float
    how: How
    status: str
    line: str | None = None
    """None if its log was not read."""
    starvation: str | None = None
    while_down: tuple[str, ...] = ()
    """The other services that had lost their last task, and were moving or found no node for a new one."""
    lack_of_memory: str = ""

    def resembles(self, other: FailedTask) -> bool:
        """Whether this failure repeats the `other`, earlier one. Across versions, only a logged line can show that."""
        if _EXIT_CODE.findall(self.status) != _EXIT_CODE.findall(other.status):
            return False
        if self.version != other.version and not other.line:
            return False
        lines = {without_ids(failure.line) for failure in (self, other) if failure.line is not None}
        return without_ids(self.status) == without_ids(other.status) and len(lines) <= 1


def describe_starvation(healthcheck_output: str, failed_at: float, cpu_samples: Sequence[CpuSample]) -> str | None:
    """Return the machine's shortage of CPU, if that explains a failed healthcheck."""
    if not _TIMEOUT.search(healthcheck_output):
        return None
    return describe_shortage(cpu_samples, [(failed_at - _HEALTHCHECK_SECONDS, failed_at)])


def judge_failures(
    tasks: Iterable[FailedTask],
    began: float,
    operations: Sequence[Operation],
    *,
    stable: Collection[str] = (),
    down: Collection[str] = (),
) -> tuple[tuple[ServiceFailure, ...], tuple[ServiceFailure, ...]]:
    """Return the failures that started after `began`, and those that only continued.

    A task often fails while its stack starts, until its database is up. So an earlier failure excuses only later ones
    that resemble it, and none if the service had been `stable` since. The services that are `down` never ran again.
    """
    faults = [operation for operation in operations if operation.is_fault]
    own = [task for task in sorted(tasks, key=lambda failed: failed.time) if not _follows_fault(task, faults)]
    earlier = [task for task in own if task.time < began and task.service not in stable]
    rollbacks = [operation.started for operation in of_kind(operations, OperationKind.ROLLBACK)]
    started: dict[tuple[str, str, int], list[FailedTask]] = defaultdict(list)
    continued = {task.service: [task] for task in earlier if task.service in down}
    later = [task for task in own if task.time >= began]
    for task in later:
        known = [failed for failed in earlier if failed.service == task.service]
        if any(map(task.resembles, [failed for failed in known if failed.line is not None] or known)):
            continued.setdefault(task.service, []).append(task)
        else:
            started[task.service, task.version, sum(moment <= task.time for moment in rollbacks)].append(task)
    groups = [group for group in started.values() if len(group) >= _MIN_REJECTIONS or group[0].how != "rejected"]
    return (
        tuple(_failure_since_change(group, operations) for group in groups),
        tuple(_failure(group, "before the change") for group in continued.values()),
    )


def _follows_fault(task: FailedTask, faults: Sequence[Operation]) -> bool:
    """A service that can run only on the faulted node returns later than that node."""
    seconds = _RETURN_SECONDS if task.while_down else AFTER_FAULT_SECONDS
    return any(fault.started <= task.time <= fault.finished + seconds for fault in faults)


def _failure_since_change(tasks: Sequence[FailedTask], operations: Sequence[Operation]) -> ServiceFailure:
    last = latest_operation(tasks[0].time, operations)
    is_of_rollback = last is not None and last.kind is OperationKind.ROLLBACK
    return _failure(tasks, describe_moment(tasks[0].time, operations), is_of_rollback=is_of_rollback)


def _failure(tasks: Sequence[FailedTask], when: str, *, is_of_rollback: bool = False) -> ServiceFailure:
    first = next((failed for failed in tasks if failed.line), tasks[0])
    return ServiceFailure(
        service=first.service,
        version=first.version,
        how=first.how,
        when=when,
        is_of_rollback=is_of_rollback,
        tasks=len(tasks),
        status=first.status,
        line=first.line or "",
        starvation=tasks[0].starvation or "",
        while_down=tasks[0].while_down,
        lack_of_memory=max(failed.lack_of_memory for failed in tasks if failed.status == first.status),
    )
