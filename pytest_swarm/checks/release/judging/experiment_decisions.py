"""Chooses the next experiment, and concludes what a failure depends on. Pure.

The parts of a stack have an order, and an experiment of level N replaces the first N of them. So neighbouring levels
differ in one thing, and a bisection finds the level that cures the failure. Caches and brokers come before databases,
so that a fresh database never meets the stack's cache, nor sends its jobs to the stack's workers.

The controls follow: the old version runs in the set-ups that would blame the release, and a fresh store is filled.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, FailureKey, Investigation, Part, Recurrence
from pytest_swarm.analysis.audits.release.observations import Aspect, Row, Visitor
from pytest_swarm.analysis.log_templates import share_a_kind
from pytest_swarm.analysis.responses.significance import Share, is_significant
from pytest_swarm.checks.release.judging.judge import DECISIVE_LOG_RATIO, FISHER_LEVEL, log_ratio

_MAX_RUNS = 3
"""How often a decisive experiment runs, if the failure is rare."""
_MAX_LEAD = 1.5
"""If the old version lasts longer than this, relative to the new one, the release uses something up sooner."""


class Effect(enum.Enum):
    FAILS = enum.auto()
    WORKS = enum.auto()
    UNCLEAR = enum.auto()


class SetUp(NamedTuple):
    level: int
    users: Visitor = Visitor.NEW
    is_old: bool = False
    is_filled: bool = False
    """Whether the tasks first run as often as they did on the stack."""
    is_twin: bool = False


_STACK = SetUp(0)
_ONE_TASK = SetUp(1)
_MOVED = SetUp(1, Visitor.FROM_NEW)
"""The users start on the stack's own tasks, and go on at a new one."""
_OLD_ON_SAME_STORES = SetUp(1, is_old=True)
_COPIED_DATA = SetUp(1, is_twin=True)


class Question(NamedTuple):
    """A failure on the new version that no direct evidence explains."""

    key: FailureKey
    tasks: frozenset[str]
    may_be_local: bool = False
    """Whether the new tasks were seen to keep files that they do not share."""
    usual: float = 0.0
    """Its rate before the release."""
    has_control: bool = False
    """Whether the old version can serve these tasks."""
    has_cause: bool = False
    """Whether the states show its cause, so that it needs only the controls."""


class Dependence(enum.Enum):
    UNKNOWN = enum.auto()
    NONE = enum.auto()
    """It also fails with all parts fresh."""
    PARTS = enum.auto()
    OTHER_TASK = enum.auto()
    """It fails for users who have started on another task of the same version."""
    FILLING = enum.auto()
    """It works with fresh parts, until the new version has filled them."""
    EMPTINESS = enum.auto()
    """It works with fresh parts, but no experiment could fill them."""
    BOTH_VERSIONS = enum.auto()
    """It works with fresh parts, and the old version fails on the stack's own too."""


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
    failures, successes = prior.failures + has_recurred, prior.successes + has_succeeded
    return replace(prior, attempts=prior.attempts + 1, failures=failures, successes=successes)


def outcome_of(recurrence: Recurrence) -> Effect:
    """Apply the sweeps' test of rates. Another kind of failure is no cure."""
    attempts, usual = recurrence.attempts, recurrence.usual
    if log_ratio(recurrence.failures, attempts, usual) >= DECISIVE_LOG_RATIO:
        return Effect.FAILS
    has_ended = log_ratio(attempts - recurrence.successes, attempts, usual) <= -DECISIVE_LOG_RATIO
    return Effect.WORKS if has_ended and (usual or not recurrence.failures) else Effect.UNCLEAR


def next_set_up(questions: Iterable[Question], investigation: Investigation) -> SetUp | None:
    """Return the experiment that the first open question needs, or None if none needs one."""
    needed = (_Evidence(each.key, investigation).needed_for(each) for each in questions if not each.has_cause)
    return next(filter(None, needed), None)


def next_control(questions: Iterable[Question], investigation: Investigation) -> SetUp | None:
    """Return the next control of what the experiments have shown. One that fills its stores needs them unused."""
    needed = [set_up for each in questions for set_up in _Evidence(each.key, investigation).controls_for(each)]
    untried = [set_up for set_up in needed if set_up not in map(_set_up_of, investigation.experiments)]
    return min(untried, key=lambda set_up: (set_up != _OLD_ON_SAME_STORES, not set_up.is_filled), default=None)


def without_release(key: FailureKey, investigation: Investigation) -> Recurrence | None:
    """Return the failure of the old version alone, if the tasks bring it about as soon there, as by using up a quota.

    That the old version fails on the stack's own stores is not enough, because the release may have damaged them.
    """
    return _Evidence(key, investigation).without_release()


def conclude(key: FailureKey, investigation: Investigation) -> Inference:
    return _Evidence(key, investigation).conclusion()


