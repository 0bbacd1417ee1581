"""Diagnoses version skew from which tasks returned errors, and when. Pure.

Each hypothesis predicts which tasks fail at a given time, and the one with the highest likelihood wins. Hypotheses
unrelated to versions compete too, because they look similar: a task that is warming up or shutting down, or a failure
of all tasks at once.
"""

from __future__ import annotations

import itertools
import math
import re
import statistics
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.service_facts import ServiceFacts
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.kinds import MISSING_ASSET
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, operations_in
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.ids import path_without_ids
from swarm_loadgen.record import ANSWERED, DUPLICATE, HTTP_ERROR, SIGNED_OUT, WITH_COOKIES, WITH_TOKEN, ClientRecord

_MIN_FAILURES = 3
_MIN_PER_ENDPOINT = 20  # endpoints with fewer responses are pooled: a Locust file may request each URL only once
_MAX_SAMPLES = 3000  # more add no certainty, so a longer run is subsampled
_MARGIN = 3.0  # the lead in log-likelihood that a hypothesis needs over every other
_BACKGROUND_RATE = 0.01  # the failure rate of a task that a hypothesis considers healthy
_MIN_RATE = 0.05
_MAX_RATE = 0.99
_IN_FLIGHT_SECONDS = 1.0  # how far from a migration a request may start and still be affected by its locks
_WARM_UP_SECONDS = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0)
_OVERLOAD_STATUSES = (429, 503, 504)
_OVERLOAD = re.compile(r"too many (?:connections|clients|requests)|connection slots|\bpool\b|overload", re.IGNORECASE)
_WHILE_BOTH_RAN = {Cause.OLD_VERSION_BROKEN, Cause.NEW_VERSION_TOO_EARLY, Cause.VERSIONS_CLASH}
_OF_OLD_TASKS = {Cause.OLD_VERSION_BROKEN, Cause.OLD_VERSION_MIGRATED}
_INCONCLUSIVE = {None, Cause.UNEXPLAINED, *_WHILE_BOTH_RAN}  # what a few failures of one route may look like


class VersionChange(NamedTuple):
    """One image change and its tasks. `since` is the end of the previous change, `until` the start of the next."""

    operation: Operation
    since: float
    until: float
    is_rollback: bool
    old: Sequence[TaskLifetime]
    new: Sequence[TaskLifetime]
    migrations: Sequence[Operation] = ()
    """Those that preceded the operation. If no image change followed them, the last one is the operation."""

    @property
    def first(self) -> Operation:
        return self.migrations[0] if self.migrations else self.operation


class _Response(NamedTuple):
    moment: float
    has_failed: bool
    candidates: Sequence[TaskLifetime]
    ended: float


class _Hypothesis(NamedTuple):
    cause: Cause | None
    """None stands for tasks that are warming up or shutting down."""
    fails: Callable[[TaskLifetime, float], bool]
    rate: float | None = None
    """The failure rate while `fails` holds; by default, the observed rate."""
    applies_at_end: bool = False
    """Whether `fails` gets the time when a request ended, instead of when it was sent."""


def has_session(ledger: Ledger, headers: Iterable[str]) -> bool:
    """Whether any request carried cookies or a token. `headers` are the names of those of the built-in load."""
    records = [entry.record for entry in ledger.entries]
    if any(record.credentials in (WITH_COOKIES, WITH_TOKEN) for record in records):
        return True
    has_cookies = any(record.shape and record.shape.had_cookies for record in records)
    return has_cookies or "authorization" in map(str.lower, headers)


