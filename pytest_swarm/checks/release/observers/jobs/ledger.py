"""Joins what the brokers, the workers' logs and the tasks' exits show into one fate for each job. Pure."""

from __future__ import annotations

import dataclasses
import math
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence

from pytest_swarm.analysis.audits.release.jobs import JobCounts, JobsAudit, WorkerStop
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate, Job, implies_success
from pytest_swarm.checks.release.observers.jobs.logged_jobs import Mention
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.claims import OldOrNew
from pytest_swarm.verdict.wording import listed

_PHRASES = {
    Fate.FINISHED: "finished",
    Fate.LOST: "lost",
    Fate.FAILED: "failed",
    Fate.RETRIED: "failed at least once, with an unknown outcome of the last attempt",
    Fate.RETURNED: "returned to their queue",
    Fate.UNKNOWN: "with an unknown outcome",
    Fate.RUNNING: "still running",
    Fate.WAITING: "still waiting",
}
"""The summary's phrases, by precedence: a job has the first fate that any of its deliveries has."""
_SEPARATOR = re.compile(r"[:./]")


@dataclasses.dataclass
class StackTask:
    """A task of one of the stack's services, or of its private copy."""

    id: str
    service: str
    version: OldOrNew = ""
    is_copy: bool = False
    ended: float = math.inf
    started: float = 0.0


@dataclasses.dataclass(frozen=True)
class Delivery:
    """One delivery of a job, with all that is known of it."""

    job: Job
    broker: str
    state: State
    worker: StackTask | None
    fate: Fate
    ended: float = 0.0
    is_logged: bool = False
    is_open: bool = False
    """Whether the worker has not ended the job, although its end would be visible."""
    ends_elsewhere: bool = False
    """Whether the job ended in a key that says nothing of its outcome, and in which no job of the control did."""

    @property
    def service(self) -> str:
        return self.worker.service if self.worker else ""

    @property
    def version(self) -> OldOrNew:
        return self.worker.version if self.worker else ""

    @property
    def is_due(self) -> bool:
        """Whether a worker should run the job at once. A retry or a scheduled job may wait for hours."""
        return not self.job.is_delayed

    @property
    def is_set_aside(self) -> bool:
        """Whether the job is in a new place, and nothing shows its outcome."""
        return self.ends_elsewhere and self.fate is Fate.UNKNOWN

    def is_intended_in(self, state: State) -> bool:
        """Whether the job avoided the workers of the state's other version, such as paused or stopping ones."""
        return (
            state.mixes_servers or state.is_span or self.version != ("old" if state.versions.are_workers_new else "new")
        )


@dataclasses.dataclass(frozen=True)
class Witnesses:
    """The sources of evidence about the jobs, apart from their brokers."""

    tasks: Mapping[str, StackTask]
    clients: Mapping[str, StackTask | None]
    mentions: Mapping[str, Sequence[Mention]]
    """The log lines that mention each job, by the fingerprint of its id."""
    state_at: Callable[[float], State]
    """Returns the release's state at a time. That is AFTER_LOAD during an injected fault too."""


class _Endings:
    """Compares the place in which a worker has left a job with the places of the control."""

    def __init__(self, deliveries: Sequence[Delivery]) -> None:
        released = [each for each in deliveries if each.fate is Fate.FINISHED]
        control = [each.job for each in released if each.state is State.OLD]
        uses = Counter(_role_of(job) for job in control if job.place and not _has_succeeded(job))
        self._usual = set(uses)
        # Similar keys with one job each have random names.
        singles = Counter(role[:-1] for role, count in uses.items() if count == 1 and role[:-1])
        self._families = {family for family, count in singles.items() if count > 1}
        self._keeps_all = {job.queue for job in control} - {job.queue for job in control if not job.place}
        self._keeps_successes = {job.queue for job in control if _has_succeeded(job)}
        self._working = {(each.job.queue, each.state) for each in released if not self._is_new(each.job)}

    def judged(self, delivery: Delivery, *, may_be_stopping: bool) -> Delivery:
        """Return a delivery that its worker has released without a sign of failure, with the fate of its place."""
        job = delivery.job
        if not self._is_new(job):
            has_vanished = not job.place and job.queue in self._keeps_all
            is_shelved = job.fate is Fate.UNKNOWN and bool(job.place)
            return dataclasses.replace(delivery, fate=Fate.UNKNOWN) if has_vanished or is_shelved else delivery
        # One kind of job may go elsewhere on purpose. If no job succeeds any more, the new place holds failures.
        has_stopped_working = job.queue in self._keeps_successes and (job.queue, delivery.state) not in self._working
        has_failed = has_stopped_working and delivery.is_due and not may_be_stopping
        return dataclasses.replace(delivery, fate=Fate.FAILED if has_failed else Fate.UNKNOWN, ends_elsewhere=True)

    def _is_new(self, job: Job) -> bool:
        if not job.place or _has_succeeded(job):
            return False
        role = _role_of(job)
        return role not in self._usual and role[:-1] not in self._families


