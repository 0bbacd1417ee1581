"""Chooses the next experiment, and concludes what a failure depends on. Pure.

The parts of a stack have an order, and an experiment of level N replaces the first N of them. So neighbouring levels
differ in one thing, and a bisection finds the level that cures the failure. Caches and brokers come before databases,
so that a fresh database never meets the stack's cache, nor sends its jobs to the stack's workers.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.experiments import Experiment, FailureKey, Investigation, Part, Recurrence
from pytest_swarm.analysis.audits.release.observations import Aspect, Row, Visitor
from pytest_swarm.analysis.responses.significance import Share, is_significant
from pytest_swarm.checks.sweeps.judge import DECISIVE_LOG_RATIO, FISHER_LEVEL, log_ratio

_MAX_RUNS = 3
"""How often the cure is repeated with its control, if the failure is rare."""


class Effect(enum.Enum):
    FAILS = enum.auto()
    WORKS = enum.auto()
    UNCLEAR = enum.auto()


class SetUp(NamedTuple):
    level: int
    users: Visitor = Visitor.NEW


_STACK = SetUp(0)
_ONE_TASK = SetUp(1)
_MOVED = SetUp(1, Visitor.FROM_NEW)
"""The users start on the stack's own tasks, and go on at a new one."""


class Question(NamedTuple):
    """A failure on the new version that no direct evidence explains."""

    key: FailureKey
    tasks: frozenset[str]
    may_be_local: bool = False
    """Whether the new tasks were seen to keep files that they do not share."""


class Dependence(enum.Enum):
    UNKNOWN = enum.auto()
    NONE = enum.auto()
    """It also fails with all parts fresh."""
    PARTS = enum.auto()
    OTHER_TASK = enum.auto()
    """It fails for users who have started on another task of the same version."""


class Inference(NamedTuple):
    dependence: Dependence
    cure: tuple[Part, ...] = ()
    """Several parts, if no experiment could tell them apart."""
    without_effect: tuple[Part, ...] = ()
    before: Share = Share(0, 0)
    """The failures without the cure."""
    after: Share = Share(0, 0)


def with_run(prior: Recurrence, rows: Sequence[Row]) -> Recurrence:
    """Add one run of the tasks."""
    aspect, name, symptom = prior.key
    own = [row for row in rows if (row.subject.aspect, row.subject.name) == (aspect, name)]
    if not own:
        return prior
    related = [row for row in rows if row.subject.task == name] if aspect is Aspect.TASK else own
    has_recurred = any(row.failures and row.symptom == symptom for row in own)
    has_succeeded = not any(row.failures for row in related)
    return Recurrence(prior.key, prior.attempts + 1, prior.failures + has_recurred, prior.successes + has_succeeded)


def outcome_of(recurrence: Recurrence) -> Effect:
    """Apply the sweeps' test of rates. Another kind of failure is no cure."""
    if log_ratio(recurrence.failures, recurrence.attempts) >= DECISIVE_LOG_RATIO:
        return Effect.FAILS
    has_ended = log_ratio(recurrence.attempts - recurrence.successes, recurrence.attempts) <= -DECISIVE_LOG_RATIO
    return Effect.WORKS if has_ended and not recurrence.failures else Effect.UNCLEAR


def next_set_up(questions: Iterable[Question], investigation: Investigation) -> SetUp | None:
    """Return the experiment that the first open question needs, or None if none needs one."""
    return next(filter(None, (_Evidence(each.key, investigation).needed_for(each) for each in questions)), None)


def conclude(key: FailureKey, investigation: Investigation) -> Inference:
    return _Evidence(key, investigation).conclusion()