def skew_causes(ledger: Ledger, tasks: Sequence[TaskLifetime], facts: ServiceFacts) -> Mapping[str, Cause]:
    """Return the causes of the losses that the service's own responses explain, by request id."""
    missing_asset = Cause.FILE_UNKNOWN
    if any(operation.images for operation in operations_in(ledger.phases)):
        signed_out = Cause.SESSION_UNKNOWN if facts.has_session else Cause.LOGIN_ASKED
    else:
        signed_out = Cause.SESSION_GONE if facts.has_session else Cause.UNEXPLAINED
        if facts.has_one_version:
            missing_asset = Cause.ASSETS_NOT_READY
    by_error = {SIGNED_OUT: signed_out, **dict.fromkeys(MISSING_ASSET, missing_asset)}
    causes = {
        entry.record.request_id: by_error[entry.record.error]
        for entry in ledger.losses
        if entry.record.error in by_error
    }
    for change in version_changes(ledger, tasks):
        groups = list(_by_endpoint(ledger, change, facts))
        for entries in groups:
            lost = [entry for entry in entries if entry.is_lost and entry.record.scheduled >= change.first.started]
            if len(lost) >= _MIN_FAILURES and (cause := _most_likely_cause(entries, change)):
                causes |= {entry.record.request_id: _unless_refuted(cause, entry, change, facts) for entry in lost}
        for cause, version in ((Cause.OLD_VERSION_MIGRATED, change.old), (Cause.NEW_VERSION_BROKEN, change.new)):
            if cause in causes.values():
                routes = [_received_by(version, entries, change) for entries in groups]
                causes |= dict.fromkeys(_broken_likewise(routes, cause, causes), cause)
    return causes


def _unless_refuted(cause: Cause, entry: Entry, change: VersionChange, facts: ServiceFacts) -> Cause:
    """A fault of the old version does not explain a failure that only new tasks have logged."""
    logging = facts.logging_tasks(entry.record)
    is_of_new = bool(logging) and logging <= {task.task for task in change.new}
    return Cause.UNEXPLAINED if is_of_new and cause in _OF_OLD_TASKS else cause


def _received_by(version: Sequence[TaskLifetime], entries: Sequence[Entry], change: VersionChange) -> list[Entry]:
    """Return the requests since the start of the change that only the tasks of this version can have received."""
    tasks = [*change.old, *change.new]
    later = (entry for entry in entries if change.first.started <= entry.record.finished)
    return [entry for entry in later if all(task in version for task in _candidates(entry, tasks))]


def _broken_likewise(routes: Sequence[Sequence[Entry]], cause: Cause, causes: Mapping[str, Cause]) -> Iterator[str]:
    """Yield the last failures of routes that a version never served again, if it has `cause` on another route.

    Users reach some routes only after a success on another, so those fail too rarely for a diagnosis of their own.
    """
    records = (entry.record for entries in routes for entry in entries)
    statuses = {record.status for record in records if causes.get(record.request_id) is cause}
    for entries in routes:
        last_success = max((entry.record.scheduled for entry in entries if not entry.is_lost), default=-math.inf)
        for entry in entries:
            record = entry.record
            is_final = entry.is_lost and last_success < record.finished
            if is_final and record.status in statuses and causes.get(record.request_id) in _INCONCLUSIVE:
                yield record.request_id


def is_migration(operation: Operation) -> bool:
    return operation.kind is OperationKind.MIGRATION


def version_changes(ledger: Ledger, tasks: Sequence[TaskLifetime]) -> Iterator[VersionChange]:
    """Yield each image change that started new tasks or followed a migration, in order."""
    relevant = [operation for operation in operations_in(ledger.phases) if operation.images or is_migration(operation)]
    steps: list[list[Operation]] = []
    for operation in sorted(relevant, key=lambda operation: operation.started):
        if steps and is_migration(steps[-1][-1]):
            steps[-1].append(operation)
        else:
            steps.append([operation])
    seen: set[str] = set()
    since = -math.inf
    for step, following in itertools.zip_longest(steps, steps[1:]):
        operation = step[-1]
        began = step[0].started
        until = following[0].started if following else math.inf
        migrations = tuple(filter(is_migration, step))
        old = [task for task in tasks if task.since < operation.started and began < task.finished]
        new = [task for task in tasks if operation.started <= task.since < until and operation.images]
        if old and (new or migrations):
            is_rollback = operation.kind is OperationKind.ROLLBACK or not seen.isdisjoint(operation.images[-1:])
            yield VersionChange(operation, since, until, is_rollback, old, new, migrations)
        seen |= set(operation.images)
        since = min(operation.finished, until)  # a superseded update ends only with its successor