def _has_succeeded(job: Job) -> bool:
    return implies_success(job.place, job.queue)


def _role_of(job: Job) -> tuple[str, ...]:
    """Return a place's name without its queue's name and its numbers, so that it holds for other queues and users."""
    of_queue = _SEPARATOR.split(job.queue)
    parts = [part for part in _SEPARATOR.split(job.place) if part not in of_queue]
    return tuple("*" if re.search(r"\d", part) else part for part in parts)


def deliveries_of(jobs: Sequence[tuple[str, Job]], witnesses: Witnesses) -> list[Delivery]:
    """Return a delivery for each job of each broker, in their order."""
    next_enqueued: dict[str, float] = {}
    seen = []
    for broker, job in reversed(jobs):
        seen.append(_with_log(broker, job, witnesses, next_enqueued.get(job.fingerprint, math.inf)))
        next_enqueued[job.fingerprint] = job.enqueued
    seen.reverse()
    control = [each for each in seen if each.state is State.OLD and each.is_due]
    endings = _Endings(seen)
    # A missing log line is evidence only for a worker that logs the end of every job.
    logs_ends = {(each.service, each.version) for each in seen if each.is_logged and each.fate is Fate.FINISHED}
    longest = max((each.ended - each.job.taken for each in control if each.ended), default=0.0)
    silent = {each.service for each in control if _lacks_end(each) and not _may_be_cut(each, longest)}
    deliveries = []
    for each in seen:
        if _lacks_end(each) and (each.service, each.version) in logs_ends and each.service not in silent:
            each = dataclasses.replace(each, fate=Fate.RUNNING)
        if each.fate is Fate.FINISHED:
            each = endings.judged(each, may_be_stopping=_may_be_stopping(each, witnesses.state_at(each.ended)))
        if each.fate is Fate.RETURNED and each.is_due and not _may_be_stopping(each, witnesses.state_at(each.ended)):
            each = dataclasses.replace(each, fate=Fate.RETRIED)
        deliveries.append(_after_exit(each, witnesses))
    return deliveries


def _with_log(broker: str, job: Job, witnesses: Witnesses, until: float) -> Delivery:
    """Return the job's delivery, corrected by the logs. `until` is when its next delivery was enqueued."""
    worker = witnesses.clients.get(job.consumer)
    # `_Endings` judges a job that its worker has left in some place.
    fate = Fate.FINISHED if job.fate is Fate.UNKNOWN and job.place else job.fate
    ended = 0.0 if fate is Fate.UNKNOWN else job.ended
    delivery = Delivery(job, broker, witnesses.state_at(job.enqueued), worker, fate, ended)
    mentions = [each for each in witnesses.mentions.get(job.fingerprint, ()) if job.enqueued <= each.time < until]
    # A worker logs the end of a delivery just after it has enqueued the next, which then gets a line of its own.
    if job.origin != job.number:
        started = {each.task for each in mentions if not each.reports_end}
        mentions = [each for each in mentions if each.task in started and each.fate is not Fate.RETRIED]
    if not mentions or not job.taken or fate not in (Fate.UNKNOWN, Fate.RUNNING, Fate.FINISHED):
        return delivery
    last = max(mentions, key=lambda each: (each.reports_end, each.time))
    if fate is not Fate.UNKNOWN:
        has_failed = fate is Fate.FINISHED and last.fate.is_failure
        return dataclasses.replace(delivery, fate=last.fate) if has_failed else delivery
    delivery = dataclasses.replace(delivery, worker=witnesses.tasks[last.task], is_logged=True)
    return dataclasses.replace(delivery, fate=last.fate, ended=last.time) if last.reports_end else delivery


def _lacks_end(delivery: Delivery) -> bool:
    return delivery.is_logged and not delivery.ended


def _may_be_cut(delivery: Delivery, longest: float) -> bool:
    """Whether the worker exited too soon to end the job. The update may stop it during the control's last one."""
    return delivery.worker is not None and delivery.worker.ended < delivery.job.taken + 2 * longest


def _may_be_stopping(delivery: Delivery, state: State) -> bool:
    return state.is_step or state in (State.AFTER_LOAD, State.WORKER_STOP) or not delivery.is_intended_in(state)


