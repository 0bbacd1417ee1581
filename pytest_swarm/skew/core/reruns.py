"""The method `rerun`: the team's tests judge each combination of versions."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from http import HTTPStatus

from pytest_swarm.audits.combinations import Combination, Outcome
from pytest_swarm.audits.skew import TestResult
from pytest_swarm.skew.core.evidence import Evidence, Kind, Symptom, Symptoms
from pytest_swarm.skew.core.plan import needs_copy
from pytest_swarm.skew.core.stable_reads import Read
from pytest_swarm.skew.core.stages import Pair
from pytest_swarm.skew.core.tally import ALONE_TIMES, TOGETHER_TIMES, Tally
from pytest_swarm.skew.core.traffic import Usual
from pytest_swarm.skew.core.trials import Trial, Trials
from pytest_swarm.skew.replay.versions import Version
from swarm_loadgen.masking import Mask, printable

CONTROL_RUNS = 5
"""The minimum: the recorded one, a second one, two across a second task, and one under load."""
_BETWEEN_TASKS = "fails between two tasks of the old version, too, so it was not split between versions"
_ON_SECOND_TASK = "fails on a second task of the old version, so it ran only on the stack's own tasks"
_STOPPED = "stopped passing on both versions, as when it reaches a quota or the end of a page"


@dataclasses.dataclass
class _Unjudged:
    """The symptoms that do not count in some combinations, although the old version alone passed."""

    between_tasks: set[Symptom] = dataclasses.field(default_factory=set)
    on_second_task: set[Symptom] = dataclasses.field(default_factory=set)
    stopped: set[Symptom] = dataclasses.field(default_factory=set)

    unexplained: set[Symptom] = dataclasses.field(default_factory=set)

    def of(self, combination: Combination) -> set[Symptom]:
        split = self.between_tasks if combination.is_split else set()
        return self.stopped | split | (self.on_second_task if needs_copy(combination) else set())

    def reason(self, symptom: Symptom) -> str:
        reasons = (
            (self.stopped, _STOPPED),
            (self.on_second_task, _ON_SECOND_TASK),
            (self.between_tasks, _BETWEEN_TASKS),
        )
        return next((reason for symptoms, reason in reasons if symptom in symptoms), "")


class Reruns:
    """Runs the tests a second time on the `old` version, which shows those that repeat."""

    def __init__(self, trials: Trials, recorded: Trial, old: Version, tally: Tally, mask: Mask) -> None:
        self.trials = trials
        self.control = [recorded, trials.run(Combination.OLD, Pair(old, old))]
        self.usual = Usual([each.served for each in self.control], mask)
        self._tally = tally
        self._mask = mask
        self._unjudged = _Unjudged()
        self._history: dict[str, list[Outcome]] = {}
        self._cells: dict[Symptom, dict[Combination, Outcome]] = {}
        for each in self.control:
            self._add_control(each)
        if self.not_repeating:  # a flaky test may pass again, and then needs no replay
            self.repeat_control(old)

    @property
    def counted(self) -> list[str]:
        """The tests that have passed in every run of the control."""
        return [name for name in self._history if Symptom(Kind.TEST, name) not in self._tally.excused]

    @property
    def not_repeating(self) -> list[str]:
        """The tests that have passed only in their first run."""
        first = self.control[0].outcomes
        passed = [name for name in first if first[name] is Outcome.PASSED]
        return [name for name in passed if self._history[name].count(Outcome.PASSED) == 1]

    @property
    def is_limited_on_copies(self) -> bool:
        return bool(self._unjudged.on_second_task)

    def reads(self) -> list[Read]:
        """Return the exchanges of the control."""
        served = (each for trial in self.control for each in trial.served)
        return [Read.of(self.usual.name_of(each), each.request, each.response) for each in served]

    def compare_tasks(self, pair: Pair) -> Symptoms:
        """Run the tests across two tasks of the old version, and return what fails on the second one alone."""
        tally, between = Tally(self._tally.excused), self._unjudged.between_tasks
        for combination in (Combination.NEW_WRITES, Combination.ALTERNATING_OLD):
            between.update(self._recurring(tally, combination, pair, between, TOGETHER_TIMES, is_control=True)[1])
        alone = self._recurring(tally, Combination.NEW, pair, set(), is_control=True)[1] if between else {}
        if alone:  # what now fails on the first task, too, has only stopped repeating
            stopped = alone.keys() & self._observe(Combination.OLD, pair, with_logs=False)[1].keys()
            alone = {each: alone[each] for each in alone if each not in stopped}
            self._tally.excused |= stopped
        self._unjudged.on_second_task = set(alone)
        self._tally.excused |= tally.ignored.keys()
        return alone

    def repeat_control(self, old: Version) -> None:
        """Add a run to the control, for example under the load, which shares the tests' data and may disturb them."""
        self.control.append(self.trials.run(Combination.OLD, Pair(old, old)))
        self.usual.add_control(self.control[-1].served)
        self._add_control(self.control[-1])

    def run(self, combination: Combination, pair: Pair, limit: int = ALONE_TIMES) -> None:
        """Judge one combination, in at most `limit` runs and those of the references."""
        unjudged = self._unjudged.of(combination)
        trial, found = self._recurring(self._tally, combination, pair, unjudged, limit)
        stopped = self._stopped_repeating(combination, pair, trial, found)
        self._unjudged.stopped |= stopped
        # Only a rejection shows a quota. Otherwise, mixed versions may have damaged data that both then read.
        self._unjudged.unexplained |= {each for each in stopped if found[each].status is None}
        self._tally.add(combination, {each: found[each] for each in found if each not in stopped})
        seen = {Symptom(Kind.ROUTE, self.usual.name_of(each)) for each in trial.served}
        seen |= {Symptom(Kind.TEST, name) for name, outcome in trial.outcomes.items() if outcome is not Outcome.SKIPPED}
        for each in seen - unjudged - stopped - self._tally.excused:
            self._cells.setdefault(each, {})[combination] = Outcome.PASSED

    def cells(self, symptom: Symptom, ran: list[Combination]) -> dict[Combination, Outcome]:
        failed = dict.fromkeys(self._tally.failures.get(symptom, ()), Outcome.FAILED)
        return {each: self._cells.get(symptom, {}).get(each, Outcome.SKIPPED) for each in ran} | failed

    def why_not_judged(self, symptom: Symptom) -> str:
        if symptom.kind is Kind.ROUTE:
            has_errors = any(each.is_server_error for each in self.usual.results.get(symptom.name, ()))
            is_excused = has_errors or symptom in self._tally.excused
            return "fails on the old version, too" if is_excused else self._unjudged.reason(symptom)
        if symptom not in self._tally.excused:
            return self._unjudged.reason(symptom)
        if Outcome.PASSED in (history := self._history[symptom.name]):
            return "does not pass repeatedly on the old version"
        return "fails on the old version" if Outcome.FAILED in history else "is skipped on the old version"

    def tests(self, ran: list[Combination]) -> Iterator[TestResult]:
        tally = self._tally
        known = {name: None for trial in self.control for name in trial.outcomes}
        for name in known | {each.name: None for each in tally.failures if each.kind is Kind.TEST}:
            symptom, history = Symptom(Kind.TEST, name), self._history[name]
            cells = self.cells(symptom, ran)
            has_recovered = Outcome.FAILED in history and Outcome.PASSED in history[history.index(Outcome.FAILED) :]
            on_new = (cells.get(Combination.NEW), cells.get(Combination.UPDATED))
            yield TestResult(
                name=self.shown(name),
                cells=cells,
                not_judged=self.why_not_judged(symptom),
                is_flaky=has_recovered and symptom in {*tally.excused, *tally.ignored} - tally.failures.keys(),
                is_unproven=symptom
                in (self._unjudged.unexplained if Outcome.PASSED in on_new else self._unjudged.stopped),
            )

    def shown(self, name: str) -> str:
        """A parameter in the name of a test may be a secret."""
        return " ".join(printable(self._mask(name)).split())

    def _add_control(self, trial: Trial) -> None:
        self._remember(trial)
        for name in self._history:
            if any(each.outcomes.get(name) is not Outcome.PASSED for each in self.control):
                self._tally.excused.add(Symptom(Kind.TEST, name))

    def _remember(self, trial: Trial) -> None:
        for name, outcome in trial.outcomes.items():
            self._history.setdefault(name, []).append(outcome)

    def _observe(self, combination: Combination, pair: Pair, *, with_logs: bool) -> tuple[Trial, Symptoms]:
        trial = self.trials.run(combination, pair, with_logs=with_logs)
        expected = [name for name in self.counted if name in self.control[0].outcomes]
        self._remember(trial)
        return trial, self.trials.symptoms(trial, self.usual, expected)

    def _recurring(
        self,
        tally: Tally,
        combination: Combination,
        pair: Pair,
        unjudged: set[Symptom],
        limit: int = ALONE_TIMES,
        *,
        is_control: bool = False,
    ) -> tuple[Trial, dict[Symptom, Evidence]]:
        def observe() -> tuple[Trial, Symptoms]:
            trial, found = self._observe(combination, pair, with_logs=not (is_control and combination.is_split))
            return trial, {each: found[each] for each in found if not (is_control and each.kind is Kind.LOG)}

        trial, first = observe()
        return trial, tally.recurring(combination, first, lambda: observe()[1], unjudged, limit)

    def _stopped_repeating(self, combination: Combination, pair: Pair, trial: Trial, found: Symptoms) -> set[Symptom]:
        """Return the new failures that earlier runs explain: each version alone now has them, without an error."""
        fresh = {each for each in found if each not in self._tally.failures}
        has_error = any(each.result.is_server_error and self.usual.is_unusual(each) for each in trial.served)
        if has_error or any(each.kind is Kind.LOG for each in found):
            return set()
        limited = {each for each in fresh if found[each].status == HTTPStatus.TOO_MANY_REQUESTS}
        fresh -= limited
        if combination is Combination.BOTH_WORKERS:  # both keep running, so only a rejection can show a quota
            fresh = {each for each in fresh if found[each].status is not None}
        alone = [each for each in (Combination.NEW, Combination.OLD) if each.choose(*pair) != combination.choose(*pair)]
        for each in alone:
            if fresh:
                fresh &= self._observe(each, pair, with_logs=False)[1].keys()
        return limited | (fresh if alone else set())