def describe_first_failure(entries: Iterable[Entry], changes: Sequence[VersionChange]) -> str:
    entry = min(entries, key=lambda failure: failure.record.scheduled)
    record = entry.record
    shape = entry.record.shape
    change = next((change for change in reversed(changes) if change.first.started <= record.finished), None)
    if record.status is None or change is None:
        return ""
    images = change.operation.images
    versions = [(change.old, images[0]), (change.new, images[-1])] if images else []
    source = next((f" from {image}" for tasks, image in versions if _first_recipient(entry, tasks)), "")
    excerpt = f', "{shape.first_words}"' if shape and shape.first_words else ""
    operation = change.operation if change.operation.started <= record.finished else change.first
    when = f"{max(record.scheduled - operation.started, 0.0):.1f} s after the {operation.name} began"
    return f"First failure, {when}: {record.path}{source}, {record.detail or f'status {record.status}'}{excerpt}."


def _by_endpoint(ledger: Ledger, change: VersionChange, facts: ServiceFacts) -> Iterable[Sequence[Entry]]:
    """Group the service's own responses. Those before the change show which failures are unrelated to it."""
    groups = defaultdict(list)
    for entry in ledger.entries:
        record = entry.record
        is_from_service = entry.request_class in (ANSWERED, DUPLICATE) or (
            entry.request_class == HTTP_ERROR
            and record.stage == "done"
            and record.error not in (SIGNED_OUT, *MISSING_ASSET)
            and not facts.is_from_proxy(record)
        )
        if is_from_service and change.since <= record.scheduled < change.until:
            groups[record.method, path_without_ids(record.path)].append(entry)
    pooled = [entry for entries in groups.values() if len(entries) < _MIN_PER_ENDPOINT for entry in entries]
    return [*(entries for entries in groups.values() if len(entries) >= _MIN_PER_ENDPOINT), pooled]


def _most_likely_cause(entries: Sequence[Entry], change: VersionChange) -> Cause | None:
    """Return None if warm-up or shutdown explains the failures equally well."""
    tasks = [*change.old, *change.new]
    step = math.ceil(len(entries) / _MAX_SAMPLES)
    samples = [
        _Response(entry.record.scheduled, entry.is_lost, _candidates(entry, tasks), entry.record.finished)
        for entry in entries[::step]
    ]
    failures = [sample.moment for sample in samples if sample.has_failed]
    if not failures:
        return None
    last = max(sample.moment for sample in samples)
    if cause := _caused_by_migration(samples, change):
        return cause
    if not change.new:
        return None
    fits: dict[Cause | None, float] = defaultdict(lambda: -math.inf)
    for hypothesis in _hypotheses(change, min(failures), max(failures), last):
        fits[hypothesis.cause] = max(fits[hypothesis.cause], _log_likelihood(samples, hypothesis))
    if not any(_may_be_failure_of_old(sample, change) for sample in samples):
        fits.pop(Cause.BOTH_VERSIONS_BROKEN, None)
    own_fit = fits.pop(Cause.OWN_FAILURE)
    lifecycle_fit = fits.pop(None)
    (cause, fit), (runner_up, runner_up_fit), *_ = sorted(fits.items(), key=lambda item: -item[1])
    is_close = fit < runner_up_fit + _MARGIN
    if is_close and {cause, runner_up} <= _WHILE_BOTH_RAN:
        # A proxy may hide which of the two versions failed.
        cause = Cause.VERSIONS_CLASH
    elif is_close and any(task.finished > last for task in change.old):
        # Both versions ran until the end, and nothing distinguishes them.
        cause = Cause.UNEXPLAINED
    if max(fit, own_fit) < lifecycle_fit + _MARGIN:
        return None
    if own_fit >= fit + _MARGIN:
        return Cause.OWN_FAILURE
    if fit < own_fit + _MARGIN:
        return Cause.UNEXPLAINED
    return Cause.OVERLOADED if cause is Cause.VERSIONS_CLASH and _looks_overloaded(entries) else cause


