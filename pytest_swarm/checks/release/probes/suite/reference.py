"""Finds out what the tests do on the old version without a release. A failure there is not version skew."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Iterable

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.checks.release.judging.symptoms import SkewSymptom, Symptoms, tests_of, without
from pytest_swarm.checks.release.observers.logged_errors import logged_errors
from pytest_swarm.checks.release.plan import needs_copy
from pytest_swarm.checks.release.probes.replay.recording import MAX_EXCHANGES
from pytest_swarm.checks.release.probes.suite.examination import Examination
from pytest_swarm.checks.release.probes.suite.traffic import RouteBaseline
from pytest_swarm.checks.release.probes.suite.trials import Selection, SuiteTrials, Trial
from pytest_swarm.checks.release.probes.symptom_rows import SymptomRows
from pytest_swarm.checks.release.stages.stages import Pair, Stages
from pytest_swarm.stack.client.versions import CopyFailed, Version
from swarm_loadgen.masking import Mask

_CONTROL_RUNS = 3
"""What fails this often in a row between two old tasks is not split between versions. The rest is flaky."""
FreshStack = Callable[[], Stages]
"""Starts another stack with the old version and its own data. Raises CopyFailed."""


class Reference:
    """The recorded run, and further runs that confirm a failure: on a `fresh` stack, or else before the release."""

    def __init__(
        self, trials: SuiteTrials, recorded: Trial, rows: SymptomRows, mask: Mask, fresh: FreshStack | None
    ) -> None:
        self.trials = trials
        self.recorded = recorded
        self.baseline = RouteBaseline(recorded.served, mask)
        self.on_own_stack = [recorded]
        self.history: dict[str, list[Outcome]] = {}
        self.between_tasks: set[SkewSymptom] = set()
        self.on_second_task: set[SkewSymptom] = set()
        self.fresh = fresh
        self.unavailable = ""
        """Why the fresh stack did not start."""
        self.rows = rows
        self._stages: Stages | None = None
        self._repeats: dict[str, bool] = {}
        self._excuse(recorded)

    @property
    def counted(self) -> list[str]:
        """The tests that have passed in every run without the release."""
        names = (test for test in self.recorded.cases if self.trials.subset is None or test in self.trials.subset)
        return [name for name in names if SkewSymptom.test(name) not in self.rows.excused]

    @property
    def is_complete(self) -> bool:
        """Whether the recording has the requests of all tests."""
        return len(self.recorded.served) < MAX_EXCHANGES

    @property
    def not_repeating(self) -> set[str]:
        """The tests that have passed only in their first run on a stack."""
        return {test for test in self.recorded.having(Outcome.PASSED) if not self._repeats.get(test, True)}

    def note_not_repeating(self, tests: Collection[str]) -> None:
        self._repeats |= dict.fromkeys(tests, False)
        self.rows.add_control(failed=map(SkewSymptom.test, tests))

    def examine(self, trial: Trial) -> Examination:
        return Examination(trial, self.recorded, self.baseline, self.trials.mask)

    def seen_in(self, trial: Trial) -> set[SkewSymptom]:
        """Return the tests that ran, and their routes."""
        tests = {SkewSymptom.test(test) for test in trial.cases.keys() - trial.having(Outcome.SKIPPED)}
        return tests | {SkewSymptom.route(self.baseline.name_of(served)) for served in trial.served}

    def remember(self, trial: Trial) -> None:
        for name, case in trial.cases.items():
            self.history.setdefault(name, []).append(case.outcome)

    def repeat(self, old: Version) -> None:
        """Add a run before the release, for example under a load that shares the tests' data and may disturb them."""
        self.on_own_stack.append(self.trials.run(Combination.OLD, Pair(old, old)))
        self._add(self.on_own_stack[-1], {})

    def compare_tasks(self, pair: Pair) -> None:
        self._compare_tasks(self.trials, pair, (Combination.NEW_WRITES, Combination.ALTERNATING_OLD), None)

    def explained(self, combination: Combination, found: Symptoms, times: int) -> set[SkewSymptom]:
        """Return the symptoms that also occur on the fresh stack, where a second old task takes the new one's place."""
        if self.fresh is None or self.unavailable:
            return set()
        is_new = self._stages is None
        only = tests_of(found)
        seen = set[SkewSymptom]()
        try:
            stages = self._stages = self._stages or self.fresh()
            trials = dataclasses.replace(self.trials, backend=stages.backend, before_deletion={})
            alone = Pair(stages.live(), stages.live())
            if is_new:  # the data that any test leaves may be the cause
                seen |= self._add(trials.run(Combination.OLD, alone), found, is_first=True)
            for _ in range(times):
                if found.keys() - seen:
                    seen |= self._add(self._in_context(trials, alone, only), found)
            if needs_copy(combination) and found.keys() - seen:
                routing = combination if combination.is_split else Combination.NEW
                self._compare_tasks(trials, Pair(alone.old, stages.twin()), [routing], only)
            self.rows.add_control(failed=logged_errors(stages.backend.logs(0.0)))
        except CopyFailed as error:
            self.unavailable = str(error)
        return found.keys() & (seen | self.rows.excused | self.unjudged(combination))

    def unjudged(self, combination: Combination) -> set[SkewSymptom]:
        split = self.between_tasks if combination.is_split else set()
        return split | (self.on_second_task if needs_copy(combination) else set())

    def _in_context(self, trials: SuiteTrials, pair: Pair, only: Selection) -> Trial:
        trial = trials.run_in_context(
            Combination.OLD, pair, only, lambda run: self._symptoms(run).keys() - self.rows.excused
        )
        self.trials.is_ordered |= trials.is_ordered
        return trial

    def _symptoms(self, trial: Trial) -> Symptoms:
        found = self.examine(trial).symptoms(self.counted)
        return {symptom: found[symptom] for symptom in found if not symptom.is_logged}

    def _add(self, trial: Trial, suspects: Symptoms, *, is_first: bool = False) -> set[SkewSymptom]:
        """Add a run to the control, and return the suspects that occur in it too."""
        if trial.only is None:
            self.baseline.learn_variation(trial.requests)
        found = self._symptoms(trial)
        passed = trial.having(Outcome.PASSED)
        self.baseline.add_control(trial.served)
        self._excuse(trial)
        for name in () if is_first else self._selected(trial):
            self._repeats[name] = self._repeats.get(name, False) or name in passed
        recurred = found.keys() & suspects
        return {symptom for symptom in recurred if found[symptom].is_rejection == suspects[symptom].is_rejection}

    def _selected(self, trial: Trial) -> Collection[str]:
        return trial.only or self.trials.subset or self.recorded.cases

    def _excuse(self, trial: Trial) -> None:
        self.remember(trial)
        repeated = trial.having(Outcome.PASSED).intersection(self.recorded.cases)
        failed = {*self._selected(trial), *trial.cases} - repeated
        # Until the second run, the name of a route may still hold a generated value.
        passed = map(SkewSymptom.test, repeated) if trial is self.recorded else self.seen_in(trial)
        self.rows.add_control(passed, map(SkewSymptom.test, failed))

    def _compare_tasks(self, trials: SuiteTrials, pair: Pair, routings: Iterable[Combination], only: Selection) -> None:
        """Find what fails between two tasks of the old version, and what fails on the second one alone."""
        seen = set[SkewSymptom]()

        def observe(routing: Combination) -> Symptoms:
            self.remember(trial := trials.run(routing, pair, only, with_logs=routing is Combination.NEW))
            seen.update(found := without(self._symptoms(trial), self.rows.excused))
            return found

        between = set[SkewSymptom]()
        for routing in routings:
            constant = observe(routing).keys() - between
            for _ in range(_CONTROL_RUNS - 1):
                constant &= observe(routing).keys() if constant else set()
            between |= constant
            if routing.is_split:  # now, because what has failed elsewhere would not be repeated on the second task
                self.rows.excuse(routing, constant, "it also fails between two tasks of the old version")
        self.between_tasks |= between
        if between:
            self._judge_second_task(observe, has_overlap=trials.backend.layout.has_overlap)
        self.rows.add_control(failed=seen - self.between_tasks - self.on_second_task)

    def _judge_second_task(self, observe: Callable[[Combination], Symptoms], *, has_overlap: bool) -> None:
        rows = self.rows
        first = observe(Combination.NEW)
        rows.repeat(Combination.SECOND_TASK, first, lambda _: observe(Combination.NEW), Visitor.SUITE)
        alone, _ = rows.needs_control(Combination.SECOND_TASK, first)
        stopped = alone.keys() & observe(Combination.OLD).keys() if alone else set()
        rows.excuse(Combination.SECOND_TASK, stopped, "it now fails on the first task, too")
        rows.add_control(failed=stopped)
        self.on_second_task |= alone.keys() - stopped
        rows.excuse_on_second_task(alone, has_overlap=has_overlap)
