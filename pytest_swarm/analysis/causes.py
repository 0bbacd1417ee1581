"""Attributes each lost request to a cause, from the state of the service's tasks when the request ended. Pure."""

from __future__ import annotations

import dataclasses
import math
import textwrap
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.advice import QUOTING_CAUSES, STOP_CAUSES, advice_for_cause
from pytest_swarm.analysis.advice import Cause as Cause
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.fixes import Form
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.proxies import NGINX
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.service_facts import ServiceFacts as ServiceFacts
from pytest_swarm.analysis.stops import Stop, stop_behind
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, TaskLifetime
from pytest_swarm.analysis.version_skew import describe_first_failure, is_migration, skew_causes, version_changes
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, HTTP_ERROR, REFUSED, RESET, TIMED_OUT, TRUNCATED

_EXIT_LAG_SECONDS = 0.3  # the delay until the exit of a task is observed
_CRASH_LAG_SECONDS = 3.0  # clients notice a crash at once, managers only when the node reports it
_MAX_STARTUP_SECONDS = 30.0
_REFUSAL_SECONDS = 1.0  # a faster gateway error means connection refused; if no task is left, a proxy waits longer
_TAIL_SECONDS = 3.0  # the end of a run; the load continues longer than this after a proxy drops its stale upstreams
_STALE_SECONDS = 30.0  # how long a load balancer may still route to a task that has exited
_INTERRUPTED = (CLOSED_EARLY, RESET, TRUNCATED, TIMED_OUT, HTTP_ERROR)
_EXAMPLES = 3


@dataclasses.dataclass(frozen=True)
class Finding:
    """The lost requests that share a cause: their count, a few ids, advice, and configuration lines."""

    cause: Cause
    count: int
    requests: tuple[str, ...]
    advice: str
    lines: str = ""
    """The settings of the advice, for a Compose file or the proxy."""
    first: str = ""
    """Describes the first failed response, if that explains the others."""
    losses: Sequence[Entry] = dataclasses.field(default=(), repr=False, compare=False)
    own_lines: str = ""
    """The same settings in the form in which this service is defined, such as keywords of `deploy`."""
    stopped_images: tuple[str, ...] = ()
    """For losses at a stop, the images of the tasks that stopped."""

    @property
    def code(self) -> str:
        return self.cause.code

    @property
    def message(self) -> str:
        return self.cause.message

    @property
    def config(self) -> str:
        """The lines to show to the user."""
        return self.own_lines or self.lines

    def __str__(self) -> str:
        text = " ".join(filter(None, [f"{self.count} lost because {self.message}.", self.first, self.advice]))
        return f"{text}\n{textwrap.indent(self.config, '    ')}" if self.config else text


@dataclasses.dataclass(frozen=True)
class _Circumstances:
    tasks: Sequence[TaskLifetime]
    facts: ServiceFacts
    reaches_new_tasks: bool
    change_started: float
    success_times: Sequence[float]
    """When each successful request was sent, in ascending order."""
    skew_causes: Mapping[str, Cause]
    cold_until: Mapping[str, float]
    """For each task that lost requests before the change, when its first successful one was sent."""

    def is_starting(self, task: TaskLifetime, moment: float) -> bool:
        """Whether the task is so new that it may not be listening yet."""
        predates_change = task.started < self.change_started <= moment
        return not predates_change and task.started - task.near <= moment <= task.started + _MAX_STARTUP_SECONDS

    def is_still_cold(self, task: TaskLifetime, moment: float) -> bool:
        """Whether a task from just before the change has only failed so far, although the service works later."""
        has_only_failed = moment < self.cold_until.get(task.task, -math.inf)
        is_new = moment <= task.started + _MAX_STARTUP_SECONDS
        return has_only_failed and is_new and self.next_success(moment) < math.inf

    def next_success(self, moment: float) -> float:
        index = bisect_left(self.success_times, moment)
        return self.success_times[index] if index < len(self.success_times) else math.inf


