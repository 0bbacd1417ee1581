"""What is normal for a Locust file, and how a later sweep departs from that. Pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure, TaskFailure, Visitor
from pytest_swarm.analysis.kinds import describe_kind, kind_of
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.responses.changes import baselines_of, endpoint_of
from pytest_swarm.analysis.responses.differences import ResponseBaseline, difference
from swarm_loadgen.record import ACCEPTED, ANSWERED, HTTP_ERROR, SIGNED_OUT, ClientRecord
from swarm_loadgen.sweep.messages import TASK_SECONDS, Step, class_of
from swarm_loadgen.user_file.accepted import has_error_status, route_of

_DENIALS = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, 419)
_UNSERVED = "unserved"
_NO_END = "no-end"


class Symptom(NamedTuple):
    """A way in which a task fails. It leaves out the route, whose name may be random."""

    task: str
    visitor: Visitor
    what: str
    is_of_old_file: bool = False
    url: int | None = None
    """The number of a URL from before the release."""

    @property
    def is_unserved(self) -> bool:
        """Whether a start, a stop or a stale route could cause it too."""
        return self.what == _UNSERVED


Symptoms = Mapping[Symptom, Sequence[TaskFailure]]


class Fault(NamedTuple):
    what: str
    detail: str
    is_denied: bool = False


class Judged(NamedTuple):
    """`passed` has the tasks with a successful request."""

    symptoms: dict[Symptom, list[TaskFailure]]
    passed: set[str]


class Control:
    """The `steps` of a file on the old version. `of_load` are the load's requests until then."""

    def __init__(self, steps: Sequence[Step], of_load: Sequence[ClientRecord], *, status_only: bool) -> None:
        steps = [step for step in steps if not lacks_account(step)]
        self._steps = steps
        records = [record for step in steps for record in step.records]
        successes = {} if status_only else baselines_of(records, math.inf)
        self._baselines = {endpoint: ResponseBaseline(own) for endpoint, own in successes.items()}
        self._succeeding = {route_of(record) for record in records if _is_success(record)}
        self._of_routes = {
            (route_of(record), fault.what) for record in (*records, *of_load) if (fault := _loss(record))
        }
        self._of_tasks = {(step.task, fault.what) for step in steps for fault in map(_loss, step.records) if fault}
        self._of_tasks |= {(step.task, step.error.kind) for step in steps if step.error}
        self.endless = {step.task for step in steps if step.is_cut and not step.is_start}
        """The tasks that later sweeps leave out."""

    def fault_of(self, record: ClientRecord) -> Fault | None:
        """Return how a request has failed, by the load's rules."""
        baseline = self._baselines.get(endpoint_of(record))
        if not _is_success(record) or baseline is None or record.shape is None:
            return _loss(record)
        new = difference(record, baseline)
        return Fault(new.error, str(new), new.error == SIGNED_OUT) if new and new.error else None

    def is_normal(self, task: str, route: str, what: str) -> bool:
        return (route, what) in self._of_routes or ((task, what) in self._of_tasks and route not in self._succeeding)

    def failures_beyond(self, old: Control) -> list[EarlyFailure]:
        """Return what fails here, but not with the `old` file, on the same version."""
        found = []
        for step in self._steps:
            for record in step.records:
                fault = _loss(record)
                if fault and fault.what != _UNSERVED and not old.is_normal(step.task, route_of(record), fault.what):
                    found.append(EarlyFailure(route=route_of(record), status=record.status or 0))
            if step.error and not old.is_normal(step.task, "", step.error.kind):
                route = route_of(step.records[-1]) if step.records else step.task
                found.append(EarlyFailure(route=route, location=step.error.location))
        return list(dict.fromkeys(found))

    def tasks_with(self, failures: Collection[EarlyFailure]) -> set[str]:
        routes = {failure.route for failure in failures}
        return {step.task for step in self._steps if routes.intersection(map(route_of, step.records))}

    def why_not_judged(self, task: str) -> str:
        """Return why a task cannot show a fault, or ""."""
        own = [step for step in self._steps if step.task == task]
        if task in self.endless:
            return f"a run takes longer than {TASK_SECONDS:g} s"
        if any(_is_success(record) for step in own for record in step.records):
            return ""
        if any(step.records or step.error for step in own):
            return f"on the old version, {_first_failure(own)}"
        if own:
            return "no request was sent"
        starts = [step for step in self._steps if step.is_start and task.startswith(step.task.rpartition(".")[0])]
        failed = [step for step in starts if step.error or step.is_cut]
        return f"on the old version, {_first_failure(failed)}" if failed else "no user got that far"


