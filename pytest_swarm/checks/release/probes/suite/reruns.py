"""The method `rerun`: the team's tests judge each combination of versions."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterator
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Aspect, Visitor, Weight
from pytest_swarm.analysis.audits.release.skew import TestResult
from pytest_swarm.checks.release.judging.symptoms import (
    SkewSymptom,
    Symptoms,
    VersionAge,
    among,
    tests_of,
    without,
)
from pytest_swarm.checks.release.observers.logged_errors import with_effects
from pytest_swarm.checks.release.probes.replay.stable_reads import Read
from pytest_swarm.checks.release.probes.suite import selection
from pytest_swarm.checks.release.probes.suite.intent import Intent
from pytest_swarm.checks.release.probes.suite.reference import Reference
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.checks.release.probes.suite.trials import Selection, Trial
from pytest_swarm.checks.release.stages.stages import Pair

_BETWEEN_TASKS = "fails between two tasks of the old version, too, so it was not split between versions"
_ON_SECOND_TASK = "fails on a second task of the old version, so it ran only on the stack's own tasks"
_STOPPED = "stopped passing on both versions, as when it reaches a quota or the end of a page"
_JUDGED = (Outcome.PASSED, Outcome.CHANGED)
_BY_METHOD = {Combination.NEW_WRITES, Combination.OLD_WRITES}


class Reruns:
    """Runs each test where it can show something new, and repeats it only after a failure."""

    def __init__(self, reference: Reference, intent: Intent | None) -> None:
        self.reference = reference
        self.trials = reference.trials
        self.baseline = reference.baseline
        self._intent = intent
        self._rows = reference.rows
        self._ran: set[Combination] = set()
        self._alternated: list[ServedExchange] = []
        """The exchanges that the old version's restarted task has served in the alternations."""
        self._stopped: set[SkewSymptom] = set()
        self._unexplained: set[SkewSymptom] = set()
        self._passed: dict[Combination, set[SkewSymptom]] = {}

    @property
    def is_limited_on_copies(self) -> bool:
        return bool(self.reference.on_second_task)

    @property
    def _outdated(self) -> Collection[str]:
        return self._intent.outdated if self._intent else ()

    def reads(self) -> list[Read]:
        """Return the exchanges of the control, except for failing tests, which may have read what they should not."""
        failing = self.reference.recorded.having(Outcome.FAILED)
        trials = self.reference.on_own_stack
        exchanges = (served for trial in trials for served in trial.served if not trial.senders_of(served) & failing)
        return [Read.of(self.baseline.name_of(served), served.request, served.response) for served in exchanges]

    def run(self, combination: Combination, pair: Pair, *, is_late: bool = False) -> None:
        """Judge one combination. If the time `is_late`, only a frequent failure is repeated."""
        only = self._selection(combination)
        passed = set[SkewSymptom]()
        self._ran.add(combination)
        if combination is Combination.NEW and self._intent:
            passed |= self.reference.seen_in(self._intent.on_new)
        if combination is Combination.OLD_RESTARTED:
            passed |= self.reference.seen_in(Trial({}, self._alternated))
        if self.repeats_restart(combination):
            passed |= self._passed[Combination.OLD_RESTARTED]
        if only is None or only:
            trial = self._judge(combination, pair, only, is_late=is_late)
            passed |= self.reference.seen_in(trial)
            if combination.alternates:
                self._alternated += (served for served in trial.served if served.age is VersionAge.OLD)
        self._passed[combination] = passed - self._unjudged(combination)
        self._rows.add_passed(combination, self._passed[combination], Visitor.SUITE)

    def repeats_restart(self, combination: Combination) -> bool:
        """Whether the rollback would only repeat `old-restarted`, as it does without other services or a load."""
        is_plain = self.reference.fresh is not None and not self.trials.backend.layout.other_services
        is_tested = Combination.OLD_RESTARTED in self._ran and not self.is_limited_on_copies
        return combination is Combination.ROLLED_BACK and is_plain and is_tested

    def cells(self, symptom: SkewSymptom, ran: list[Combination]) -> dict[Combination, Outcome]:
        """Return where a test or a route was judged. The table says where it has failed."""
        waived = self._intent.waived if self._intent and symptom.aspect is Aspect.TEST else ()
        cells = dict.fromkeys(ran, Outcome.SKIPPED)
        for combination in ran:
            if (combination, symptom.name) in waived:
                cells[combination] = Outcome.CHANGED
            elif symptom in self._passed.get(combination, ()):
                cells[combination] = Outcome.PASSED
        return cells

    def why_not_judged(self, symptom: SkewSymptom) -> str:
        reference = self.reference
        is_excused = symptom in self._rows.excused
        if symptom.aspect is Aspect.STATUS and (is_excused or self.baseline.has_errors(symptom.name)):
            return "fails on the old version, too"
        if is_excused:
            reasons = {Outcome.FAILED: "fails", Outcome.SKIPPED: "is skipped"}
            return f"{reasons.get(reference.history[symptom.name][0], 'does not pass repeatedly')} on the old version"
        if symptom in self._stopped:
            return _STOPPED
        if symptom in reference.on_second_task:
            return _ON_SECOND_TASK
        return _BETWEEN_TASKS if symptom in reference.between_tasks else ""

    def tests(self, ran: list[Combination]) -> Iterator[TestResult]:
        failures = self._rows.failures()
        unconfirmed = self._rows.unconfirmed()
        subset = self.trials.subset
        known = [test for test in self.reference.recorded.cases if subset is None or test in subset]
        failed = [symptom.name for symptom in failures if symptom.aspect is Aspect.TEST]
        for name in dict.fromkeys(known + failed):
            symptom = SkewSymptom.test(name)
            history = self.reference.history[name]
            cells = self.cells(symptom, ran) | dict.fromkeys(failures.get(symptom, ()), Outcome.FAILED)
            has_recovered = Outcome.FAILED in history and Outcome.PASSED in history[history.index(Outcome.FAILED) :]
            is_erratic = symptom in unconfirmed or (
                symptom in self._rows.excused
                and Outcome.PASSED in history[:2]
                and name not in self.reference.not_repeating
            )
            is_judged_on_new = cells.get(Combination.NEW) in _JUDGED or cells.get(Combination.UPDATED) in _JUDGED
            yield TestResult(
                name=self._rows.name_of(symptom),
                cells=cells,
                not_judged=self.why_not_judged(symptom),
                is_flaky=has_recovered and is_erratic and symptom not in failures,
                is_unproven=symptom in (self._unexplained if is_judged_on_new else self._stopped),
                is_outdated=name in self._outdated,
            )

    def _selection(self, combination: Combination) -> Selection:
        reference = self.reference
        failures = self._rows.failures()
        requests = {test: reference.recorded.requests[test] for test in reference.counted}
        chosen: Selection = None
        if not (reference.is_complete or self.repeats_restart(combination)):
            return None
        if combination is Combination.NEW and self._intent:
            chosen = self._intent.differing()
        elif self.repeats_restart(combination):
            chosen = ()
        elif combination.alternates and self._ran >= _BY_METHOD:
            chosen = selection.for_alternation(requests, self.baseline)
        elif combination is Combination.OLD_RESTARTED and self._ran >= _BY_METHOD:
            # The old version has already served the other tests' requests on new data. Only the task is new.
            unsplit = (symptom.name for symptom in reference.between_tasks if symptom.aspect is Aspect.TEST)
            chosen = {*selection.for_routes(requests, self.baseline, self._alternated), *unsplit, *self._outdated}
        # The cause of a failure follows from all combinations in which it occurs.
        first = {symptom: next(iter(failures[symptom].values())) for symptom in failures}
        failed = tests_of({symptom: failure for symptom, failure in first.items() if not failure.is_of_old_data})
        return None if chosen is None or failed is None else {*chosen, *failed}

    def _judge(self, combination: Combination, pair: Pair, only: Selection, *, is_late: bool) -> Trial:
        rows = self._rows
        was_ordered = self.trials.is_ordered
        trial, first = self._first_run(combination, pair, only)
        first = without(first, self._unjudged(combination))
        earlier = rows.failures()
        doubtful = rows.doubtful(first)
        since = len(rows.table)

        def is_cheap(symptoms: Symptoms) -> bool:
            tests = self._concerned(symptoms) if self.trials.can_select and not is_late else None
            return tests is not None and len(tests) <= max(1, len(self.reference.counted) // 2)

        seen = self.reference.seen_in(trial) - self._unjudged(combination)
        rows.repeat(combination, first, self._repeating(combination, pair, trial), Visitor.SUITE, seen, is_cheap)
        recurred, runs = rows.needs_control(combination, doubtful)
        if recurred:
            times = 1 if is_late else max(1, runs - 2)  # two runs without the release came before
            explained = self.reference.explained(combination, recurred, times)
            rows.excuse(combination, explained, "it also fails without the release")
            if self.trials.is_ordered and not was_ordered:
                rows.table.withdraw(combination.state, since, "its tests have failed without the others")
                return self._judge(combination, pair, None, is_late=is_late)
        failed = among(first, {symptom for symptom, own in rows.failures().items() if combination in own})
        stopped = self._stopped_repeating(combination, pair, trial, failed, earlier)
        self._stopped |= stopped
        # Only a rejection shows a quota. Otherwise, mixed versions may have damaged data that both then read.
        self._unexplained |= {symptom for symptom in stopped if not failed[symptom].route}
        rows.excuse(combination, stopped, f"it has {_STOPPED}")
        rows.add_handled(combination, first)
        return trial

    def _first_run(self, combination: Combination, pair: Pair, only: Selection) -> tuple[Trial, Symptoms]:
        """Run the selected tests, and all of them if one fails: it may only need the others."""
        trial, first = self._observe(combination, pair, only)
        fresh = self._rows.doubtful(without(first, self._unjudged(combination))) if trial.only is not None else {}
        if fresh and combination.alternates:  # other tests would also change which version gets which request
            fresh = among(fresh, self._alone(Combination.OLD, pair, only))
        if not fresh:
            return trial, first
        trial, first = self._observe(combination, pair, None)
        if vanished := fresh.keys() - first.keys():
            _, repeated = self._observe(combination, pair, only)
            self.trials.is_ordered = not vanished.isdisjoint(repeated)
            if not self.trials.is_ordered:
                self._rows.add(combination, among(fresh, vanished), Weight.HINT, Visitor.SUITE)
        return trial, first

    def _repeating(self, combination: Combination, pair: Pair, trial: Trial) -> Callable[[Symptoms], Symptoms]:
        """Return a function that repeats only the failed tests, unless their symptoms need the data of the others."""
        needing_others = set[SkewSymptom]()
        missed_before = set[SkewSymptom]()

        def again(doubtful: Symptoms) -> Symptoms:
            nonlocal needing_others
            if needing_others.isdisjoint(doubtful):
                own, found = self._observe(combination, pair, self._concerned(doubtful) or trial.only)
                needing_others = doubtful.keys() - found.keys() - missed_before if own.only != trial.only else set()
                missed_before.update(needing_others)
                if not needing_others:
                    return without(found, self._unjudged(combination))
            _, found = self._observe(combination, pair, trial.only)
            needing_others &= found.keys()
            return without(found, self._unjudged(combination))

        return again

    def _concerned(self, symptoms: Symptoms) -> Selection:
        """Return the tests to repeat, or None for all: only a fresh stack can show that some pass on their own."""
        return tests_of(symptoms) if self.reference.fresh else None

    def _unjudged(self, combination: Combination) -> set[SkewSymptom]:
        return self._stopped | self._rows.excused | self.reference.unjudged(combination)

    def _observe(self, combination: Combination, pair: Pair, only: Selection) -> tuple[Trial, Symptoms]:
        trial = self.trials.run(combination, pair, only, with_logs=True)
        if combination is Combination.OLD and trial.only is None:
            self.baseline.learn_variation(trial.requests)
        self.reference.remember(trial)
        found = self.reference.examine(trial).symptoms(self.reference.counted)
        if self._intent:
            found = self._intent.review(combination, pair, trial, found)
        self.baseline.note_served(trial.served)
        return trial, with_effects(found, self.trials.backend.layout)

    def _alone(self, routing: Combination, pair: Pair, only: Selection) -> Symptoms:
        return self.reference.examine(self.trials.run(routing, pair, only)).symptoms(self.reference.counted)

    def _stopped_repeating(
        self, combination: Combination, pair: Pair, trial: Trial, found: Symptoms, earlier: Container[SkewSymptom]
    ) -> set[SkewSymptom]:
        """Return the new failures that earlier runs explain: each version alone now has them, without an error."""
        fresh = {symptom for symptom in found if symptom not in earlier and not symptom.is_logged}
        has_error = any(served.result.is_server_error and self.baseline.is_unusual(served) for served in trial.served)
        if has_error or any(symptom.is_logged for symptom in found):
            return set()
        limited = {symptom for symptom in fresh if found[symptom].status == HTTPStatus.TOO_MANY_REQUESTS}
        # Both workers keep running, and an outdated test fails on the new version anyway.
        has_both_workers = combination is Combination.BOTH_WORKERS
        unclear = (symptom for symptom in fresh if has_both_workers or symptom.name in self._outdated)
        fresh -= limited | {symptom for symptom in unclear if not found[symptom].route}
        tested = combination.choose(*pair)
        alone = [routing for routing in (Combination.NEW, Combination.OLD) if routing.choose(*pair) != tested]
        for routing in alone:
            if fresh:
                fresh &= self._alone(routing, pair, self._concerned(among(found, fresh))).keys()
        return limited | (fresh if alone else set())