def _may_be_failure_of_old(sample: _Response, change: VersionChange) -> bool:
    """A withdrawn task gets few requests or none, so only its own failures show that it fails."""
    old = [task for task in sample.candidates if task in change.old]
    is_in_service = any(not task.has_left_by(sample.moment) for task in old)
    return sample.has_failed and (is_in_service or len(old) == len(sample.candidates))


def _caused_by_migration(samples: Sequence[_Response], change: VersionChange) -> Cause | None:
    """Explain failures that began between the start of a migration and the first replacement of a task.

    Returns None if they began later, or if the hypotheses about the new version have to decide.
    """
    if not change.migrations:
        return None
    began = change.migrations[0].started
    ended = change.migrations[-1].finished
    starts = [task.started - task.near for task in change.new]
    replacing = min([*starts, *(task.left_service - task.near for task in change.old)])
    alone = [sample for sample in samples if began - _IN_FLIGHT_SECONDS <= sample.moment < replacing]
    if not any(sample.has_failed for sample in alone):
        return None
    before = [sample for sample in samples if sample.moment < began - _IN_FLIGHT_SECONDS]
    migrated = [sample for sample in alone if sample.moment >= ended]
    if _failure_rate(before) > _failure_rate(alone) / 4:
        return Cause.OWN_FAILURE
    if migrated and not any(sample.has_failed and sample.moment >= ended + _IN_FLIGHT_SECONDS for sample in samples):
        return Cause.DURING_MIGRATION
    if change.new and not any(sample.has_failed for sample in migrated) and len(migrated) >= _MIN_FAILURES:
        return None
    old_ended = max(task.finished + task.near for task in change.old)
    only_new = [sample for sample in samples if sample.moment > old_ended]
    is_new_broken = _failure_rate(only_new) > _failure_rate(migrated or alone) / 2
    return Cause.BOTH_VERSIONS_BROKEN if is_new_broken else Cause.OLD_VERSION_MIGRATED


def _failure_rate(samples: Sequence[_Response]) -> float:
    return sum(sample.has_failed for sample in samples) / max(len(samples), 1)