class _Evidence:
    """What the experiments so far show about one failure."""

    def __init__(self, key: FailureKey, investigation: Investigation) -> None:
        self._key = key
        self._parts = investigation.parts
        self._experiments = investigation.experiments
        self._all_fresh = SetUp(len(self._parts))
        self._old_fresh = SetUp(len(self._parts), is_old=True)
        self._old_filled = SetUp(len(self._parts), is_old=True, is_filled=True)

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
        if failing == len(self._parts):
            failures, attempts = self._share(self._all_fresh)
            return self._all_fresh if len(self._runs(self._all_fresh)) < _MAX_RUNS - (failures == attempts) else None
        return self._needed_for_proof(SetUp(working), SetUp(failing))

    def controls_for(self, question: Question) -> Iterable[SetUp]:
        found = self.conclusion()
        needs_new_task = found.cure == self._parts[:1]
        fails_on_both = self._outcome(_OLD_ON_SAME_STORES) is Effect.FAILS
        if question.has_control and not (
            self._outcome(_STACK) is Effect.WORKS or found.dependence is Dependence.OTHER_TASK
        ):
            yield _OLD_ON_SAME_STORES
            if fails_on_both or needs_new_task:
                yield self._old_filled
            elif self._outcome(self._all_fresh) is Effect.FAILS:
                yield self._old_fresh
        if (found.cure and not needs_new_task) or self._outcome(self._old_filled) is Effect.FAILS:
            yield SetUp(self._fresh_level(), is_filled=True)

    def without_release(self) -> Recurrence | None:
        if self._outcome(self._old_filled) is not Effect.FAILS:
            return None
        old = self._tallies(self._old_filled)[0]
        level = self._fresh_level()
        new = [*self._tallies(SetUp(level)), *self._tallies(SetUp(level, is_filled=True))]
        lasted = sum(each.earlier_successes + each.successes for each in new)
        return old if 0 < old.earlier_successes <= _MAX_LEAD * lasted else None

    def conclusion(self) -> Inference:
        if self._share(_COPIED_DATA)[0]:
            return self._in_twins()
        if self._is_proven(_ONE_TASK, _MOVED):
            return Inference(Dependence.OTHER_TASK, before=self._share(_MOVED), after=self._share(_ONE_TASK))
        failing, working = self._bounds()
        tried = self._parts[: max(failing, 0)]
        before = self._share(SetUp(failing))
        if self._parts and failing == len(self._parts):
            return self._with_all_fresh(before)
        # Without a failing copy, the cure may be the new tasks, or any of the further parts.
        is_separated = failing > 0 or working == _ONE_TASK.level
        if is_separated and self._is_proven(SetUp(working), SetUp(failing)):
            cure = self._parts[failing:working]
            return Inference(self._of_cure(working), cure, tried, before, self._share(SetUp(working)))
        return Inference(Dependence.UNKNOWN, (), tried)

    def _in_twins(self) -> Inference:
        """Fewer successes may mean that the first deploy lacks the kind of record that fails."""
        last = [each for each in self._experiments if each.is_twin][-1]
        (copied,) = self._tallies(_COPIED_DATA)
        fresh = last.recurrence_of(self._key)
        before, after = Share(copied.failures, copied.attempts), Share(fresh.failures, fresh.attempts)
        if not fresh.failures and fresh.successes >= copied.failures + copied.successes:
            return Inference(Dependence.PARTS, last.fresh[1:], (), before, after)
        is_own_fault = len(last.fresh) > 1 and fresh.failures and not fresh.successes
        return Inference(Dependence.NONE, (), last.fresh, after) if is_own_fault else Inference(Dependence.UNKNOWN)

    def _with_all_fresh(self, before: Share) -> Inference:
        """The set-up may be at fault if the old version fails in it too, or if the error is another one."""
        controls = {self._outcome(self._old_fresh), self._outcome(self._old_filled)}
        is_same = not any(map(self._has_other_error, self._runs(self._all_fresh)))
        if Effect.FAILS in controls or not (is_same or Effect.WORKS in controls):
            return Inference(Dependence.UNKNOWN)
        return Inference(Dependence.NONE, (), self._parts if is_same else (), before)

    def _of_cure(self, level: int) -> Dependence:
        filled = SetUp(level, is_filled=True)
        if self._outcome(filled) is Effect.FAILS:
            return Dependence.FILLING
        if level > _ONE_TASK.level and self._outcome(_OLD_ON_SAME_STORES) is Effect.FAILS:
            return Dependence.BOTH_VERSIONS
        is_similar = all(
            2 * run.recurrence_of(self._key).earlier_successes >= run.filling_runs for run in self._runs(filled)
        )
        return Dependence.PARTS if is_similar else Dependence.EMPTINESS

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

    def _fresh_level(self) -> int:
        return min(self._bounds()[1], len(self._parts))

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
        remaining, total = self._share(cure)
        return is_significant(failures, attempts, total, remaining, FISHER_LEVEL)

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
            is_broken = set_up.level > _ONE_TASK.level and experiment.side_effects and not set_up.is_old
            is_other = self._has_other_error(experiment) and set_up not in (self._all_fresh, self._old_fresh)
            is_void = experiment.obstacle or (outcome is Effect.FAILS and (is_broken or is_other))
            yield Effect.UNCLEAR if is_void else outcome

    def _has_other_error(self, experiment: Experiment) -> bool:
        errors = experiment.recurrence_of(self._key).errors
        on_stack = [error for tally in self._tallies(_STACK) for error in tally.errors]
        return bool(errors and on_stack) and not share_a_kind(on_stack, errors)

    def _tallies(self, set_up: SetUp) -> list[Recurrence]:
        return [experiment.recurrence_of(self._key) for experiment in self._runs(set_up)]

    def _outcome(self, set_up: SetUp) -> Effect:
        outcomes = set(self._outcomes(set_up))
        return outcomes.pop() if len(outcomes) == 1 else Effect.UNCLEAR

    def _share(self, set_up: SetUp) -> Share:
        recurrences = self._tallies(set_up)
        return Share(sum(each.failures for each in recurrences), sum(each.attempts for each in recurrences))


def _set_up_of(experiment: Experiment) -> SetUp:
    return SetUp(
        len(experiment.fresh), experiment.users, experiment.is_old, bool(experiment.filling_runs), experiment.is_twin
    )
