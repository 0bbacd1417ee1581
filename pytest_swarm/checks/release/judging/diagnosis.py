"""Groups the failed cells into problems, one for each cause. Pure."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.audits.release.experiments import Part
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Example, Visitor
from pytest_swarm.analysis.audits.release.skew import CODES
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import ServiceError, SweepProblem, TaskFailure
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from pytest_swarm.checks.release.judging.causes import as_observed
from pytest_swarm.checks.release.judging.reasons import Reason, Reasons, unexplained
from pytest_swarm.verdict.wording import capitalized
from swarm_loadgen.ids import without_ids
from swarm_loadgen.sweep.messages import start_of

_PART_OF = {
    SkewCause.NEW_SESSIONS: SkewCause.OLD_SESSIONS,
    SkewCause.NEW_REQUEST: SkewCause.OLD_PAGE,
    SkewCause.NEW_VERSION: SkewCause.OWN_FAULT,
}
"""One change may break both directions, and a broken version its jobs as well as its requests."""


@dataclasses.dataclass(eq=False)
class _Group:
    reason: Reason
    states: set[State] = dataclasses.field(default_factory=set)
    failures: list[TaskFailure] = dataclasses.field(default_factory=list)
    errors: list[ServiceError] = dataclasses.field(default_factory=list)
    crashes: list[str] = dataclasses.field(default_factory=list)
    jobs: list[Cell] = dataclasses.field(default_factory=list)
    opposite: SkewCause | None = None
    """The fault in the other direction, which has a fix of its own."""


class _Groups:
    def __init__(self) -> None:
        self.by_cause: dict[tuple[SkewCause, tuple[Part, ...]], _Group] = {}

    def of(self, reason: Reason) -> _Group:
        """Return the group with this cause and cure. It keeps its first reason."""
        whole = _PART_OF.get(reason.cause, reason.cause), reason.cure
        key = whole if whole in self.by_cause and reason.has_fix else (reason.cause, reason.cure)
        return self.by_cause.setdefault(key, _Group(reason))

    def of_route(self, error: Cell) -> _Group | None:
        """Return the group of the failed request during which an error was logged."""
        groups = (group for group in self.by_cause.values() if error.example.during and error.state in group.states)
        return next(
            (group for group in groups if error.example.during in {each.route for each in group.failures}), None
        )

    def of_sessions(self) -> list[_Group]:
        """Return the rejected sessions. A task that changes versions takes its session along."""
        causes = (SkewCause.OLD_SESSIONS, SkewCause.NEW_SESSIONS)
        return [group for group in self.by_cause.values() if group.reason.cause in causes]

    def broken_with(self, status: int) -> list[_Group]:
        """Return the fault of the new version itself, if it has this status. Until its fix, no more can be told."""
        own = [group for group in self.by_cause.values() if group.reason.cause is SkewCause.OWN_FAULT]
        return [group for group in own if any(failure.status == status for failure in group.failures)]


def problems_of(failed: Sequence[Cell], suspect: Sequence[Cell], reasons: Reasons) -> list[SweepProblem]:
    """Group the failed cells by cause. A suspect cell may be the evidence for a cause."""
    groups = _Groups()
    errors = _service_errors(failed, suspect)
    logged = {cell.example.during: exception_kind(error.line) for cell, error in errors if cell.example.during}
    firsts = _add_failures(groups, _task_failures(failed), reasons, logged)
    # An error that one version has logged with a failed request has that cause in the other version too.
    explained = {cell.key: firsts[cell.state] for cell, _ in errors if cell.state in firsts}
    for cell, error in errors:
        of_request = groups.of_route(cell) or firsts.get(cell.state) or explained.get(cell.key)
        group = (None if error.is_of_job else of_request) or groups.of(
            _reason_of_error(_mirror_of(cell, error, failed) or cell, failed, reasons)
        )
        group.states.update(error.states)
        if cell.subject.aspect is Aspect.EXIT:
            group.crashes.append(cell.what)
        else:
            group.errors.append(error)
    _add_jobs(groups, [cell for cell in failed if cell.subject.aspect is Aspect.JOB], reasons)
    problems = map(_problem, groups.by_cause.values())
    return sorted(problems, key=lambda problem: list(State).index(problem.states[0]))


def service_error(cell: Cell, states: tuple[State, ...]) -> ServiceError:
    subject = cell.subject
    example = cell.example
    return ServiceError(
        service=subject.name, version=example.version, line=example.text, states=states, is_of_job=subject.is_worker
    )


def _add_failures(
    groups: _Groups, failures: Mapping[TaskFailure, list[Cell]], reasons: Reasons, logged: Mapping[str, str]
) -> dict[State, _Group]:
    """Add each failure to its group, and return the first group that begins in each state. `logged` is by route."""
    firsts: dict[State, _Group] = {}
    by_symptom: dict[tuple[str, int], _Group] = {}
    by_name: dict[tuple[State, str], _Group] = {}
    found = {failure: reasons.of(cells[0]) for failure, cells in failures.items()}
    for failure in sorted(failures, key=lambda failure: _order(failure, failures[failure][0], found[failure])):
        first = failures[failure][0]
        symptom = failure.route or failure.task, failure.status
        # A route that fails in one way has one cause, whichever users it affects later.
        group = None if failure.is_denied else by_symptom.get(symptom)
        # So has what follows an earlier failure of its task, or lacks a cause where its task or its login has one.
        is_generated = failure.visitor is Visitor.GENERATED  # its task is only a list of unrelated requests
        own = () if found[failure].has_fix or is_generated else (failure.task, start_of(failure.task))
        earlier = [first.example.follows, *own]
        homes = [by_name[first.state, name] for name in earlier if (first.state, name) in by_name]
        if not found[failure].has_fix:
            homes += groups.broken_with(failure.status)
        if is_generated and not found[failure].has_fix:  # no experiment has separated it
            alike = [each for (_, status), each in by_symptom.items() if status == failure.status]
            homes += [each for each in alike if each is firsts.get(first.state)]
        if failure.route in logged and not first.example.follows:  # another error is another fault
            homes = [each for each in homes if logged.get(each.failures[0].route) in (None, logged[failure.route])]
        if first.state.is_span and failure.is_denied:
            homes += groups.of_sessions()
        group = group or next(iter(homes), None) or groups.of(found[failure])
        group.failures.append(failure)
        firsts.setdefault(first.state, group)
        if not failure.is_denied:
            by_symptom[symptom] = group
        for cell in failures[failure]:
            group.states.add(cell.state)
            # One request may fail in both directions, so each of its states counts.
            if _PART_OF.get(cause := reasons.of(cell).cause) is group.reason.cause and cause.fix:
                group.opposite = cause
            for name in filter(None, (failure.route, failure.task)):
                by_name.setdefault((cell.state, name), group)
    return firsts


def _add_jobs(groups: _Groups, cells: Sequence[Cell], reasons: Reasons) -> None:
    """Add each failing queue to the problem of its worker's logged error, or else to one of its own."""
    homes: dict[str, _Group] = {}
    for cell in cells:
        queue = cell.subject.name
        if queue not in homes:
            logged = (
                group
                for group in groups.by_cause.values()
                if any(error.service == cell.example.worker and cell.state in error.states for error in group.errors)
            )
            homes[queue] = next(logged, None) or groups.of(_reason_of_error(cell, cells, reasons))
            homes[queue].jobs.append(cell)
        homes[queue].states.add(cell.state)