def judge(
    steps: Sequence[Step], visitors: Mapping[str, Visitor], own: Control, normal: Control, *, is_of_old_file: bool
) -> Judged:
    """`own` has the file's usual responses, and `normal` the failures that do not count. `visitors` is by cohort."""
    judged = Judged({}, set())
    stopped: set[tuple[str, str]] = set()
    for step in steps:
        user = step.cohort, class_of(step.task)
        # After a failed login, everything fails. After a rate limit, anything may.
        if any(record.status == HTTPStatus.TOO_MANY_REQUESTS for record in step.records):
            stopped.add(user)
        if user in stopped or lacks_account(step):
            continue
        visitor = visitors[step.cohort]
        for what, failure in _failures(step, visitor, own, normal, is_of_old_file=is_of_old_file):
            judged.symptoms.setdefault(Symptom(step.task, visitor, what, is_of_old_file), []).append(failure)
            if step.is_start:
                stopped.add(user)
        if any(map(_is_success, step.records)):
            judged.passed.add(step.task)
    return judged


def _failures(
    step: Step, visitor: Visitor, own: Control, normal: Control, *, is_of_old_file: bool
) -> Iterator[tuple[str, TaskFailure]]:
    """An exception counts only if no failed request explains it, and if the task has sent a request at all."""

    def failure(detail: str, location: str = "") -> TaskFailure:
        return TaskFailure(
            task=step.task, visitor=visitor, detail=detail, location=location, is_of_old_file=is_of_old_file
        )

    faults = [(record, fault) for record in step.records if (fault := own.fault_of(record))]
    for record, fault in faults:
        if not normal.is_normal(step.task, route_of(record), fault.what):
            yield fault.what, failed_request(step.task, visitor, record, fault, is_of_old_file=is_of_old_file)
    if faults:
        return
    if step.error and step.records and not normal.is_normal(step.task, "", step.error.kind):
        exception = f"{step.error.kind}: {step.error.message}".removesuffix(": ")
        yield step.error.kind, failure(f"raises {exception}, at {step.error.location}", step.error.location)
    elif step.is_cut and not own.why_not_judged(step.task):
        yield _NO_END, failure(f"does not end within {TASK_SECONDS:g} s")


def failed_request(
    task: str, visitor: Visitor, record: ClientRecord, fault: Fault, *, is_of_old_file: bool
) -> TaskFailure:
    return TaskFailure(
        task=task,
        visitor=visitor,
        route=route_of(record),
        status=record.status or 0,
        detail=fault.detail,
        is_denied=fault.is_denied,
        is_of_old_file=is_of_old_file,
    )


def recurring(rounds: Sequence[Collection[Symptom]]) -> set[Symptom]:
    """Return the symptoms of every round. If unserved requests come and go, they belong to a start or a stop."""
    common = set(rounds[0]).intersection(*rounds)
    is_unsteady = any(symptom.is_unserved and symptom not in common for found in rounds for symptom in found)
    return {symptom for symptom in common if not (is_unsteady and symptom.is_unserved)}


def lacks_account(step: Step) -> bool:
    """Whether the file had no account left for the step's user. Each sweep takes one for its new user."""
    error = step.error
    if step.is_start and error and (error.kind == "Empty" or error.message.startswith("pop from")):
        return bool(step.records) and all(map(_is_success, step.records))
    return step.lacks_login


def _is_success(record: ClientRecord) -> bool:
    return record.request_class == ANSWERED and record.error != ACCEPTED


def _loss(record: ClientRecord) -> Fault | None:
    if record.request_class == ANSWERED:
        return None
    if record.status in GATEWAY_STATUSES:
        return Fault(_UNSERVED, f"returns {record.status}")
    if record.request_class != HTTP_ERROR:
        return Fault(_UNSERVED, f"fails: {describe_kind(kind_of(record, was_finished=False))}")
    if has_error_status(record):
        return Fault(str(record.status), f"returns {record.status}", record.status in _DENIALS)
    return Fault("rejected", f"fails the task's own check: {record.detail}")


def _first_failure(steps: Sequence[Step]) -> str:
    for step in steps:
        if step.error:
            return f"{step.error.location} raises {step.error.kind}"
        for record in step.records:
            if not _is_success(record):
                fault = _loss(record)
                return f"{route_of(record)} {fault.detail if fault else f'returns {record.status}'}"
    return f"{steps[0].task} takes longer than {TASK_SECONDS:g} s"
