"""Why requests got lost, and which lines of a compose file prevent it. Pure.

A loss is put down to what happened to the service's tasks at the moment it ended: see `_cause_of`, whose order is that
of the evidence, the most certain first. What fits nothing is said to be unexplained.
"""

from __future__ import annotations

import dataclasses
import math
import textwrap
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence

from pytest_swarm.analysis.advice import ABOUT_VERSIONS, advice_on
from pytest_swarm.analysis.advice import Cause as Cause
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.proxies import NGINX
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.service_facts import ServiceFacts as ServiceFacts
from pytest_swarm.analysis.task_lifetimes import NEAR_SECONDS, TaskLifetime
from pytest_swarm.analysis.version_skew import conflicts, first_bad_answer, version_changes
from swarm_loadgen.record import ANSWERED, REFUSED, TIMED_OUT

_SEEN_WITHIN_SECONDS = 0.3
"""How late the end of a task is seen."""
_REPORTED_SECONDS = 3.0
"""Clients notice a crash at once, the managers once its node has reported it."""
_LISTENS_WITHIN_SECONDS = 30.0
_NOBODY_SECONDS = 1.0
"""A task that does not listen refuses at once; where no task is left, nobody refuses and a proxy waits."""
_IN_THE_END_SECONDS = 3.0
"""A load goes on for longer than that once a proxy asks no ended task any more."""
_STALE_SECONDS = 30.0
"""How long a balancer may still send connections to a task that has ended."""
_CUT_OFF = ("closed-early", "reset", "truncated", "timed-out", "http-error")
_EXAMPLES = 3
_BY_ANSWERS = {*ABOUT_VERSIONS, Cause.OVERLOADED, Cause.OWN_FAILURE, Cause.UNEXPLAINED}
"""What the service said tells the most about these."""


@dataclasses.dataclass(frozen=True)
class Finding:
    """All losses of one cause: how many, a few of their ids, and what to write into the compose file."""

    cause: Cause
    count: int
    requests: tuple[str, ...]
    advice: str
    lines: str = ""
    first: str = ""
    """What the first of them got, where that explains the others; a whole sentence."""

    def __str__(self) -> str:
        text = " ".join(filter(None, [f"{self.count} lost because {self.cause.value}.", self.first, self.advice]))
        return f"{text}\n{textwrap.indent(self.lines, '    ')}" if self.lines else text


@dataclasses.dataclass(frozen=True)
class _Run:
    """What the causes of all losses of a run depend on."""

    lives: Sequence[TaskLifetime]
    facts: ServiceFacts
    finds_new_tasks: bool
    changed: float
    """When the first change began: tasks that ran by then are not new."""
    answered: Sequence[float]
    """When each answered request was sent, in order."""
    conflicts: Mapping[str, Cause]
    """The causes of the losses that come from two versions, by the ids of the requests."""

    def is_new(self, life: TaskLifetime, moment: float) -> bool:
        """Whether the task may not listen yet."""
        was_there = life.started < self.changed <= moment
        return not was_there and life.started - life.near <= moment <= life.started + _LISTENS_WITHIN_SECONDS

    def answered_since(self, moment: float) -> float:
        """When the first request after this moment was sent that got an answer."""
        index = bisect_left(self.answered, moment)
        return self.answered[index] if index < len(self.answered) else math.inf


def find_causes(ledger: Ledger, lives: Sequence[TaskLifetime], facts: ServiceFacts) -> tuple[Finding, ...]:
    """Group the losses of a run by their causes, the most frequent first.

    What was lost before the change is left out: nothing that the change did is its cause.
    """
    losses: dict[Cause, list[Entry]] = {}
    run = _Run(
        lives,
        facts,
        finds_new_tasks=not facts.clings and _finds_new_tasks(ledger, lives),
        changed=min((each.started for phase in ledger.phases for each in phase.operations), default=math.inf),
        answered=sorted(each.record.scheduled for each in ledger.entries if each.request_class == ANSWERED),
        conflicts=conflicts(ledger, lives, facts),
    )
    has_changed = run.changed < math.inf
    for entry in ledger.losses:
        if not (has_changed and entry.was_lost_before):
            losses.setdefault(_cause_of(entry, run), []).append(entry)
    changes = list(version_changes(ledger, lives))
    answered = [entry.record.seconds for entry in ledger.entries if entry.request_class == "answered"]
    findings = []
    for cause, entries in sorted(losses.items(), key=lambda item: -len(item[1])):
        # What was cut off would have taken longer still.
        cut_off = [entry.record.seconds for entry in entries if cause is Cause.STOPPED_BUSY]
        late = max(_late(entry, lives) for entry in entries)
        advice, lines = advice_on(cause, facts, max([*answered, *cut_off], default=1.0), late)
        requests = tuple(entry.record.request_id for entry in entries[:_EXAMPLES])
        first = first_bad_answer(entries, changes) if cause in _BY_ANSWERS else ""
        findings.append(Finding(cause, len(entries), requests, advice, lines, first))
    return tuple(findings)


