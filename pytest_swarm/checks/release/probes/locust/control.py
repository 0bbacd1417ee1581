"""Observes the requests and tasks of a Locust file, and knows their usual responses. Pure."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from http import HTTPMethod
from typing import NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.observations import (
    UNSERVED,
    Aspect,
    Example,
    Row,
    Subject,
    Visitor,
    Weight,
    failure,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import EarlyFailure
from pytest_swarm.analysis.kinds import describe_kind, kind_of
from pytest_swarm.analysis.reachability import GATEWAY_STATUSES
from pytest_swarm.analysis.responses.changes import baselines_of, endpoint_of
from pytest_swarm.analysis.responses.differences import ResponseBaseline, difference
from swarm_loadgen.record import ACCEPTED, ANSWERED, DENIALS, HTTP_ERROR, SIGNED_OUT, ClientRecord
from swarm_loadgen.sweep.messages import TASK_SECONDS, Step, class_of, is_rate_limited, lacks_account
from swarm_loadgen.user_file.accepted import has_error_status, route_of

_NO_END = "no-end"


class StepFault(NamedTuple):
    what: str
    detail: str
    is_denied: bool = False

    def example(self, record: ClientRecord) -> Example:
        period = record.scheduled, record.finished
        return Example(self.detail, route_of(record), record.status or 0, is_denied=self.is_denied, period=period)


class ControlSweep:
    """The baseline of a Locust file: its `steps` on the old version, and the load's requests until then."""

    def __init__(
        self,
        steps: Sequence[Step],
        of_load: Sequence[ClientRecord],
        *,
        status_only: bool,
        task_seconds: float = TASK_SECONDS,
    ) -> None:
        self._task_seconds = task_seconds
        steps = [step for step in steps if not (lacks_account(step) or step.may_need_sleeps)]
        self.steps = steps
        records = [record for step in steps for record in step.records]
        successes = {} if status_only else baselines_of(records, math.inf)
        self._baselines = {endpoint: ResponseBaseline(own) for endpoint, own in successes.items()}
        self._succeeding = {route_of(record) for record in records if is_success(record)}
        self._of_routes: set[tuple[str, str]] = set()
        self.routes: set[str] = set()
        self.add([*records, *of_load])
        self._of_tasks = {(step.task, fault.what) for step in steps for fault in map(_loss, step.records) if fault}
        self._of_tasks |= {(step.task, step.error.kind) for step in steps if step.error}
        self.endless = {step.task for step in steps if step.is_cut and not step.is_start}
        """The tasks that later sweeps leave out."""

    def add(self, records: Sequence[ClientRecord]) -> None:
        self._of_routes |= {(route_of(record), fault.what) for record in records if (fault := _loss(record))}
        self.routes |= set(map(route_of, records))

    def too_long(self) -> list[str]:
        """Return the steps that were cut, except for those that hold a connection open: no limit would suffice."""
        cut = [step for step in self.steps if step.is_cut and not any(map(keeps_connection, step.records))]
        return list(dict.fromkeys(step.task for step in cut))

    def fault_of(self, record: ClientRecord) -> StepFault | None:
        """Return how a request has failed, by the load's rules."""
        baseline = self._baselines.get(endpoint_of(record))
        if not is_success(record) or baseline is None or record.shape is None:
            return _loss(record)
        new = difference(record, baseline)
        return StepFault(new.error, str(new), new.error == SIGNED_OUT) if new and new.error else None

    def fault_of_task(self, step: Step) -> StepFault | None:
        """Return how a task has failed, apart from its requests."""
        if step.error:
            exception = f"{step.error.kind}: {step.error.message}".removesuffix(": ")
            return StepFault(step.error.kind, f"raises {exception}")
        if step.is_cut and step.task not in self.endless:
            return StepFault(_NO_END, f"does not end within {self._task_seconds:g} s")
        return None

    def lacks(self, row: Row) -> bool:
        """Whether the old version never had this failure."""
        return not self.is_normal(row.subject.task, row.example.route, row.symptom)

    def is_normal(self, task: str, route: str, what: str) -> bool:
        return (route, what) in self._of_routes or ((task, what) in self._of_tasks and route not in self._succeeding)

    def failures_beyond(self, old: ControlSweep) -> list[EarlyFailure]:
        """Return what fails here, but not with the `old` file, on the same version."""
        found = []
        for step in self.steps:
            for record in step.records:
                fault = _loss(record)
                if fault and fault.what != UNSERVED and not old.is_normal(step.task, route_of(record), fault.what):
                    found.append(EarlyFailure(route=route_of(record), status=record.status or 0))
            if step.error and not old.is_normal(step.task, "", step.error.kind):
                route = route_of(step.records[-1]) if step.records else step.task
                found.append(EarlyFailure(route=route, location=step.error.location))
        return list(dict.fromkeys(found))

    def tasks_with(self, failures: Collection[EarlyFailure]) -> set[str]:
        routes = {early.route for early in failures}
        return {step.task for step in self.steps if routes.intersection(map(route_of, step.records))}

    def why_not_judged(self, task: str) -> str:
        """Return why a task cannot show a fault, or ""."""
        own = [step for step in self.steps if step.task == task]
        if task in self.endless:
            return f"a run takes longer than {self._task_seconds:g} s"
        if any(is_success(record) for step in own for record in step.records):
            return ""
        if any(step.records or step.error for step in own):
            return f"on the old version, {_first_failure(own)}"
        if own:
            return "no request was sent"
        starts = [step for step in self.steps if step.is_start and task.startswith(step.task.rpartition(".")[0])]
        failed = [step for step in starts if step.error or step.is_cut]
        return f"on the old version, {_first_failure(failed)}" if failed else "no user got that far"