def _hypotheses(change: VersionChange, first_failure: float, last_failure: float, last: float) -> Iterator[_Hypothesis]:
    """`last` is the time of the last response."""
    old = {task.task for task in change.old}
    new = {task.task for task in change.new}
    began = max(first_failure, min(task.since - task.near for task in change.new))
    old_ended = max(task.finished + task.near for task in change.old)
    ended = min(last_failure, old_ended)
    if change.is_rollback:
        old_fails = new_fails_early = Cause.VERSIONS_CLASH
        new_fails = both_fail = Cause.NO_WAY_BACK
    else:
        old_fails = Cause.OLD_VERSION_BROKEN
        new_fails_early = Cause.NEW_VERSION_TOO_EARLY
        new_fails = Cause.NEW_VERSION_BROKEN
        both_fail = Cause.BOTH_VERSIONS_BROKEN
    yield _Hypothesis(old_fails, lambda task, moment: task.task in old and moment >= began)
    # If both versions ran until the end, as in a paused update, failures cannot be tied to their overlap.
    if old_ended < last:
        yield _Hypothesis(new_fails_early, lambda task, moment: task.task in new and began <= moment <= ended)
        yield _Hypothesis(Cause.VERSIONS_CLASH, lambda _, moment: began <= moment <= ended)
    yield _Hypothesis(new_fails, lambda task, moment: task.task in new and moment >= began)
    yield _Hypothesis(both_fail, lambda _, moment: moment >= began)
    # A failed update may have been rolled back automatically.
    if rolled_back := {task.task for task in change.new if task.stop_requested < change.operation.finished}:
        yield _Hypothesis(Cause.NEW_VERSION_BROKEN, lambda task, _: task.task in rolled_back)
    # The remaining hypotheses are unrelated to this change. All tasks may fail, intermittently or for a period.
    yield _Hypothesis(Cause.OWN_FAILURE, lambda _, moment: True)
    # The previous version may have been deployed in this run too, and been broken from the start.
    previous_fails = Cause.OWN_FAILURE if change.since == -math.inf else Cause.NEW_VERSION_BROKEN
    yield _Hypothesis(previous_fails, lambda task, _: task.task in old)
    if last_failure < last:
        yield _Hypothesis(Cause.OWN_FAILURE, lambda _, moment: first_failure <= moment <= last_failure, _MAX_RATE)
    # A stop also fails slow requests that were sent long before it.
    yield _Hypothesis(None, lambda task, moment: moment >= task.stop_requested - task.near, applies_at_end=True)
    # A warm-up looks like a broken version until some task has outlived it.
    age = last - min(task.started for task in change.new)
    warm_ups = [seconds for seconds in _WARM_UP_SECONDS if seconds < age]
    if len(change.new) == 1 and 0 < 2 * (observed := last_failure - change.new[0].started) < age:
        # No other task shows how long the warm-up takes.
        warm_ups.append(observed)
    yield from (_warm_up(new, seconds, first_failure) for seconds in warm_ups)
    # The old tasks warm up during the load too, if they were deployed just before it.
    yield from (_warm_up(old | new, seconds, first_failure) for seconds in warm_ups)


def _warm_up(task_ids: Collection[str], seconds: float, since: float) -> _Hypothesis:
    return _Hypothesis(None, lambda task, moment: task.task in task_ids and since <= moment <= task.started + seconds)


def _log_likelihood(samples: Sequence[_Response], hypothesis: _Hypothesis) -> float:
    shares = [_failing_share(sample, hypothesis) for sample in samples]
    observed_rate = sum(sample.has_failed for sample in samples) / max(sum(shares), 1.0)
    rate = hypothesis.rate or min(max(observed_rate, _MIN_RATE), _MAX_RATE)
    chances = (rate * share + _BACKGROUND_RATE * (1 - share) for share in shares)
    return sum(
        math.log(chance if sample.has_failed else 1 - chance) for sample, chance in zip(samples, chances, strict=True)
    )


def _failing_share(sample: _Response, hypothesis: _Hypothesis) -> float:
    """Return the share of the sample's candidate tasks that the hypothesis expects to fail."""
    moment = sample.ended if hypothesis.applies_at_end else sample.moment
    return sum(hypothesis.fails(task, moment) for task in sample.candidates) / len(sample.candidates)


def _candidates(entry: Entry, tasks: Sequence[TaskLifetime]) -> Sequence[TaskLifetime]:
    return (
        _first_recipient(entry, tasks) or [task for task in tasks if task.may_serve_at(entry.record.scheduled)] or tasks
    )


def _first_recipient(entry: Entry, tasks: Sequence[TaskLifetime]) -> Sequence[TaskLifetime]:
    first = entry.task_ids[:1]
    return [task for task in tasks if task.task in first]


def _looks_overloaded(entries: Sequence[Entry]) -> bool:
    failed = [entry.record for entry in entries if entry.is_lost]
    usual_latency = statistics.median([entry.record.seconds for entry in entries if not entry.is_lost] or [0.0])
    is_reported = 2 * sum(map(_reports_overload, failed)) > len(failed)
    return is_reported or statistics.median(record.seconds for record in failed) > 3 * usual_latency + 0.5


def _reports_overload(record: ClientRecord) -> bool:
    return record.status in _OVERLOAD_STATUSES or states_overload(record)


def states_overload(record: ClientRecord) -> bool:
    """Whether the response's own text says so."""
    return record.shape is not None and _OVERLOAD.search(record.shape.first_words) is not None