def find_causes(
    ledger: Ledger,
    lives: Sequence[TaskLifetime],
    facts: ServiceFacts,
    replayed: Mapping[tuple[str, str, int | None], Cause] | None = None,
) -> tuple[Finding, ...]:
    """Group lost requests by cause, most frequent first. Losses before the change are omitted: it did not cause any.

    `replayed` has the causes that a replay has established, by method, route and status.
    """
    successes = [entry.record for entry in ledger.entries if entry.request_class == ANSWERED]
    run = _Circumstances(
        lives,
        facts,
        reaches_new_tasks=not facts.has_stale_upstreams and _reaches_new_tasks(ledger, lives),
        change_started=min(
            (operation.started for phase in ledger.phases for operation in phase.operations), default=math.inf
        ),
        success_times=sorted(record.scheduled for record in successes),
        skew_causes=skew_causes(ledger, lives, facts),
        cold_until=_cold_until(ledger),
    )
    losses: dict[Cause, list[Entry]] = defaultdict(list)
    for entry in ledger.losses:
        if not (run.change_started < math.inf and entry.was_lost_before):
            known = (replayed or {}).get((entry.record.method, entry.record.path, entry.record.status))
            losses[known or _cause_of(entry, run)].append(entry)
    changes = list(version_changes(ledger, lives))
    in_compose = dataclasses.replace(facts, form=Form.COMPOSE)
    findings = []
    for cause, entries in sorted(losses.items(), key=lambda item: -len(item[1])):
        # An interrupted request would have taken at least as long as it ran.
        interrupted = [entry.record for entry in entries if cause is Cause.STOPPED_BUSY]
        max_latency = max((record.seconds for record in (*successes, *interrupted)), default=1.0)
        stale_seconds = max(_since_last_stop(entry, lives) for entry in entries)
        stop = stop_behind(entries, lives, facts.stops) if cause in STOP_CAUSES else Stop()
        advice, own_lines = advice_for_cause(cause, facts, max_latency, stale_seconds, stop)
        _, lines = advice_for_cause(cause, in_compose, max_latency, stale_seconds, stop)
        requests = tuple(entry.record.request_id for entry in entries[:_EXAMPLES])
        # The copies of a check start after the migration, so the time of their first clash would point to it.
        is_of_copies = cause is Cause.VERSIONS_CLASH and cause in (replayed or {}).values()
        is_quoted = cause in QUOTING_CAUSES and not is_of_copies
        first = describe_first_failure(entries, changes) if is_quoted else ""
        findings.append(Finding(cause, len(entries), requests, advice, lines, first, entries, own_lines, stop.images))
    return tuple(findings)


def _cold_until(ledger: Ledger) -> Mapping[str, float]:
    until = {task_id: math.inf for entry in ledger.losses if entry.was_lost_before for task_id in entry.task_ids}
    successes = (entry for entry in ledger.entries if entry.request_class == ANSWERED)
    for entry in successes:
        for task_id in until.keys() & entry.task_ids:
            until[task_id] = min(until[task_id], entry.record.scheduled)
    return until


def _since_last_stop(entry: Entry, tasks: Sequence[TaskLifetime]) -> float:
    sent = entry.record.scheduled
    return sent - max((task.left_service for task in tasks if task.left_service <= sent), default=sent)


def _reaches_new_tasks(ledger: Ledger, tasks: Sequence[TaskLifetime]) -> bool:
    """Whether a request succeeded at the end of the run, after the last old task had exited.

    Earlier responses prove nothing: for 30 seconds, other tasks respond at the address of one that has exited.
    """
    last_exit = max((task.finished for task in tasks if task.finished < math.inf), default=-math.inf)
    last_sent = max((entry.record.scheduled for entry in ledger.entries), default=-math.inf)
    since = max(last_exit, last_sent - _TAIL_SECONDS)
    return any(entry.request_class == ANSWERED and entry.record.scheduled > since for entry in ledger.entries)