def _late(entry: Entry, lives: Sequence[TaskLifetime]) -> float:
    """How many seconds before the request a task was told to stop, at least: the last one that was counts."""
    sent = entry.record.scheduled
    told = [moment for life in lives if (moment := min(life.told_to_stop, life.finished)) <= sent]
    return sent - max(told) if told else 0.0


def _finds_new_tasks(ledger: Ledger, lives: Sequence[TaskLifetime]) -> bool:
    """Whether anything was answered in the end, and the last old task was gone: what is in front knows the new ones.

    Earlier answers do not show it: for half a minute, others answer at the address of a task that has ended.
    """
    last_end = max((life.finished for life in lives if life.finished < math.inf), default=-math.inf)
    last_sent = max((entry.record.scheduled for entry in ledger.entries), default=-math.inf)
    since = max(last_end, last_sent - _IN_THE_END_SECONDS)
    return any(entry.request_class == ANSWERED and entry.record.scheduled > since for entry in ledger.entries)


def _cause_of(entry: Entry, run: _Run) -> Cause:
    lives, facts = run.lives, run.facts
    began, ended = entry.record.scheduled, entry.record.finished
    operations = {*entry.phase.operations, *entry.ended_in.operations}
    if any(operation.killed for operation in operations):
        return Cause.NODE_DIED
    if (cause := run.conflicts.get(entry.record.request_id)) and not any(each.is_fault for each in operations):
        return cause
    if _has_crashed(lives, began, ended):
        is_killed = any(operation.is_fault and operation.replacements for operation in operations)
        return Cause.TASK_KILLED if is_killed else Cause.OWN_FAILURE
    was_refused = entry.record.stage == "connect"
    if was_refused and _nothing_was_to_run(lives, ended):
        return Cause.NO_TASK_LEFT
    if any(operation.is_fault for operation in operations):
        return Cause.FAULT
    # Any task may have had it, where nothing tells which.
    asked = [life for life in lives if life.task in entry.task_ids] or lives
    is_new = any(run.is_new(life, ended) for life in asked)
    if not facts.is_proxied and _was_not_accepted(entry, lives):
        return Cause.BACKLOG_FULL
    if facts.is_proxied and (found := _cause_behind_proxy(entry, run, is_new)):
        return found
    if not _is_changing(operations, lives, began, ended) and not (was_refused and is_new):
        return Cause.OWN_FAILURE
    if was_refused and facts.order == "stop-first" and facts.is_replaced_at_once and _nobody_serves(run, ended):
        return _of_gap(facts)
    was_cut_off = entry.request_class in _CUT_OFF and not was_refused
    stopped = any(began - NEAR_SECONDS <= life.finished <= ended + life.near for life in asked)
    # Managers may learn late that it has ended.
    stopped = stopped or (asked is not lives and any(life.told_to_stop <= ended + life.near for life in asked))
    if was_cut_off and stopped:
        was_idle = entry.record.reused and entry.is_logged and not entry.received
        return Cause.CLOSED_IDLE if was_idle else Cause.STOPPED_BUSY
    if is_new:
        return Cause.HEALTHY_TOO_EARLY if facts.has_healthcheck else Cause.NOT_LISTENING
    return Cause.UNEXPLAINED


def _was_not_accepted(entry: Entry, lives: Sequence[TaskLifetime]) -> bool:
    """Whether a connection attempt timed out at a task that was in service. One that does not listen refuses at once.

    Where the task is unknown, every task that a balancer may have chosen must have been in service.
    """
    record = entry.record
    if entry.request_class != TIMED_OUT or record.stage != "connect":
        return False
    began = record.scheduled
    possible = [life for life in lives if life.task in entry.task_ids] or [
        life for life in lives if life.started - life.near <= began <= life.finished + _STALE_SECONDS
    ]
    return bool(possible) and all(
        began < min(life.told_to_stop + life.near, life.finished - life.near) for life in possible
    )


