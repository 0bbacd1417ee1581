"""Collects what the sweeps of all states have found. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import ServiceError, SweepProblem, SweptTask, TaskFailure
from pytest_swarm.skew.core import evidence
from pytest_swarm.skew.core.evidence import Occurrence, VersionAge
from pytest_swarm.stack.sweeps.control import Symptom, Symptoms
from pytest_swarm.stack.sweeps.diagnosis import problems_of
from pytest_swarm.verdict.drafts import OldOrNew

Errors = Mapping[evidence.Symptom, Occurrence]
_VERSIONS: Mapping[VersionAge | None, OldOrNew] = {VersionAge.OLD: "old", VersionAge.NEW: "new", None: ""}


@dataclasses.dataclass
class _Found:
    failures: dict[TaskFailure, list[State]] = dataclasses.field(default_factory=dict)
    errors: dict[evidence.Symptom, ServiceError] = dataclasses.field(default_factory=dict)


class Tally:
    """It takes only symptoms that have recurred."""

    def __init__(self) -> None:
        self.passed: dict[State, set[str]] = {}
        """The states that were swept, each with the tasks that succeeded."""
        self._first: dict[Symptom, Sequence[TaskFailure]] = {}
        self._counted = _Found()
        self._without_overlap = _Found()

    def knows(self, symptom: Symptom | evidence.Symptom) -> bool:
        return symptom in self._first or symptom in self._counted.errors or symptom in self._without_overlap.errors

    def add_failures(self, state: State, symptoms: Symptoms, *, has_overlap: bool = True) -> None:
        for symptom, failures in symptoms.items():
            for failure in self._first.setdefault(symptom, failures):
                is_counted = has_overlap or failure in self._counted.failures
                states = (self._counted if is_counted else self._without_overlap).failures.setdefault(failure, [])
                if state not in states:
                    states.append(state)

    def add_errors(self, state: State, errors: Errors, *, has_overlap: bool = True) -> None:
        for symptom, occurrence in errors.items():
            found = self._counted if has_overlap or symptom in self._counted.errors else self._without_overlap
            earlier = found.errors.get(symptom) or service_error(occurrence)
            states = (*earlier.states, state)
            found.errors[symptom] = ServiceError(
                service=earlier.service, version=earlier.version, line=earlier.line, states=states
            )

    def has_failures(self, state: State) -> bool:
        failures = (*self._counted.failures.values(), *self._without_overlap.failures.values())
        return any(state in states for states in failures)

    def has_passed(self, state: State, tasks: Collection[str]) -> bool:
        """Whether these tasks have all succeeded, and nothing else has failed or logged an error."""
        if state not in self.passed or self.has_failures(state):
            return False
        has_errors = any(state in error.states for error in self._counted.errors.values())
        return self.passed[state].issuperset(tasks) and not has_errors

    def problems(self, workers: Collection[str]) -> tuple[SweepProblem, ...]:
        return tuple(problems_of(self._counted.failures, list(self._counted.errors.values()), workers))

    def without_overlap(self) -> tuple[SweepProblem, ...]:
        return tuple(problems_of(self._without_overlap.failures, list(self._without_overlap.errors.values()), ()))

    def rows(
        self, tasks: Iterable[str], applies: Callable[[str, State], bool], why_not_judged: Callable[[str], str]
    ) -> tuple[SweptTask, ...]:
        """Return the grid. An `on_start` has a row only if it sends requests."""
        starts = {task for passed in self.passed.values() for task in passed}.difference(tasks := list(tasks))
        rows = []
        for task in (*sorted(starts), *tasks):
            cells = {state: self._outcome(task, state) for state in self.passed if applies(task, state)}
            gaps = [state for state in cells if cells[state] is Outcome.SKIPPED]
            reason = "" if task in starts or not gaps else why_not_judged(task)
            if gaps and not reason and not self.has_failures(gaps[0]):
                reason = f"no request succeeded or failed anew {gaps[0].description}"
            rows.append(SweptTask(name=task, cells=cells, not_judged=reason))
        return tuple(rows)

    def _outcome(self, task: str, state: State) -> Outcome:
        for found, outcome in ((self._counted, Outcome.FAILED), (self._without_overlap, Outcome.CHANGED)):
            if any(failure.task == task and state in states for failure, states in found.failures.items()):
                return outcome
        return Outcome.PASSED if task in self.passed[state] else Outcome.SKIPPED


def service_error(occurrence: Occurrence) -> ServiceError:
    version = _VERSIONS[occurrence.age]
    return ServiceError(service=occurrence.service, version=version, line=occurrence.exception)