def _cause_of(entry: Entry, run: _Circumstances) -> Cause:
    """Return the cause of one loss. The rules with the strongest evidence come first."""
    tasks = run.tasks
    facts = run.facts
    began = entry.record.scheduled
    ended = entry.record.finished
    operations = {*entry.phase.operations, *entry.ended_in.operations}
    faults = [operation for operation in operations if operation.is_fault]
    if any(operation.killed for operation in operations):
        return Cause.NODE_DIED
    if not faults and _met_stale_address(entry, run):
        return Cause.STALE_ADDRESS
    # A migration replaces no task, so no rule about starting and stopping tasks applies to it.
    is_migrating = any(map(is_migration, operations)) and all(map(is_migration, entry.phase.operations))
    if (cause := run.skew_causes.get(entry.record.request_id)) and not faults:
        return Cause.DURING_MIGRATION if is_migrating and cause is Cause.UNEXPLAINED else cause
    if _has_crashed(tasks, began, ended):
        return Cause.TASK_KILLED if any(fault.replacements for fault in faults) else Cause.OWN_FAILURE
    was_refused = entry.record.stage == "connect"
    if was_refused and tasks and all(task.has_left_by(ended) for task in tasks):
        return Cause.NO_TASK_LEFT
    if faults:
        return Cause.FAULT
    if is_migrating:
        return Cause.DURING_MIGRATION
    # If the request's task is unknown, it may have been any of them.
    known = [task for task in tasks if task.task in entry.task_ids]
    candidates = known or tasks
    is_starting = any(run.is_starting(task, ended) for task in candidates)
    if not facts.is_proxied and _was_not_accepted(entry, tasks):
        return Cause.BACKLOG_FULL
    if facts.is_proxied and (cause := _cause_behind_proxy(entry, run, is_starting)):
        return cause
    if not _is_changing(operations, tasks, began, ended) and not (was_refused and is_starting):
        return Cause.OWN_FAILURE
    if was_refused and facts.order == "stop-first" and facts.is_replaced_at_once and _no_task_is_ready(run, ended):
        return _replicas_stopped(facts)
    if any(run.is_still_cold(task, began) for task in known):
        return _not_ready(facts)
    has_exited = any(began - NEAR_SECONDS <= task.finished <= ended + task.near for task in candidates)
    # Managers may learn of the exit late.
    is_stopping = any(task.stop_requested <= ended + task.near for task in known)
    if entry.request_class in _INTERRUPTED and not was_refused and (has_exited or is_stopping):
        return _cause_at_stop(entry, facts)
    return _not_ready(facts) if is_starting else Cause.UNEXPLAINED


def _cause_at_stop(entry: Entry, facts: ServiceFacts) -> Cause:
    # The HTTP ingress also returns 502 for a request that its task dropped.
    is_gateway_error = entry.record.status == HTTPStatus.BAD_GATEWAY or _is_from_proxy(entry, facts)
    if entry.request_class == HTTP_ERROR and entry.record.status is not None and not is_gateway_error:
        return Cause.ERRORS_WHILE_STOPPING
    was_idle = entry.record.reused and entry.is_logged and not entry.received
    return Cause.CLOSED_IDLE if was_idle else Cause.STOPPED_BUSY


def _is_from_proxy(entry: Entry, facts: ServiceFacts) -> bool:
    return facts.is_proxied and entry.record.status in GATEWAY_STATUSES


def _met_stale_address(entry: Entry, run: _Circumstances) -> bool:
    """Whether the request failed in a caller while that was connecting to a stopped task.

    Refused attempts leave no trace, so the address counts as used until a request succeeds after the last known one.
    """
    record = entry.record
    if record.stage == "connect" or _is_from_proxy(entry, run.facts):
        return False
    return any(
        address.since <= record.finished and record.scheduled < run.next_success(address.until + NEAR_SECONDS)
        for address in run.facts.stale_addresses
    )


def _was_not_accepted(entry: Entry, tasks: Sequence[TaskLifetime]) -> bool:
    """Whether a connection attempt timed out at a task in service. A task that is not listening refuses at once.

    If the task is unknown, every task that a load balancer could have chosen must have been in service.
    """
    if entry.request_class != TIMED_OUT or entry.record.stage != "connect":
        return False
    began = entry.record.scheduled
    candidates = [task for task in tasks if task.task in entry.task_ids] or [
        task for task in tasks if task.started - task.near <= began <= task.finished + _STALE_SECONDS
    ]
    return bool(candidates) and all(
        began < min(task.stop_requested + task.near, task.finished - task.near) for task in candidates
    )