def _cause_behind_proxy(entry: Entry, run: _Run, is_new: bool) -> Cause | None:
    """Why a proxy got no answer: the evidence of the tasks comes first, and what is left is the proxy's own.

    None if no task had come or gone, or if it was not the proxy that said so.
    """
    if entry.request_class == REFUSED:
        return None
    lives, facts = run.lives, run.facts
    began, ended = entry.record.scheduled, entry.record.finished
    is_gone = any(life.finished <= ended + life.near for life in lives)
    ended_meanwhile = [life for life in lives if began < life.finished - _SEEN_WITHIN_SECONDS <= ended]
    # What a task had in hand ends with it, at once.
    ended_with_task = any(ended <= life.finished + _SEEN_WITHIN_SECONDS for life in ended_meanwhile)
    # Or the proxy waits on in vain, if nobody told it of the end: then only the service's log shows who had it.
    if entry.received and (ended_with_task or any(life.task in entry.task_ids for life in ended_meanwhile)):
        return Cause.STOPPED_BUSY
    if facts.is_replaced_at_once and _was_without_task(entry, run):
        was_in_hand = ended_with_task and not entry.is_logged and entry.record.seconds > _SEEN_WITHIN_SECONDS
        return Cause.STOPPED_BUSY if was_in_hand else _of_gap(facts)
    if is_gone and not run.finds_new_tasks and facts.listens:
        # One that waits for tasks that are gone soon refuses connections, too.
        return Cause.PROXY
    if entry.record.status not in GATEWAY_STATUSES and entry.request_class != TIMED_OUT:
        return None
    if ended_with_task and not entry.is_logged and entry.request_class != TIMED_OUT:
        return Cause.STOPPED_BUSY
    # nginx looks a name up once. If it finds the new tasks all the same, it asks for the service's own address.
    goes_by_service = facts.proxy is NGINX and not facts.is_dnsrr and run.finds_new_tasks
    if is_new and entry.record.seconds < _NOBODY_SECONDS and (goes_by_service or not facts.has_healthcheck):
        return Cause.HEALTHY_TOO_EARLY if facts.has_healthcheck else Cause.NOT_LISTENING
    return Cause.PROXY if is_gone and not goes_by_service else None


def _of_gap(facts: ServiceFacts) -> Cause:
    return Cause.ONE_REPLICA if facts.replicas == 1 else Cause.ALL_REPLICAS


def _nobody_serves(run: _Run, moment: float) -> bool:
    """Whether each task has been told to stop, or is so new that it may not listen yet."""
    return all(
        min(life.told_to_stop, life.finished) <= moment + life.near or life.started > moment or run.is_new(life, moment)
        for life in run.lives
    )


def _was_without_task(entry: Entry, run: _Run) -> bool:
    """Whether all tasks had been told to stop, and the next ones did not serve yet.

    A proxy that is refused at once has asked the next one: it serves from the first answer on.
    """
    ended = entry.record.finished
    was_refused = entry.record.status in GATEWAY_STATUSES and entry.record.seconds < _NOBODY_SECONDS
    waits_for_next = was_refused and run.finds_new_tasks and run.facts.order == "stop-first"
    left = [min(life.told_to_stop, life.finished) <= ended + life.near for life in run.lives]
    since = [life.started for life, has_left in zip(run.lives, left, strict=True) if not has_left]
    return any(left) and not any((run.answered_since(each) if waits_for_next else each) <= ended for each in since)


def _has_crashed(lives: Sequence[TaskLifetime], began: float, ended: float) -> bool:
    """Whether a task ended by itself during the request, or was the last one to run before it."""
    over = [life for life in lives if life.finished <= ended + _REPORTED_SECONDS]
    if any(life.has_failed and life.finished >= began - NEAR_SECONDS for life in over):
        return True
    nothing_runs = all(life.finished <= ended or life.started > ended for life in lives)
    return nothing_runs and bool(over) and max(over, key=lambda life: life.finished).has_failed


def _nothing_was_to_run(lives: Sequence[TaskLifetime], moment: float) -> bool:
    return bool(lives) and all(min(life.told_to_stop, life.finished) <= moment + life.near for life in lives)


def _is_changing(operations: Iterable[Operation], lives: Sequence[TaskLifetime], began: float, ended: float) -> bool:
    return any(not operation.is_fault for operation in operations) or any(
        began - NEAR_SECONDS <= moment <= ended + life.near
        for life in lives
        for moment in (life.started, life.finished)
    )
