"""Explains an exceeded latency limit by when, and on which tasks, the slow requests ran. Pure."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

from pytest_swarm.analysis.cpu_pressure import CpuSample, describe_shortage
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, of_kind
from pytest_swarm.analysis.single_instances import harm_of_second_task

_MOST = 0.8
"""The share of the slow requests that a cause must explain."""
_LAST_REQUESTS = 5
_MORE_TASKS = "Keep more tasks serving, with the order start-first or more replicas, and warm new tasks up."
_MORE_CAPACITY = "Add replicas or lower the rate, and warm new tasks up."
_ONE_TASK = "A store must not run twice: accept its restart with the budget key downtime."
_SAME_IMAGE = "The image is the same: check the changed settings, the data that the load added, and the machine's load."
_NO_UPDATE = "Check whether the tasks can serve this rate, and the data that the load added."
_SPARE_CPU = (
    "Repeat the test on a machine with spare CPU, or with fewer nodes or a lower rate. "
    "If the service itself uses up the CPU, it is too slow for this rate."
)


class SlowCause(NamedTuple):
    text: str
    fix: str
    is_observed: bool = False
    """Whether it rests on more than the times of the slow requests, which a busy machine can cause too."""


def cpu_shortage(ledger: Ledger, samples: Sequence[CpuSample], limit: float) -> SlowCause | None:
    """Return the machine's shortage of CPU during the requests that took longer than `limit` seconds, if any."""
    slow = [entry.record for entry in _served(ledger) if entry.record.seconds > limit]
    pressure = describe_shortage(samples, [(record.scheduled, record.finished) for record in slow])
    if not pressure:
        return None
    return SlowCause(f"the machine was short of CPU during the slow requests: {pressure}", _SPARE_CPU)


def cause_of_slow_requests(ledger: Ledger, operations: Sequence[Operation], limit: float) -> SlowCause | None:
    """Return why successful requests took longer than `limit` seconds, if any did."""
    served = _served(ledger)
    slow = [entry for entry in served if entry.record.seconds > limit]
    if not slow:
        return None
    began = min((operation.started for operation in operations), default=math.inf)
    before = [entry for entry in served if entry.record.finished < began]
    slow_before = sum(entry.record.finished < began for entry in slow)
    if slow_before and 2 * slow_before / len(before) >= len(slow) / len(served):
        return SlowCause(
            f"{slow_before} of {len(before)} requests were already that slow without any change",
            "Raise the limit, lower the rate, or request a faster route.",
        )
    images = [image for operation in operations for image in operation.images]
    is_store = any(harm_of_second_task(image, (), ()) for image in images)
    has_update = bool(of_kind(operations, OperationKind.UPDATE, OperationKind.ROLLBACK, OperationKind.RESTORE))
    most = _MOST * len(slow)
    if sum(entry.record.seconds - (entry.record.held_seconds or 0.0) <= limit for entry in slow) >= most:
        fix = "Use the order start-first, or add replicas." if has_update else "Add replicas."
        return SlowCause("the slow requests waited for a task", _ONE_TASK if is_store else fix, is_observed=True)
    if sum(any(operation.is_fault for operation in entry.phase.operations) for entry in slow) >= most:
        return SlowCause(
            "the slow requests met an injected fault", "Allow for the fault in the limit.", is_observed=True
        )
    cold = _cold_requests(served, operations, limit)
    if len(cold) >= most:
        return SlowCause(
            f"a cold start: the first requests of new tasks took up to {max(cold):.1f} s, and later ones were fast",
            "Warm the task up before its healthcheck passes, or let the healthcheck request what clients request.",
        )
    if _ends_slowly(served, limit):
        fix = _SAME_IMAGE if has_update else _NO_UPDATE
        return SlowCause(
            "requests became slow with the change, and were still slow at the end of the load",
            "Compare the versions at this rate: the new one is slower." if images else fix,
        )
    fix = _MORE_TASKS if has_update else _MORE_CAPACITY
    return SlowCause(
        "requests were slow only for a while after the change began, and no single task is known to be the cause",
        _ONE_TASK if is_store else fix,
    )


def _served(ledger: Ledger) -> list[Entry]:
    """Return the requests whose latency counts, in their order."""
    served = [entry for entry in ledger.entries if entry.record.status is not None and not entry.is_lost]
    served = [entry for entry in served if not ledger.is_in_start(entry.record)]
    return sorted(served, key=lambda entry: entry.record.scheduled)


def _cold_requests(served: Sequence[Entry], operations: Sequence[Operation], limit: float) -> list[float]:
    """Return the latencies above the limit on those new tasks that began slowly, and then became fast."""
    new_tasks = {replacement.task for operation in operations for replacement in operation.replacements}
    by_task = defaultdict(list)
    for entry in served:
        for task_id in new_tasks.intersection(entry.task_ids):
            by_task[task_id].append(entry)
    latencies = []
    for entries in by_task.values():
        # A queue takes a while to build up, so the first request need not exceed the limit itself.
        is_first_slow = entries[0].record.seconds > 2 * _last_latency(entries)
        if is_first_slow and not _ends_slowly(entries, limit):
            latencies += [entry.record.seconds for entry in entries if entry.record.seconds > limit]
    return latencies


def _ends_slowly(entries: Sequence[Entry], limit: float) -> bool:
    return _last_latency(entries) > limit


def _last_latency(entries: Sequence[Entry]) -> float:
    return median(entry.record.seconds for entry in entries[-_LAST_REQUESTS:])
