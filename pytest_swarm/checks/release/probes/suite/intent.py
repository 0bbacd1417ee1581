"""Infers the intended changes from the new version's tests. An old test that contradicts them is *outdated*."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Callable, Collection, Hashable, Mapping

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Aspect
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.checks.release.judging.symptoms import (
    Occurrence,
    SkewSymptom,
    Symptoms,
    VersionAge,
    tests_of,
    without,
)
from pytest_swarm.checks.release.probes.replay.destructive import is_destructive
from pytest_swarm.checks.release.probes.suite.examination import Examination
from pytest_swarm.checks.release.probes.suite.reference import Reference
from pytest_swarm.checks.release.probes.suite.traffic import RouteBaseline
from pytest_swarm.checks.release.probes.suite.trials import Selection, Trial
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from pytest_swarm.checks.release.stages.runner.suite import Suite
from pytest_swarm.checks.release.stages.stages import Pair

_ALL_OLD = (Combination.OLD, Combination.OLD_RESTARTED, Combination.ROLLED_BACK)


class Intent:
    """Compares the old and the new *form* of each test by their requests and results. It compares no files."""

    def __init__(self, reference: Reference) -> None:
        suite = Suite(reference.trials.suite.command, is_new=True, is_quiet=True)
        self.trials = dataclasses.replace(reference.trials, suite=suite, first=None, subset=None, before_deletion={})
        self.on_new = Trial({}, ())
        """The run of all new forms on the new version."""
        self.outdated: dict[str, Case | None] = {}
        """How each outdated test fails on the new version."""
        self.all_new = Combination.NEW
        """The combination in which no service is old."""
        self.waived: set[tuple[Combination, str]] = set()
        self._reference = reference
        self._pair: Pair | None = None
        self._reviewed: set[tuple[Combination, str]] = set()

    def run_on_new(self, pair: Pair) -> None:
        """Run the new tests on the new version. New features thereby write data that the old version must survive."""
        trial = self.trials.run(Combination.NEW, pair, with_logs=True)
        self.trials.old_names = _old_names(self._reference.recorded, trial, self._reference.baseline)
        self._pair = pair
        self.on_new = trial.renamed(self.trials.old_names)
        self._reference.baseline.note_served(self.on_new.served)

    def differing(self) -> Selection:
        """Return the old tests that must run on the new version, because their new forms do not cover them."""
        reference = self._reference
        found = reference.examine(self.on_new).symptoms(())
        unexcused = found.keys() - reference.rows.excused
        errors = {symptom: found[symptom] for symptom in unexcused if symptom.aspect is not Aspect.TEST}
        if (suspects := tests_of(errors)) is None:
            return None
        same = self.on_new.having(Outcome.PASSED) - self._beyond(reference.recorded, self.on_new) - set(suspects)
        return set(reference.counted) - same

    def changed(self) -> set[str]:
        """Return the tests that pass on the new version, and are new or send other requests."""
        recorded = self._reference.recorded
        new = self.on_new
        added = {name for name in new.cases.keys() - recorded.cases.keys() if new.requests[name]}
        return (added | self._beyond(new, recorded)) & new.having(Outcome.PASSED) - recorded.having(Outcome.FAILED)

    def review(
        self, combination: Combination, pair: Pair, trial: Trial, found: Symptoms
    ) -> dict[SkewSymptom, Occurrence]:
        """Waive the assertions of outdated tests against the new version. Their requests count instead."""
        reference = self._reference
        kept = dict(found)
        unjudged = {symptom.name for symptom in reference.unjudged(combination)}
        failing = {name for name in reference.counted if SkewSymptom.test(name) in found} - unjudged
        if combination in _ALL_OLD or not failing:
            return kept
        self._find_outdated(combination, pair, failing)
        examination = reference.examine(trial)
        outdated = [test for test in {**trial.cases, **self.outdated} if test in failing and test in self.outdated]
        for name in outdated:
            del kept[SkewSymptom.test(name)]
            self.waived |= {(combination, name), (self.all_new, name)}
            for served in examination.setbacks(name)[:1]:
                kept.setdefault(SkewSymptom.route(reference.baseline.name_of(served)), examination.of_request(served))
        kept = self._without_consequences(kept, trial)
        later = self._after_outdated(trial) & failing - set(outdated)
        if outdated and later and reference.trials.can_select:
            # The rows that an outdated test left behind may have failed them.
            others = set(trial.cases) - self.outdated.keys()
            passed = reference.trials.run(combination, pair, others).having(Outcome.PASSED)
            cleared = {symptom for symptom in kept if kept[symptom].tests and kept[symptom].tests <= later & passed}
            kept = without(kept, cleared)
        remaining = [test for test in outdated if test in self.on_new.cases and not examination.setbacks(test)]
        if remaining and combination is not Combination.NEW:
            kept |= self._other_failures(combination, pair, trial, found, remaining)
        return kept

    def examine(self, trial: Trial, control: Trial) -> Examination:
        return Examination(trial, control, self._reference.baseline, self.trials.mask)

    def _beyond(self, trial: Trial, other: Trial) -> set[str]:
        """Return the tests that sent something which the other run did not."""
        baseline = self._reference.baseline
        known = baseline.parts_of(other.served)
        return {name for name, own in trial.requests.items() if not baseline.constants_of(name, own) <= known}

    def _after_outdated(self, trial: Trial) -> set[str]:
        """Return the tests that ran after the first failure of an outdated one."""
        failed = trial.having(Outcome.FAILED) & self.outdated.keys()
        return set([*itertools.dropwhile(lambda test: test not in failed, trial.cases)][1:])

    def _without_consequences(self, found: Symptoms, trial: Trial) -> dict[SkewSymptom, Occurrence]:
        """Drop the rejections in outdated tests that follow a failed one, and so may miss its ids and tokens.

        A replay judges their requests instead.
        """
        later = self._after_outdated(trial) & self.outdated.keys()
        kept = dict(found)
        for symptom, evidence in found.items():
            is_of_later = evidence.tests and evidence.tests <= later
            if symptom.aspect is Aspect.STATUS and evidence.is_rejection and is_of_later:
                del kept[symptom]
        return kept

    def _find_outdated(self, combination: Combination, pair: Pair, failing: set[str]) -> None:
        names = {test for test in failing - self.outdated.keys() if (combination, test) not in self._reviewed}
        self._reviewed |= {(combination, name) for name in names}
        if combination not in (Combination.NEW, Combination.UPDATED):
            failures = self._reference.rows.failures()
            names = {name for name in names if SkewSymptom.test(name) not in failures}
        if not names or (pair.old is pair.new and combination.reads_on_old):
            return
        if self._pair is None:  # --combinations has left out `new`
            self.run_on_new(pair)
        pair = (self._pair or pair) if combination is Combination.NEW_WEB else pair
        removed = self._removed()
        old = self._reference.trials
        alone = old.run(Combination.NEW, pair, names)
        names -= alone.having(Outcome.PASSED)
        # Later, mixed versions may have damaged the data since the new forms passed.
        intended = removed | (self.on_new.having(Outcome.PASSED) if combination is Combination.NEW else set())
        if unsure := (names - intended) & self.on_new.cases.keys():
            new_forms = self.trials.run_in_context(
                Combination.NEW, pair, unsure, lambda run: run.having(Outcome.FAILED), with_logs=True
            )
            intended |= new_forms.having(Outcome.PASSED)
        # A suite may also skip itself when the site is down, but then it does so in both forms.
        names &= intended | (self.on_new.having(Outcome.SKIPPED) & alone.having(Outcome.FAILED))
        if names - removed and old.can_select:  # a test may be flaky, or need the others
            old.is_ordered = self.trials.is_ordered
            alone = old.run(Combination.NEW, pair, names)
            names -= alone.having(Outcome.PASSED)
        self.outdated |= {name: alone.cases.get(name) for name in names}

    def _removed(self) -> set[str]:
        """Return the tests that the new version has removed.

        A test does not count as removed if its file no longer loads, it fails under another name, or the run ended.
        """
        new = self.on_new
        old = self._reference.recorded
        failed = new.having(Outcome.FAILED)
        names = list(old.cases)
        if failed - old.cases.keys():
            return set()
        last = next(reversed(new.cases))
        reached = names[: names.index(last)] if last in failed else names
        return set(reached) - new.cases.keys()

    def _other_failures(
        self, combination: Combination, pair: Pair, old: Trial, found: Symptoms, names: Collection[str]
    ) -> Symptoms:
        """Return the failures behind an intended change, at which the old form has stopped.

        If both forms fail, the one of the version that serves the reads counts, unless it fails at the same place on
        the other version alone.
        """
        new = self.trials.run(combination, pair, names, with_logs=True)
        changed = self.changed()
        of_new = self.examine(new, self.on_new).symptoms(())
        unchanged = (symptom for symptom in of_new if not of_new[symptom].tests & changed)
        routes = {symptom: of_new[symptom] for symptom in unchanged if symptom.aspect is Aspect.STATUS}
        failing = set() if combination.alternates else new.having(Outcome.FAILED).intersection(names)
        alone: Mapping[str, Case | None]
        if combination.reads_on_old:
            own = old
            symptoms = found
            alone = self.outdated
        else:
            # The old version may have ignored a part of a new request.
            to_old = dataclasses.replace(new, served=[served for served in new.served if served.age is VersionAge.OLD])
            own = new
            symptoms = of_new
            failing = failing - self._beyond(to_old, self._reference.recorded)
            has_old = failing and pair.old is not pair.new
            alone = self.trials.run(Combination.OLD, pair, failing).cases if has_old else {}
        real = (
            SkewSymptom.test(name)
            for name in failing
            if name in own.having(Outcome.FAILED) and not _fail_alike(own.cases[name], alone.get(name))
            if not combination.is_split or _ends_with_read(own, name)
        )
        return self._without_consequences(routes, new) | {symptom: symptoms[symptom] for symptom in real}


def _old_names(old: Trial, new: Trial, baseline: RouteBaseline) -> dict[str, str]:
    """Map renamed tests to their old names: a missing test with the same name in another file, or the same routes."""
    names: dict[str, str] = {}
    keys: list[Callable[[Trial, str], Hashable]] = [
        lambda _, name: name.rpartition("::")[2],
        lambda trial, name: tuple(map(baseline.name_of, trial.requests[name])),
    ]
    for key in keys:
        missing = {key(old, test): test for test in old.cases if test not in new.cases and test not in names.values()}
        added = (test for test in new.cases if test not in old.cases and test not in names and test != WHOLE_COMMAND)
        for name in added:
            if (own := key(new, name)) and own in missing:
                names[name] = missing.pop(own)
    return names


def _fail_alike(case: Case, other: Case | None) -> bool:
    return other is not None and other.outcome is Outcome.FAILED and case.place == other.place


def _ends_with_read(trial: Trial, test: str) -> bool:
    """Whether the test's last request is a read, ignoring deletions: a test may clean up after its failure."""
    own = [served.request for served in trial.requests[test] if not is_destructive(served.request)]
    return bool(own) and not own[-1].is_write and trial.is_exact
