"""Appends the symptoms of the team's tests and of a replay to the table, and repeats them until the judge decides."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

import msgspec

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.analysis.audits.release.observations import (
    FAILS,
    Aspect,
    Cell,
    Example,
    Judgment,
    Row,
    Subject,
    Visitor,
    Weight,
    failure,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import MAX_REPETITIONS, is_decisive
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom, Symptoms, among, without
from pytest_swarm.checks.release.judging.table import ObservationTable
from pytest_swarm.checks.release.plan import Layout
from swarm_loadgen.masking import Mask, printable

_TOGETHER = 3
"""Chance does not explain that so many tests fail in so many runs in a row. Stale connections may fail no longer."""
_Key = tuple[Aspect, str, str]


class SymptomRows:
    """The table of a run of `skew`, by symptom. Its rows hold no secret, so they can be recorded."""

    def __init__(self, layout: Layout, mask: Mask) -> None:
        self.table = ObservationTable()
        self.excused: set[SkewSymptom] = set()
        """The symptoms that the control has too. No state is judged by them."""
        self._layout = layout
        self._mask = mask
        self._keys: dict[SkewSymptom, _Key] = {}
        self._symptoms: dict[_Key, SkewSymptom] = {}
        self._occurrences: dict[tuple[State, Subject, str], Occurrence] = {}

    @property
    def has_failed(self) -> bool:
        return any(cell.judgment is Judgment.FAILED for cell in self.table.cells())

    def name_of(self, symptom: SkewSymptom) -> str:
        """Return the name for reports. That of a test is masked, because a parameter in it may be a secret."""
        return self._key(symptom)[1]

    def failures(self) -> dict[SkewSymptom, dict[Combination, Occurrence]]:
        """Return the symptoms that count, with the combinations in which they occurred."""
        found: dict[SkewSymptom, dict[Combination, Occurrence]] = {}
        for cell in self.table.cells():
            if cell.judgment is Judgment.FAILED and cell.key in self._symptoms:
                own = found.setdefault(self._symptoms[cell.key], {})
                combination = Combination.of(cell.state)
                if combination not in own or own[combination].is_of_old_data:
                    own[combination] = self._occurrences[cell.state, cell.subject, cell.symptom]
        return found

    def unconfirmed(self) -> set[SkewSymptom]:
        return {self._symptoms[cell.key] for cell in self.table.cells() if cell.judgment is Judgment.SUSPECT}

    def doubtful(self, found: Symptoms) -> dict[SkewSymptom, Occurrence]:
        """Return the symptoms that count only if they are confirmed. The errors beside a failure are its evidence."""
        failures = self.failures()
        settled = {symptom for symptom in found if symptom in failures or found[symptom].is_certain}
        has_failure = any(not symptom.is_logged for symptom in settled)
        errors = {symptom for symptom in found if symptom.is_logged and (has_failure or found[symptom].may_be_handled)}
        return without(found, settled | errors)

    def add_control(self, passed: Iterable[SkewSymptom] = (), failed: Iterable[SkewSymptom] = ()) -> None:
        """Add a run without the release. It excuses what fails there, unless the release has already failed by it."""
        fresh = set(failed) - self.excused
        self.excused |= fresh
        self._attempt(State.OLD, {*passed, *fresh}, Visitor.SUITE)
        for symptom in sorted(fresh - self.failures().keys()):
            self.table.append(
                failure(State.OLD, self._subject(symptom, Visitor.SUITE), self._key(symptom)[2], Example())
            )

    def add_passed(self, combination: Combination, passed: Iterable[SkewSymptom], visitor: Visitor) -> None:
        """Add a success of each test or route that has no attempt in this combination yet."""
        attempted = {cell.key[:2] for cell in self.table.cells(combination.state) if cell.attempts}
        self._attempt(combination.state, [each for each in passed if self._key(each)[:2] not in attempted], visitor)

    def add(self, combination: Combination, found: Symptoms, weight: Weight, visitor: Visitor = Visitor.NEW) -> None:
        for symptom, occurrence in without(found, self.excused).items():
            subject = self._subject(symptom, Visitor.EARLIER_URL if occurrence.is_of_old_data else visitor)
            example = msgspec.convert(occurrence, Example, from_attributes=True)
            self._occurrences.setdefault((combination.state, subject, self._key(symptom)[2]), occurrence)
            self.table.append(failure(combination.state, subject, self._key(symptom)[2], example, weight))

    def excuse(self, combination: Combination, symptoms: Collection[SkewSymptom], reason: str) -> None:
        """Record that a control has explained these symptoms of one combination."""
        for cell in self._cells(combination, symptoms):
            self.table.append(Row(cell.state, cell.subject, 0, 0, cell.symptom, Example(reason), Weight.EXCUSE))

    def excuse_on_second_task(self, found: Symptoms, *, has_overlap: bool) -> None:
        """Only a crash on a second task counts, and only if tasks overlap in production.

        A rejection may only show that the sessions are in memory, which a sticky proxy handles.
        """
        harmless = [symptom for symptom, occurrence in found.items() if not (has_overlap and occurrence.is_crash)]
        self.excuse(Combination.SECOND_TASK, harmless, "production need not send it to a second task")

    def repeat(
        self,
        combination: Combination,
        first: Symptoms,
        again: Callable[[Symptoms], Symptoms],
        visitor: Visitor,
        seen: Iterable[SkewSymptom] = (),
        is_cheap: Callable[[Symptoms], bool] = lambda _: False,
    ) -> None:
        """Add a run, in which `seen` was attempted. `again` tries to reproduce some of its symptoms.

        Where that is not cheap, a symptom is repeated only while it occurs most of the time.
        """
        first = without(first, self.excused)
        doubtful = self.doubtful(first)
        settled = without(first, doubtful)
        self._attempt(combination.state, {*seen, *first} - self.excused, visitor)
        self.add(combination, doubtful, Weight.SAMPLE, visitor)
        self.add(combination, _without_handled(settled), Weight.PROOF, visitor)
        constant = doubtful
        for runs in range(2, MAX_REPETITIONS + 2):
            open_cells = [cell for cell in self._cells(combination, doubtful) if cell.is_open]
            repeated = among(doubtful, {self._symptoms[cell.key] for cell in open_cells})
            if not (any(cell.is_frequent for cell in open_cells) or (repeated and is_cheap(repeated))):
                break
            later = again(repeated)
            self._attempt(combination.state, repeated, visitor)
            self.add(combination, among(later, repeated), Weight.SAMPLE, visitor)
            self.add(combination, without(later, {*first, *self.failures()}), Weight.HINT, visitor)
            constant = among(constant, later)
            if runs == _TOGETHER and sum(symptom.aspect is Aspect.TEST for symptom in constant) >= _TOGETHER:
                self.add(combination, constant, Weight.PROOF, visitor)

    def add_handled(self, combination: Combination, found: Symptoms) -> None:
        """Add the errors of a database from which the application may have recovered. They count beside a failure."""
        failures = self.failures()
        has_failure = any(combination in failures.get(symptom, ()) for symptom in _without_handled(found))
        self.add(combination, without(found, _without_handled(found)), Weight.PROOF if has_failure else Weight.HINT)

    def needs_control(self, combination: Combination, found: Symptoms) -> tuple[Symptoms, int]:
        """Return the symptoms that have recurred, and how often a control must pass to tell them from a flaky one."""
        cells = [cell for cell in self._cells(combination, found) if is_decisive(cell)]
        runs = max((2 * cell.attempts - cell.failures for cell in cells), default=0)
        return among(found, {self._symptoms[cell.key] for cell in cells}), runs

    def _cells(self, combination: Combination, symptoms: Collection[SkewSymptom]) -> list[Cell]:
        return [cell for cell in self.table.cells(combination.state) if self._symptoms.get(cell.key) in symptoms]

    def _attempt(self, state: State, symptoms: Iterable[SkewSymptom], visitor: Visitor) -> None:
        subjects = dict.fromkeys(self._subject(symptom, visitor) for symptom in sorted(symptoms))
        self.table.extend(Row(state, subject, attempts=1) for subject in subjects)

    def _subject(self, symptom: SkewSymptom, visitor: Visitor) -> Subject:
        is_worker = symptom.is_logged and symptom.name in self._layout.workers
        return Subject(symptom.aspect, self.name_of(symptom), visitor=visitor, is_worker=is_worker)

    def _key(self, symptom: SkewSymptom) -> _Key:
        if symptom not in self._keys:
            name = symptom.name
            if symptom.aspect is Aspect.TEST:
                name = " ".join(printable(self._mask(name)).split())
            key = symptom.aspect, name, f"error {len(self._keys)}" if symptom.is_logged else FAILS
            if key in self._symptoms:  # two tests differ only in a secret
                key = symptom.aspect, f"{name} ({len(self._keys)})", FAILS
            self._keys[symptom] = key
            self._symptoms[key] = symptom
        return self._keys[symptom]


def _without_handled(found: Symptoms) -> Symptoms:
    return {symptom: occurrence for symptom, occurrence in found.items() if not occurrence.may_be_handled}