def _after_exit(delivery: Delivery, witnesses: Witnesses) -> Delivery:
    worker = delivery.worker
    if delivery.fate is not Fate.RUNNING:
        return delivery
    delivery = dataclasses.replace(delivery, is_open=True)
    if worker is None or worker.ended == math.inf:
        return delivery
    # The test itself kills copies, injects faults, and pauses workers, which may then fail their healthcheck.
    state = witnesses.state_at(worker.ended)
    is_by_test = worker.is_copy or state.is_mix or state in (State.AFTER_LOAD, State.WORKER_STOP)
    return dataclasses.replace(delivery, fate=Fate.UNKNOWN if is_by_test else Fate.LOST)


def with_doubts(deliveries: Sequence[Delivery], erring: Collection[tuple[State, str]]) -> list[Delivery]:
    """Make the outcome of a job unknown if it may have failed, because some libraries end a failed job like any other.

    A job may have failed if its previous attempt did, or if its worker has logged new errors in that state. A queue
    that shows retries clears a first attempt, but only one that shows final failures clears a last attempt.
    """
    with_retries = {each.job.queue for each in deliveries if each.fate.is_failure}
    with_failures = {each.job.queue for each in deliveries if each.fate is Fate.FAILED}
    retried = {each.job.origin for each in deliveries if each.fate.is_failure}
    judged = []
    for each in deliveries:
        if each.job.origin in retried:
            may_have_failed = each.job.queue not in with_failures
        else:
            may_have_failed = (each.state, each.service) in erring and each.job.queue not in with_retries
        is_in_doubt = each.fate is Fate.FINISHED and may_have_failed and not (each.is_logged or each.job.place)
        judged.append(dataclasses.replace(each, fate=Fate.UNKNOWN) if is_in_doubt else each)
    return judged


def _fate_of_job(fates: Sequence[Fate]) -> Fate:
    """Return the fate for the summary, from those of a job's deliveries in their order."""
    if fates[-1] is Fate.UNKNOWN and Fate.RETRIED in fates:
        return Fate.RETRIED
    own = {Fate.FAILED if fate.is_failure else fate for fate in fates}
    return next(fate for fate in _PHRASES if fate in own)


def audit_of(
    deliveries: Sequence[Delivery],
    stops: Sequence[WorkerStop],
    accepted: Collection[int] = (),
    overdue: Collection[int] = (),
) -> JobsAudit:
    """Summarise the deliveries and stops.

    `accepted` are the numbers of the deliveries that failed in accepted downtime, and `overdue` of those that hung.
    """
    by_job = defaultdict(list)
    groups: dict[tuple[str, State, str, OldOrNew], Counter[str]] = defaultdict(Counter)
    for each in deliveries:
        by_job[each.job.origin].append(each.fate)
        group = groups[each.job.queue, each.state, each.service, each.version]
        group.update(["enqueued", str(each.fate)])
        group["overdue"] += each.job.number in overdue
    totals = Counter(map(_fate_of_job, by_job.values()))
    losers = listed(each.service for each in deliveries if each.fate is Fate.LOST)
    phrases = _PHRASES | {Fate.LOST: f"lost at the stop of {losers}"}
    parts = [f"{totals[fate]} {phrase}" for fate, phrase in phrases.items() if totals[fate]]
    judged = [each for each in deliveries if each.state is not State.OLD and not each.state.is_control]
    failures = [each for each in judged if each.fate.is_failure]
    failed = {each.job.origin for each in failures if each.job.number not in accepted}
    only_accepted = len({each.job.origin for each in failures} - failed)
    remark = f" ({only_accepted} failed in the accepted downtime)" if only_accepted else ""
    # A budget's `jobs_failed` replaces the warnings about these jobs, so it has to count them.
    doubtful = {each.job.origin for each in deliveries if each.job.number in overdue or each.is_set_aside} - failed
    remark += f" ({len(doubtful)} did not end as before the release)" if doubtful else ""
    queues = {each.job.origin: each.job.queue for each in reversed(deliveries)}
    return JobsAudit(
        summary=f"{counted(len(by_job), 'job')}: {', '.join(parts)}{remark}",
        failed=len(failed | doubtful),
        failed_by_queue=dict(Counter(queues[origin] for origin in sorted(failed | doubtful))),
        accepted=only_accepted,
        lost=sum(each.fate is Fate.LOST for each in deliveries),
        counts=tuple(
            JobCounts(queue=queue, state=state, worker=worker, version=version, **counts)
            for (queue, state, worker, version), counts in groups.items()
        ),
        stops=tuple(stops),
    )