def observe_steps(
    state: State, steps: Sequence[Step], visitors: Mapping[str, Visitor], control: ControlSweep, *, is_of_old_file: bool
) -> Iterator[Row]:
    """Yield an attempt for each task and each of its routes, and their failures. `visitors` is by cohort."""
    stopped: set[tuple[str, str]] = set()
    for step in steps:
        # The task keeps its sleeps from now on, so this failure must not excuse a later one.
        if state is State.OLD and step.may_need_sleeps:
            continue
        user = step.cohort, class_of(step.task)
        # After a rate limit, anything may fail.
        if is_rate_limited(step):
            stopped.add(user)
        if user in stopped or lacks_account(step):
            continue
        task = Subject(Aspect.TASK, step.task, step.task, visitors[step.cohort], is_of_old_file=is_of_old_file)
        # The requests of one run tend to fail together, so each route and each symptom counts once.
        rows = {(row.subject, row.symptom): row for row in _of_step(state, step, task, control)}.values()
        yield from rows
        # After a failed login, everything fails.
        if step.is_start and any(control.lacks(row) for row in rows if row.failures):
            stopped.add(user)


def _of_step(state: State, step: Step, task: Subject, control: ControlSweep) -> Iterator[Row]:
    yield Row(state, task, attempts=1)
    first_failed = ""
    for record in step.records:
        if record.error == ACCEPTED:
            continue
        route = replace(task, aspect=Aspect.STATUS, name=route_of(record))
        yield Row(state, route, attempts=1)
        if fault := control.fault_of(record):
            example = replace(fault.example(record), follows="" if first_failed == route.name else first_failed)
            first_failed = first_failed or route.name
            yield failure(state, route, fault.what, example)
            # A route with a random name is never requested again, so only its task can show that it keeps failing.
            if state is State.OLD or route.name not in control.routes:
                yield failure(state, task, fault.what, example)
    fault = control.fault_of_task(step)
    # A failed request explains an exception.
    if fault is None or (first_failed and state is not State.OLD):
        return
    if step.error and step.records:
        example = Example(f"{fault.detail}, at {step.error.location}", location=step.error.location)
        yield failure(state, task, fault.what, example)
    elif step.is_cut and not control.why_not_judged(step.task):
        yield failure(state, task, fault.what, Example(fault.detail))


def observe_load(state: State, records: Sequence[ClientRecord]) -> Iterator[Row]:
    """Yield the rows of the load's requests. Its failures are hints here, because the ledger accounts for each."""
    for route, count in Counter(map(route_of, records)).items():
        yield Row(state, Subject(Aspect.STATUS, route), attempts=count)
    counts = Counter[tuple[str, str]]()
    examples = {}
    for record in records:
        if fault := _loss(record):
            counts[route_of(record), fault.what] += 1
            examples[route_of(record), fault.what] = fault.example(record)
    for (route, symptom), count in counts.items():
        yield Row(state, Subject(Aspect.STATUS, route), 0, count, symptom, examples[route, symptom], Weight.HINT)


def is_success(record: ClientRecord) -> bool:
    return record.request_class == ANSWERED and record.error != ACCEPTED


def keeps_connection(record: ClientRecord) -> bool:
    """Whether a request has succeeded that reads its response as a stream, or uses another protocol than HTTP."""
    return is_success(record) and (record.shape is None or record.method not in HTTPMethod.__members__)


def _loss(record: ClientRecord) -> StepFault | None:
    if record.request_class == ANSWERED:
        return None
    if record.status in GATEWAY_STATUSES:
        return StepFault(UNSERVED, f"returns {record.status}")
    if record.request_class != HTTP_ERROR:
        return StepFault(UNSERVED, f"fails: {describe_kind(kind_of(record, was_finished=False))}")
    if has_error_status(record):
        return StepFault(str(record.status), f"returns {record.status}", record.status in DENIALS)
    return StepFault("rejected", f"fails the Locust task's own check: {record.detail}")


def _first_failure(steps: Sequence[Step]) -> str:
    for step in steps:
        if step.error:
            return f"{step.error.location} raises {step.error.kind}"
        for record in step.records:
            if not is_success(record):
                fault = _loss(record)
                return f"{route_of(record)} {fault.detail if fault else f'returns {record.status}'}"
    return f"{steps[0].task} does not end in time"
