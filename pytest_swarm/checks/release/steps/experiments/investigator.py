"""Runs the experiments that `experiment_decisions.py` asks for, after everything that the verdict counts."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Collection, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import Experiment, Investigation, Part, Recurrence
from pytest_swarm.analysis.audits.release.observations import UNSERVED, Row, Subject, Visitor
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.judging import experiment_decisions as decisions
from pytest_swarm.checks.release.judging.experiment_decisions import Effect, Question, outcome_of, with_run
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.stages.swarm.site import SwarmSite
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.sweep.messages import start_of

MAX_SECONDS = 120.0
"""The time after which no experiment, and no run of a task, begins. The controls then get as much."""
_FILLING_SECONDS = 60.0
_MAX_ATTEMPTS = 20
_IDLE_ATTEMPTS = 3
"""A task that has neither failed as before nor worked in these runs is given up."""


class Investigator:
    """`failing` is what fails on the stack. `enter` gets fresh parts, whether the version is old, and a deadline.

    `runs` is how often the tasks must run to do what they did on the stack.
    """

    def __init__(
        self,
        files: LocustFiles,
        enter: Callable[[tuple[Part, ...], bool, float], contextlib.AbstractContextManager[SwarmSite]],
        failing: Collection[Subject],
        *,
        is_rolled_back: bool,
        runs: int = 1,
        exceptions_since: Callable[[float], tuple[str, ...]] = lambda _: (),
    ) -> None:
        self._runs = runs
        self._exceptions_since = exceptions_since
        self._files = files
        self._enter = enter
        self._failing = {subject.name for subject in failing}
        self._failing_tasks = {subject.task for subject in failing}
        self._is_rolled_back = is_rolled_back
        self._deadline = 0.0
        self._cleanup = contextlib.ExitStack()
        self._running: dict[tuple[tuple[Part, ...], bool], SwarmSite] = {}
        """Each private stack stays, because a control is repeated after its cure."""

    def investigate(self, questions: Sequence[Question], parts: tuple[Part, ...]) -> Investigation:
        with self._cleanup:
            found = self._follow(decisions.next_set_up, questions, Investigation(parts))
            return self._follow(decisions.next_control, questions, found)

    def _follow(
        self, choose: Callable[..., decisions.SetUp | None], questions: Sequence[Question], found: Investigation
    ) -> Investigation:
        self._deadline = time.monotonic() + MAX_SECONDS
        while set_up := choose(questions, found):
            if time.monotonic() > self._deadline:
                return replace(found, interruption=f"the experiments had taken {MAX_SECONDS:g} s")
            began = time.monotonic()
            runs = self._runs if set_up.is_filled else 0
            planned = Experiment(found.parts[: set_up.level], set_up.users, is_old=set_up.is_old, filling_runs=runs)
            try:
                experiment = self._run(planned, questions)
            except sweep_errors() as error:
                experiment = replace(planned, obstacle=one_line(error))
            experiment = replace(experiment, seconds=round(time.monotonic() - began, 3))
            found = replace(found, experiments=(*found.experiments, experiment))
        return found

    def _run(self, planned: Experiment, questions: Sequence[Question]) -> Experiment:
        has_moved = planned.users is not Visitor.NEW
        if self._is_rolled_back and (has_moved or not planned.fresh):
            raise CopyFailed("the stack was rolled back")
        key = planned.fresh, planned.is_old
        if planned.fresh and key not in self._running:
            self._running[key] = self._cleanup.enter_context(self._enter(*key, self._deadline))
        site = self._running.get(key, SwarmSite())
        target = site.address
        recurrences = self._fill(
            planned, target, [each for each in questions if each.has_control or not planned.is_old]
        )
        side_effects: dict[str, None] = {}
        for count in range(_MAX_ATTEMPTS):
            undecided = [question for question, recurrence in recurrences.items() if _is_open(recurrence, count)]
            if not undecided or time.monotonic() > self._deadline:
                break
            tasks = {task for question in undecided for task in question.tasks}
            # The runs of one user are not independent: the failure may depend on its account.
            cohort = self._files.new_cohort()
            if has_moved:
                self._files.run_as(cohort, "", tasks)
            # All tasks run first, because another one may write what this one fails on.
            rows = self._files.run_as(cohort, target, tasks if count or has_moved else (), alone=has_moved)
            recurrences |= {question: with_run(recurrences[question], rows) for question in undecided}
            side_effects |= dict.fromkeys(row.subject.name for row in rows if self._is_side_effect(row))
            for question in undecided:
                if recurrences[question].failures == 1 and with_run(Recurrence(question.key), rows).failures:
                    # Alone, so that the log has no other task's exception.
                    since = clock.now()
                    again = self._files.run_as(cohort, target, question.tasks, alone=True)
                    if with_run(Recurrence(question.key), again).failures:
                        recurrences[question] = replace(recurrences[question], errors=self._exceptions_since(since))
        site.check()
        return replace(planned, tallies=tuple(recurrences.values()), side_effects=tuple(side_effects))

    def _fill(self, planned: Experiment, target: str, questions: Sequence[Question]) -> dict[Question, Recurrence]:
        """Run all tasks until each failure has recurred, and return the tallies to begin with."""
        deadline = min(self._deadline, time.monotonic() + _FILLING_SECONDS)
        tallies = {each: Recurrence(each.key) for each in questions}
        cohort = self._files.new_cohort()
        # A quota may count logins. Otherwise one user saves accounts.
        needs_logins = any(task == start_of(task) for each in questions for task in each.tasks)
        for _ in range(planned.filling_runs):
            if time.monotonic() > deadline or all(tallies[each].failures and not each.usual for each in questions):
                break
            rows = self._files.run_as(self._files.new_cohort() if needs_logins else cohort, target)
            tallies = {each: with_run(tally, rows) for each, tally in tallies.items()}
        return {
            each: Recurrence(each.key, usual=each.usual, earlier_successes=tally.successes)
            for each, tally in tallies.items()
        }

    def _is_side_effect(self, row: Row) -> bool:
        """A copy that has just started may miss a request."""
        subject = row.subject
        is_known = bool({subject.name, subject.task} & self._failing) or start_of(subject.task) in self._failing_tasks
        return bool(row.failures) and row.symptom != UNSERVED and not is_known and self._files.new_control.lacks(row)


def _is_open(recurrence: Recurrence, runs: int) -> bool:
    is_idle = runs >= _IDLE_ATTEMPTS and not (recurrence.failures or recurrence.successes)
    return outcome_of(recurrence) is Effect.UNCLEAR and not is_idle