def _task_failures(failed: Sequence[Cell]) -> dict[TaskFailure, list[Cell]]:
    failures = defaultdict(list)
    examples: dict[object, Example] = {}
    for cell in failed:
        subject = cell.subject
        if subject.visitor is not None:
            example = examples.setdefault(cell.key, cell.example)
            failure = TaskFailure(
                task=subject.task,
                visitor=subject.visitor,
                route=example.route,
                status=example.status,
                detail=example.text,
                location=example.location,
                is_denied=example.is_denied,
                is_of_old_file=subject.is_of_old_file,
            )
            failures[failure].append(cell)
    return failures


def _service_errors(failed: Sequence[Cell], suspect: Sequence[Cell]) -> list[tuple[Cell, ServiceError]]:
    """Return each logged error and each crash, with its first cell."""
    crashed = {(cell.state, cell.subject.name) for cell in failed if cell.subject.aspect is Aspect.EXIT}
    crashed |= {(cell.state, cell.example.worker) for cell in failed if cell.subject.aspect is Aspect.JOB}
    # A process that has exited cannot repeat its last error, and a failed job shows that an error was not handled.
    last_words = [cell for cell in suspect if (cell.state, cell.subject.name) in crashed]
    requests = {(cell.state, cell.example.route) for cell in failed if cell.example.route}
    of_requests = [cell for cell in suspect if (cell.state, cell.example.during) in requests and cell not in last_words]
    kinds = defaultdict(list)
    for cell in (*failed, *last_words, *of_requests):
        if cell.subject.aspect in (Aspect.LOG, Aspect.EXIT):
            kinds[cell.key, cell.example.version].append(cell)
    return [(cells[0], service_error(cells[0], tuple(cell.state for cell in cells))) for cells in kinds.values()]


