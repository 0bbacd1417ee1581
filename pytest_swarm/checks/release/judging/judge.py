"""Compares each row of a release's observations with the control, the rows of the state `old`. Pure.

Failures are repeated until their rate is clear, so the test is Wald's sequential probability ratio test, which stays
valid however often it is consulted. It tests the control's failure rate against the rate midway to 100%.
The repetitions are limited, so the test may end undecided. Such a cell has not passed.

Wald's test takes the control's rate as known. It is not known if the control has failed too, nor for a team's tests,
which may be flaky at any rate, nor for the rows that a worker skips. Fisher's exact test must then also separate the
state from the control.
"""

from __future__ import annotations

import dataclasses
import math
from collections import Counter, defaultdict
from collections.abc import Hashable, Sequence

from pytest_swarm.analysis.audits.release.observations import (
    Aspect,
    Cell,
    Judgment,
    Row,
    Subject,
    Visitor,
    Weight,
    standing,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.responses.significance import STRICT_LEVEL, Share, is_significant

_LEVEL_PER_STATE = 0.005
"""The chance of a false failure. Bonferroni's correction divides it among the state's subjects."""
_MIN_USUAL_RATE = 0.05
"""The lowest failure rate assumed for the control, which has too few attempts to show a lower one."""
_SETTLED_RATIO = 0.25  # one failure reaches it after six successes
FISHER_LEVEL = 0.01
_SUITES = (Visitor.SUITE, Visitor.NEW_SUITE)
_MIN_SUITE_CONTROLS = 5
"""A shorter control counts as this long, so five failures in a row confirm a test that has no further control."""
MAX_REPETITIONS = 20
DECISIVE_LOG_RATIO = math.log(1 / _LEVEL_PER_STATE)
"""Decides one subject: three failures in a row reach it, and eight successes its negative."""
_Key = tuple[Aspect, str, str]


class _Control:
    def __init__(self, rows: Sequence[Row]) -> None:
        self._has_two_files = any(row.subject.is_of_old_file for row in rows)
        self._attempts = Counter[Hashable]()
        self._failures = Counter[Hashable]()
        for row in rows:
            for group in _groups(row.subject, is_of_old_file=row.subject.is_of_old_file):
                self._attempts[group] += row.attempts
                self._failures[group, row.symptom] += row.failures

    def share_for(self, row: Row) -> Share:
        """Return how often the control has this row's symptom."""
        subject = row.subject
        # What only the new Locust file fails on the old version, such as a new route, must work on the new one.
        needs_old_file = self._has_two_files and bool(subject.task) and not row.state.has_old_server
        is_of_old_file = subject.is_of_old_file or needs_old_file
        groups = _groups(subject, is_of_old_file=is_of_old_file)
        if not self._attempts[groups[0]]:  # a route with a random name, or one in a rare branch
            task = Subject(Aspect.TASK, subject.task, subject.task, subject.visitor)
            groups = _groups(task, is_of_old_file=is_of_old_file)
        return max((Share(self._failures[group, row.symptom], self._attempts[group]) for group in groups), key=_rate)


def _groups(subject: Subject, *, is_of_old_file: bool) -> list[Hashable]:
    """Return the control groups: all users, and similar users. A request may fail only when a user repeats it."""
    whole = subject.aspect, subject.name, is_of_old_file
    return [whole, (whole, subject.task, subject.visitor in (Visitor.FROM_OLD, Visitor.FROM_NEW))]


def _rate(share: Share) -> float:
    return share.part / max(share.total, 1)


@dataclasses.dataclass
class _Trial:
    """The test of one symptom of a subject in one state."""

    first: Row
    control: Share
    failures: int = 0
    samples: int = 0
    has_risen: bool = False
    is_confirmed: bool = False
    excuse: str = ""

    def add(self, row: Row, attempts: int, subjects: int) -> None:
        """Add a row. The counts include only the rows so far, so that no later row revokes a decision."""
        self.failures += row.failures
        if row.weight is Weight.EXCUSE:
            self.excuse = row.example.text
        if row.weight is Weight.PROOF and not self.control.part:
            self.is_confirmed = True
        if row.weight is not Weight.SAMPLE:
            return
        self.samples += row.failures
        attempts = max(attempts, self.samples)
        if _exceeds_threshold(self.log_ratio(attempts), subjects):
            self.has_risen = True
            may_be_flaky = row.subject.visitor in _SUITES or row.subject.aspect is Aspect.EFFECT
            is_rate_known = not (self.control.part or may_be_flaky)
            self.is_confirmed |= is_rate_known or self.exceeds_control(attempts)

    def exceeds_control(self, attempts: int) -> bool:
        part, total = self.control
        attempts = max(attempts, self.samples)
        if self.first.subject.visitor in _SUITES:
            return is_significant(self.samples, attempts, max(total, _MIN_SUITE_CONTROLS), part, _LEVEL_PER_STATE)
        level = STRICT_LEVEL if self.first.subject.aspect is Aspect.EFFECT else FISHER_LEVEL
        return is_significant(self.samples, attempts, total, part, level)

    def is_undecided(self, attempts: int) -> bool:
        # The control's own rate would stay undecided for long, so a known failure is open only while it looks worse.
        settled = 0.0 if self.control.part else math.log(_SETTLED_RATIO)
        return self.log_ratio(attempts) > settled

    def log_ratio(self, attempts: int) -> float:
        usual = _rate(self.control)
        return log_ratio(self.samples, attempts, usual) if usual < 1 and self.samples else -math.inf


def log_ratio(failures: int, attempts: int, usual: float) -> float:
    """Return how much likelier these attempts are for a broken subject than for one with the usual rate."""
    usual = max(usual, _MIN_USUAL_RATE)
    broken = (1 + usual) / 2
    return failures * math.log(broken / usual) + (attempts - failures) * math.log(1 / 2)


def _exceeds_threshold(ratio: float, subjects: int) -> bool:
    """The subjects of a state share its level."""
    return ratio >= math.log(subjects / _LEVEL_PER_STATE)


def is_decisive(cell: Cell) -> bool:
    """Whether a symptom has recurred so often that only the control can still clear it."""
    return cell.judgment is Judgment.FAILED or log_ratio(cell.failures, cell.attempts, 0.0) >= DECISIVE_LOG_RATIO


def has_recurred(failures: int, attempts: int, subjects: int) -> bool | None:
    """Decide the attempts on one of several subjects, whose control has no failure. Return None if more are needed."""
    ratio = log_ratio(failures, attempts, 0.0)
    if _exceeds_threshold(ratio, subjects):
        return True
    return None if failures and ratio > math.log(_SETTLED_RATIO) else False


def judge(rows: Sequence[Row]) -> list[Cell]:
    """Return a cell for each symptom outside the control, and for each subject with a success."""
    rows = standing(rows)
    control = _Control([row for row in rows if row.state is State.OLD])
    states: dict[State, list[Row]] = defaultdict(list)
    for row in rows:
        states[row.state].append(row)
    without_mix = {_key(row) for row in states.get(State.AFTER_LOAD, ()) if row.failures}
    confirmed: set[_Key] = set()
    cells = []
    for state, own in states.items():
        attempts = Counter[Subject]()
        failures = Counter[Subject]()
        trials: dict[tuple[Subject, str], _Trial] = {}
        for row in own:
            attempts[row.subject] += row.attempts
            failures[row.subject] += row.failures
            if row.weight in (Weight.GAP, Weight.EXCUSE) or (row.failures and state is not State.OLD):
                trial = trials.setdefault((row.subject, row.symptom), _Trial(row, control.share_for(row)))
                trial.add(row, attempts[row.subject], len(attempts))
        masked = without_mix - confirmed if state.is_mix else set()
        confirmed |= {
            _key(trial.first) for trial in trials.values() if trial.is_confirmed and not trial.excuse
        } - masked
        for trial in trials.values():
            cells.append(_cell(trial, attempts[trial.first.subject], confirmed, masked))
        for subject, count in attempts.items():
            if count > failures[subject]:
                cells.append(Cell(state=state, subject=subject, judgment=Judgment.PASSED, attempts=count))
    return cells


def _key(row: Row) -> _Key:
    return row.subject.aspect, row.subject.name, row.symptom


def _judgment(trial: _Trial, attempts: int, confirmed: set[_Key]) -> Judgment:
    row = trial.first
    if trial.is_confirmed:
        return Judgment.FAILED
    if not trial.control.part:
        # A failure that has recurred for one user needs no repetitions for another, or in a later state.
        is_known = _key(row) in confirmed or (Aspect.TASK, row.subject.task, row.symptom) in confirmed
        return Judgment.FAILED if is_known and trial.samples else Judgment.SUSPECT
    # A familiar log line hides no other, whereas a request or a job that always fails shows nothing.
    if _rate(trial.control) >= 1 and (row.subject.task or row.subject.aspect is Aspect.JOB):
        return Judgment.UNTESTED
    if trial.has_risen:
        return Judgment.SUSPECT
    if not trial.is_undecided(attempts):
        return Judgment.PASSED
    # A flaky subject often ends undecided on a correct release, too, so a warning needs evidence of a rise.
    return Judgment.SUSPECT if trial.exceeds_control(attempts) else Judgment.UNTESTED


def _cell(trial: _Trial, attempts: int, confirmed: set[_Key], masked: set[_Key]) -> Cell:
    """Judge one trial. `confirmed` are the failures up to this state; `masked` are failures that a mix inherited."""
    row = trial.first
    is_familiar_line = row.subject.aspect is Aspect.LOG and bool(trial.control.part)
    is_inherited = _key(row) in masked and not is_familiar_line
    is_testable = row.weight is not Weight.GAP and not trial.excuse and not is_inherited
    judgment = _judgment(trial, attempts, confirmed) if is_testable else Judgment.UNTESTED
    return Cell(
        state=row.state,
        subject=row.subject,
        judgment=judgment,
        attempts=attempts,
        failures=trial.failures,
        symptom=row.symptom,
        example=row.example,
        control_attempts=trial.control.total,
        control_failures=trial.control.part,
        is_open=is_testable and judgment is not Judgment.FAILED and trial.is_undecided(attempts),
        doubt=trial.excuse,
    )