def _cause_behind_proxy(entry: Entry, run: _Circumstances, is_starting: bool) -> Cause | None:
    """Explain why a proxy got no response: by the state of the tasks if possible, otherwise by the proxy itself.

    Returns None if no task started or stopped, or if the error did not come from the proxy.
    """
    if entry.request_class == REFUSED:
        return None
    facts = run.facts
    record = entry.record
    began = record.scheduled
    ended = record.finished
    any_exited = any(task.finished <= ended + task.near for task in run.tasks)
    exited_in_flight = [task for task in run.tasks if began < task.finished - _EXIT_LAG_SECONDS <= ended]
    # An in-flight request fails as soon as its task exits, unless the proxy misses the exit and keeps waiting.
    # In that case only the service log shows which task had the request.
    ended_with_task = any(ended <= task.finished + _EXIT_LAG_SECONDS for task in exited_in_flight)
    if entry.received and (ended_with_task or any(task.task in entry.task_ids for task in exited_in_flight)):
        return Cause.STOPPED_BUSY
    if facts.is_replaced_at_once and _was_between_tasks(entry, run):
        was_in_flight = ended_with_task and not entry.is_logged and record.seconds > _EXIT_LAG_SECONDS
        return Cause.STOPPED_BUSY if was_in_flight else _replicas_stopped(facts)
    if any_exited and not run.reaches_new_tasks and facts.listens:
        # A proxy that waits for stale upstreams soon refuses connections, too.
        return Cause.PROXY
    if record.status not in GATEWAY_STATUSES and entry.request_class != TIMED_OUT:
        return None
    if ended_with_task and not entry.is_logged and entry.request_class != TIMED_OUT:
        return Cause.STOPPED_BUSY
    # nginx resolves a name only once. If it still reaches the new tasks, it uses the service's virtual IP.
    uses_vip = facts.proxy is NGINX and not facts.is_dnsrr and run.reaches_new_tasks
    if is_starting and record.seconds < _REFUSAL_SECONDS and (uses_vip or not facts.has_healthcheck):
        return _not_ready(facts)
    return Cause.PROXY if any_exited and not uses_vip else None


def _replicas_stopped(facts: ServiceFacts) -> Cause:
    return Cause.ONE_REPLICA if facts.replicas == 1 else Cause.ALL_REPLICAS


def _not_ready(facts: ServiceFacts) -> Cause:
    return Cause.HEALTHY_TOO_EARLY if facts.has_healthcheck else Cause.NOT_LISTENING


def _no_task_is_ready(run: _Circumstances, moment: float) -> bool:
    return all(task.has_left_by(moment) or task.started > moment or run.is_starting(task, moment) for task in run.tasks)


def _was_between_tasks(entry: Entry, run: _Circumstances) -> bool:
    """Whether all old tasks were stopping and their replacements were not serving yet.

    A fast gateway error means that a replacement refused the proxy; it then counts as serving only after a success.
    """
    ended = entry.record.finished
    was_refused = entry.record.status in GATEWAY_STATUSES and entry.record.seconds < _REFUSAL_SECONDS
    reached_replacement = was_refused and run.reaches_new_tasks and run.facts.order == "stop-first"
    starts = [task.started for task in run.tasks if not task.has_left_by(ended)]
    serving_since = map(run.next_success, starts) if reached_replacement else starts
    return len(starts) < len(run.tasks) and all(moment > ended for moment in serving_since)


def _has_crashed(tasks: Sequence[TaskLifetime], began: float, ended: float) -> bool:
    """Whether a task crashed during the request, or no task was running because the last one had crashed."""
    exited = [task for task in tasks if task.finished <= ended + _CRASH_LAG_SECONDS]
    if any(task.has_failed and task.finished >= began - NEAR_SECONDS for task in exited):
        return True
    none_running = all(task.finished <= ended or task.started > ended for task in tasks)
    return none_running and bool(exited) and max(exited, key=lambda task: task.finished).has_failed


def _is_changing(operations: Iterable[Operation], tasks: Sequence[TaskLifetime], began: float, ended: float) -> bool:
    return any(not operation.is_fault for operation in operations) or any(
        began - NEAR_SECONDS <= moment <= ended + task.near
        for task in tasks
        for moment in (task.started, task.finished)
    )