class _Evidence:
    """What the experiments so far show about one failure."""

    def __init__(self, key: FailureKey, investigation: Investigation) -> None:
        self._key = key
        self._parts = investigation.parts
        self._experiments = investigation.experiments

    def needed_for(self, question: Question) -> SetUp | None:
        if question.may_be_local and (local := self._needed_for_locality()):
            return local
        if self._is_proven(_ONE_TASK, _MOVED):
            return None
        if not self._runs(_STACK):
            return _STACK
        if self._has_ended_by_itself():
            return None
        failing, working = self._bounds()
        if untried := [level for level in self._levels() if failing < level < working and not self._runs(SetUp(level))]:
            return SetUp(untried[len(untried) // 2])
        if working == _ONE_TASK.level and (local := self._needed_for_locality()):
            return local
        return self._needed_for_proof(SetUp(working), SetUp(failing))

    def conclusion(self) -> Inference:
        if self._is_proven(_ONE_TASK, _MOVED):
            return Inference(Dependence.OTHER_TASK, before=self._share(_MOVED), after=self._share(_ONE_TASK))
        failing, working = self._bounds()
        tried = self._parts[: max(failing, 0)]
        before = self._share(SetUp(failing))
        if self._parts and failing == len(self._parts):
            return Inference(Dependence.NONE, (), tried, before)
        # Without a failing copy, the cure may be the new tasks, or any of the further parts.
        is_separated = failing > 0 or working == _ONE_TASK.level
        if is_separated and self._is_proven(SetUp(working), SetUp(failing)):
            cure = self._parts[failing:working]
            return Inference(Dependence.PARTS, cure, tried, before, self._share(SetUp(working)))
        return Inference(Dependence.UNKNOWN, (), tried)

    def _levels(self) -> list[int]:
        """Migrations and seeds would change the stack's own stores, so they run only when all parts are fresh."""
        last = len(self._parts)
        partial = [level for level in range(last) if not any(part.needs_setup for part in self._parts[:level])]
        return [*partial, last]

    def _bounds(self) -> tuple[int, int]:
        """Return the lowest level that works, after the highest below it that fails. Either may be out of range."""
        outcomes = {level: self._outcome(SetUp(level)) for level in self._levels()}
        working = min((level for level in outcomes if outcomes[level] is Effect.WORKS), default=len(self._parts) + 1)
        failing = [level for level in outcomes if outcomes[level] is Effect.FAILS and level < working]
        return max(failing, default=-1), working

    def _has_ended_by_itself(self) -> bool:
        """Whether the stack no longer fails, or a control did not repeat, as when a cache entry has expired."""
        if not self._runs(_STACK)[0].obstacle and self._outcome(_STACK) is not Effect.FAILS:
            return True
        return any(len(set(self._outcomes(SetUp(level)))) > 1 for level in self._levels())

    def _needed_for_locality(self) -> SetUp | None:
        if not self._runs(_ONE_TASK):
            return _ONE_TASK
        if self._outcome(_ONE_TASK) is Effect.WORKS and not self._runs(_MOVED):
            return _MOVED
        return self._needed_for_proof(_ONE_TASK, _MOVED)

    def _needed_for_proof(self, cure: SetUp, control: SetUp) -> SetUp | None:
        if not self._differ(cure, control) or self._is_proven(cure, control):
            return None
        if not self._is_controlled(cure, control):
            return control
        return cure if len(self._runs(cure)) < _MAX_RUNS else None

    def _is_proven(self, cure: SetUp, control: SetUp) -> bool:
        if not (self._differ(cure, control) and self._is_controlled(cure, control)):
            return False
        failures, attempts = self._share(control)
        return is_significant(failures, attempts, self._share(cure).total, 0, FISHER_LEVEL)

    def _differ(self, cure: SetUp, control: SetUp) -> bool:
        return self._outcome(cure) is Effect.WORKS and self._outcome(control) is Effect.FAILS

    def _is_controlled(self, cure: SetUp, control: SetUp) -> bool:
        """Whether the control ran after the cure. Otherwise the failure may have ended by itself."""
        order = [set_up for set_up in map(_set_up_of, self._experiments) if set_up in (cure, control)]
        return order[-1] == control

    def _runs(self, set_up: SetUp) -> list[Experiment]:
        return [experiment for experiment in self._experiments if _set_up_of(experiment) == set_up]

    def _outcomes(self, set_up: SetUp) -> Iterable[Effect]:
        for experiment in self._runs(set_up):
            outcome = outcome_of(experiment.recurrence_of(self._key))
            # A set-up that breaks other requests may cause this symptom too.
            is_broken = outcome is Effect.FAILS and set_up.level > _ONE_TASK.level and experiment.side_effects
            yield Effect.UNCLEAR if is_broken or experiment.obstacle else outcome

    def _outcome(self, set_up: SetUp) -> Effect:
        outcomes = set(self._outcomes(set_up))
        return outcomes.pop() if len(outcomes) == 1 else Effect.UNCLEAR

    def _share(self, set_up: SetUp) -> Share:
        recurrences = [experiment.recurrence_of(self._key) for experiment in self._runs(set_up)]
        return Share(sum(each.failures for each in recurrences), sum(each.attempts for each in recurrences))


def _set_up_of(experiment: Experiment) -> SetUp:
    return SetUp(len(experiment.fresh), experiment.users)
