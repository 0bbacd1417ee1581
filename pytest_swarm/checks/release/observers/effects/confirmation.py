"""Repeats the states in which effects were missing or repeated, and runs their controls, until the judge can decide."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Sequence

from pytest_swarm.analysis.audits.release.jobs import DOUBLED, DROPPED, MISSING
from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Judgment, Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import is_decisive, judge
from pytest_swarm.checks.release.observers.effects.job_effects import JobEffects
from pytest_swarm.checks.release.observers.effects.rates import REPEATABLE, Rates
from pytest_swarm.runtime import clock

SetUp = Callable[[State], contextlib.AbstractContextManager[Callable[[], None]]]
"""Builds a state, and yields a function that causes the jobs of one round in it."""
_CLEAN_ROUNDS = 2
_FAILED_ROUNDS = 6
_MAX_ROUNDS = 10
_ASSURED_ROUNDS = 8
_SERIES_SECONDS = 45.0


class Confirmation:
    """`others` are the rows of the release's table. `run` raises what a sweep raises."""

    def __init__(self, effects: JobEffects, rates: Callable[[], list[Rates]], others: Sequence[Row] = ()) -> None:
        self._effects = effects
        self.rates = rates
        self._others = others
        failed = [cell for cell in judge(others) if cell.judgment is Judgment.FAILED]
        self._erring = {cell.state for cell in failed if cell.subject.is_worker}

    def rows(self) -> list[Row]:
        rows = []
        for each in self.rates():
            rows += [*each.losses(self._erring), *each.changes(writes_elsewhere=self._effects.is_redirected)]
        return rows

    def cells(self) -> list[Cell]:
        return [cell for cell in judge([*self._others, *self.rows()]) if cell.subject.aspect is Aspect.EFFECT]

    def run(self, set_up: SetUp, states: Collection[State], *, may_be_doubled: bool = False) -> None:
        """`states` are those that the release has had."""
        # The errors of a worker confirm the losses in their state.
        if self._failed_states() or not (self._lacks_effects() or may_be_doubled):
            return
        self._repeat(set_up, State.NEW, lambda _: self._has_changed() or self._is_cleared())
        if any(map(is_decisive, self._doubts(DROPPED))):
            self._effects.is_redirected = self._effects.writes_elsewhere()
        if self._doubts(DROPPED):
            self._repeat(set_up, State.OLD_WORKERS, lambda _: not self._doubts(DROPPED))
        if self._doubts(DOUBLED):
            self._repeat(set_up, State.OLD_COPIES, lambda _: not self._doubts(DOUBLED))
        self._confirm_losses(set_up, [state for state in REPEATABLE if state in states])
        self._effects.await_sleepers()  # a round may have ended before its jobs

    def _lacks_effects(self) -> bool:
        return any(share.part for each in self.rates() for share in each.seen.values())

    def _is_cleared(self) -> bool:
        """Whether the missing effects were only late, and the rounds have neither lacked nor repeated one."""
        is_clean = not self._lacks_effects() and all(cell.judgment is Judgment.PASSED for cell in self.cells())
        return is_clean and len(self._effects.rounds) >= _CLEAN_ROUNDS

    def _has_changed(self) -> bool:
        """Whether the new version has differed in so many rounds that only a control can clear it."""
        changes = [cell for cell in self.cells() if cell.symptom in (DROPPED, DOUBLED)]
        return any(
            is_decisive(cell) and min(cell.failures, len(self._effects.rounds)) >= _FAILED_ROUNDS for cell in changes
        )

    def _confirm_losses(self, set_up: SetUp, states: Sequence[State]) -> None:
        def is_suspect(state: State) -> bool:
            return any(each.is_suspect(state) for each in self.rates())

        for state in sorted(states, key=is_suspect, reverse=True):
            # A backlog moves a loss to an earlier state.
            if is_suspect(state) or (any(map(is_suspect, State)) and self._failed_states().isdisjoint(states)):
                self._repeat(set_up, state, self._is_decided)
        if self._failed_states():
            self._effects.await_redelivery()
        if self._failed_states() - {State.WORKER_STOP}:  # the new version may skip fewer rows than the old one
            self._repeat(set_up, State.OLD_COPIES, lambda _: not self._failed_states())

    def _repeat(self, set_up: SetUp, state: State, is_decided: Callable[[State], bool]) -> None:
        with set_up(state) as cause_jobs:
            deadline = clock.now() + _SERIES_SECONDS
            for count in range(1, _MAX_ROUNDS + 1):
                self._effects.run_round(state, cause_jobs)
                if is_decided(state) or (count >= _ASSURED_ROUNDS and clock.now() > deadline):
                    return

    def _doubts(self, symptom: str) -> list[Cell]:
        return [cell for cell in self.cells() if cell.symptom == symptom and cell.judgment is not Judgment.PASSED]

    def _failed_states(self) -> set[State]:
        return {cell.state for cell in self._doubts(MISSING) if cell.judgment is Judgment.FAILED}

    def _is_decided(self, state: State) -> bool:
        return not any(cell.state is state and cell.is_open for cell in self._doubts(MISSING))
