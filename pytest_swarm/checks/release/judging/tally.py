"""Decides which symptoms count: a symptom must be absent from the control, and must recur. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection

from pytest_swarm.analysis.audits.release.combinations import Combination
from pytest_swarm.checks.release.judging.evidence import (
    Occurrence,
    SkewSymptom,
    SymptomKind,
    Symptoms,
    VersionAge,
    without,
)

ALONE_TIMES = 5
"""How often in a row a single symptom must occur. A flake with a chance of 1 in 5 does so once in 3,125 tries."""
TOGETHER_TIMES = 3
"""How often in a row symptoms must occur if at least this many tests fail together."""
AFTER_FAILURE_TIMES = 2
"""How often in a row a symptom must occur once the release has failed anyway."""

Occurred = dict[SkewSymptom, dict[Combination, Occurrence]]


@dataclasses.dataclass
class Tally:
    """The symptoms of all runs so far."""

    excused: set[SkewSymptom] = dataclasses.field(default_factory=set)
    """The symptoms that also occur without version skew."""
    failures: Occurred = dataclasses.field(default_factory=dict)
    ignored: Occurred = dataclasses.field(default_factory=dict)
    """The symptoms that did not recur, and the errors that the new version logs alone."""
    recovered: Occurred = dataclasses.field(default_factory=dict)
    """The errors in a database's log with which no request, test or job failed."""
    has_accepted: bool = False
    """Whether the settings accept problems. A failure then does not lower the bar for the next one."""
    all_new: Combination = Combination.NEW
    """The combination in which no service is old."""

    @property
    def has_failed(self) -> bool:
        """Whether the release fails, whatever follows. An error of the new version may still be excused."""
        return any(
            not symptom.is_logged or combination is Combination.OLD or not _may_be_own(evidence)
            for symptom, occurrences in self.failures.items()
            for combination, evidence in occurrences.items()
        )

    def recurring(
        self,
        combination: Combination,
        first: Symptoms,
        again: Callable[[Symptoms], Symptoms],
        unjudged: Collection[SkewSymptom] = (),
        limit: int = ALONE_TIMES,
    ) -> dict[SkewSymptom, Occurrence]:
        """Return the symptoms of a run that count. `again` tries to reproduce some, in up to `limit` runs in all."""
        if combination is self.all_new:
            self._excuse_errors_of_new(combination, first)
        found = without(first, {*self.excused, *unjudged})
        doubtful = self.doubtful(found)
        counted = without(found, doubtful)
        has_failed = any(not symptom.is_logged or found[symptom].is_certain for symptom in counted)
        for _ in range(min(self.times_for(doubtful, has_failed=has_failed), limit) - 1):
            if not doubtful:
                break
            later = again(doubtful)
            self.ignore(combination, {symptom: doubtful.pop(symptom) for symptom in doubtful.keys() - later.keys()})
            self.ignore(combination, without(later, first.keys() | self.excused))
        return self.without_recovered(combination, counted | doubtful)

    def doubtful(self, found: Symptoms) -> dict[SkewSymptom, Occurrence]:
        """Return the symptoms that count only if they are confirmed. The errors beside a failure are its evidence."""
        settled = {symptom for symptom in found if symptom in self.failures or found[symptom].is_certain}
        has_failure = any(not symptom.is_logged for symptom in settled)
        errors = {symptom for symptom in found if symptom.is_logged and (has_failure or found[symptom].may_be_handled)}
        return without(found, settled | errors)

    def times_for(self, doubtful: Symptoms, *, has_failed: bool = False) -> int:
        if (has_failed or self.has_failed) and not self.has_accepted:
            return AFTER_FAILURE_TIMES
        is_together = sum(symptom.kind is SymptomKind.TEST for symptom in doubtful) >= TOGETHER_TIMES
        return TOGETHER_TIMES if is_together else ALONE_TIMES

    def without_recovered(self, combination: Combination, found: Symptoms) -> dict[SkewSymptom, Occurrence]:
        """Return the symptoms, unless all are database errors that may have been handled. Those go to `recovered`."""
        if not all(occurrence.may_be_handled for occurrence in found.values()):
            return dict(found)
        for symptom, evidence in found.items():
            self.recovered.setdefault(symptom, {})[combination] = evidence
        return {}

    def ignore(self, combination: Combination, symptoms: Symptoms) -> None:
        for symptom, evidence in symptoms.items():
            self.ignored.setdefault(symptom, {})[combination] = evidence

    def add_second_task(self, found: Symptoms, *, has_overlap: bool) -> None:
        """Count the crashes on a second task, if tasks overlap in production.

        A rejection may only show that the sessions are in memory, which a sticky proxy handles.
        """
        errors = {symptom: failure for symptom, failure in found.items() if failure.is_crash}
        self.add(Combination.SECOND_TASK, errors if has_overlap else {})

    def add(self, combination: Combination, symptoms: Symptoms) -> None:
        for symptom, evidence in symptoms.items():
            own = self.failures.setdefault(symptom, {})
            # If a route fails on fresh data, too, the age of the data is not the cause.
            if combination not in own or own[combination].is_of_old_data:
                own[combination] = evidence

    def _excuse_errors_of_new(self, combination: Combination, symptoms: Symptoms) -> None:
        """Excuse the errors that the new version logs alone, unless the old version alone logs them too."""
        for symptom, evidence in symptoms.items():
            is_own = _may_be_own(evidence) and Combination.OLD not in self.failures.get(symptom, ())
            if symptom.is_logged and is_own and symptom not in self.excused:
                self.excused.add(symptom)
                self.ignored[symptom] = self.failures.pop(symptom, {}) | {combination: evidence}


def _may_be_own(error: Occurrence) -> bool:
    """Whether the new version may have caused the error alone. A database cannot tell which version sent the SQL.

    Any other unchanged service that fails is incompatible with the new version.
    """
    return error.age is VersionAge.NEW or (error.age is None and error.is_sql)