def _order(failure: TaskFailure, first: Cell, reason: Reason) -> tuple[int, ...]:
    """The failures that may join another one come later."""
    is_dependent = bool(first.example.follows), not reason.has_fix
    return list(State).index(first.state), *is_dependent, failure.is_of_old_file, list(Visitor).index(failure.visitor)


def _mirror_of(cell: Cell, error: ServiceError, failed: Sequence[Cell]) -> Cell | None:
    """Return the old worker's error if each worker fails the other version's jobs, with one kind and other values.

    The new worker also meets old jobs on the stack itself, because the update has left some in the queue.
    """
    if not (error.is_of_job and error.version == "new" and State.OLD_WEB in error.states):
        return None
    alike = (each for each in failed if (each.state, each.key) == (State.OLD_WORKERS, cell.key) and not each.doubt)
    return next((each for each in alike if without_ids(each.example.text) != without_ids(error.line)), None)


def _reason_of_error(cell: Cell, failed: Sequence[Cell], reasons: Reasons) -> Reason:
    """`cell` is the first of a logged error, a crash or a failing queue."""
    is_of_kept_worker = cell.state is State.NEW and cell.subject.is_worker and not cell.example.version
    if not is_of_kept_worker:
        return reasons.by_pattern([cell])
    # An unchanged worker that fails the new version's jobs is a mix too, and the state `old` is its control.
    has_failed_jobs = any(each.state is State.NEW and each.subject.aspect is Aspect.JOB for each in failed)
    return Reason(SkewCause.SERVICES) if has_failed_jobs else unexplained(cell)


def _problem(group: _Group) -> SweepProblem:
    cause = as_observed(group.reason.cause, has_requests=bool(group.failures), has_jobs=bool(group.jobs))
    reason = group.reason
    fixes = [cause.fix] if reason.has_fix else []
    if opposite := group.opposite:
        fixes.append(f"{capitalized(opposite.message)}, too: {opposite.fix}")
    return SweepProblem(
        cause=CODES[cause],
        message=cause,
        result=reason.title,
        cure=reason.cure,
        proof=reason.proof,
        tried=reason.tried,
        fix=". ".join(fixes),
        version="" if opposite else cause.version,
        states=tuple(state for state in State if state in group.states),
        failures=tuple(group.failures),
        errors=tuple(group.errors),
        crashes=tuple(group.crashes),
        jobs=tuple(group.jobs),
        seen=reason.seen,
    )
