"""Sweeps one state of a release at a time, and repeats what fails there."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.replay import MissingAsset
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import TaskFailure
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.runtime import clock
from pytest_swarm.stack.sweeps.background import BackgroundWork
from pytest_swarm.stack.sweeps.control import Judged, Symptom, recurring
from pytest_swarm.stack.sweeps.files import LocustFiles
from pytest_swarm.stack.sweeps.stack_logs import Errors, Span, StackLogs
from pytest_swarm.stack.sweeps.tally import Tally
from swarm_loadgen.record import ClientRecord

MAX_SECONDS = 600.0
"""No further sweep of a release begins after they have taken this long."""
_REPETITIONS = 3
_PAUSE_SECONDS = 0.3
"""Between repetitions, so that one hiccup does not fail them all."""
_ROUTE_SECONDS = 1.0


class Setting(NamedTuple):
    """How a mix differs from a state of the stack itself."""

    target: str = ""
    """The address of the copy that receives the requests."""
    has_overlap: bool = True
    before_repeating: Callable[[], None] = lambda: None


_LIVE = Setting()


class Trials:
    """The methods raise SweepFailed. `workers` are the services that take jobs."""

    def __init__(
        self, files: LocustFiles, logs: StackLogs, background: BackgroundWork, workers: Collection[str]
    ) -> None:
        self.tally = Tally()
        self.seconds = 0.0
        self.missing_assets: dict[int, MissingAsset] = {}
        self.refused_urls: dict[Symptom, tuple[State, Sequence[TaskFailure]]] = {}
        """URLs from before the release that now get a client error. A task may have deleted what they name."""
        self.revisit_spans: list[Span] = []
        """A server may log an exception for a missing page or asset."""
        self._files = files
        self._logs = logs
        self._background = background
        self._workers = workers
        self._after_users: set[Symptom] = set()
        self._began = 0.0

    @contextlib.contextmanager
    def timed(self) -> Iterator[None]:
        self._began = time.monotonic()
        try:
            yield
        finally:
            self.seconds += time.monotonic() - self._began

    def control(self, of_load: Sequence[ClientRecord], between: Callable[[], None], *, status_only: bool) -> None:
        """Learn what is normal from two sweeps of the old version."""
        with self._background.watching():
            first = self._files.warm_up()
            between()
            self.tally.passed[State.OLD] = self._files.learn(first, of_load, status_only=status_only)
            self._background.settle(State.OLD)
        self._logs.known.update(self._logs.new_errors(0.0))

    def control_again(self, state: State) -> None:
        """The `on_stop` of the load's users may have ended shared sessions, or deleted shared data."""
        since = clock.now()
        symptoms = self._files.sweep(state).symptoms
        self._after_users = {symptom for symptom in symptoms if not self.tally.knows(symptom)}
        if self._after_users:
            errors = self._logs.new_errors(since)
            self._logs.known.update(key for key, error in errors.items() if error.service not in self._workers)

    def sweep(self, state: State, since: float, setting: Setting = _LIVE) -> None:
        """`since` is when the state began."""
        with self._background.watching():
            first = self._sweep(state, setting.target)
            self._background.settle(state)
            errors = self._logs.new_errors(since)
            symptoms, repeated = self._repeat(state, setting, first, errors)
        if not first.passed and symptoms and all(symptom.is_unserved for symptom in symptoms):
            # The load's losses have the cause.
            raise SweepFailed(f"no request reached the application: {first.symptoms[min(symptoms)][0]}")
        self.tally.passed[state] = first.passed
        found = {symptom: failures for symptom, failures in first.symptoms.items() if symptom in symptoms}
        self.tally.add_failures(state, found, has_overlap=setting.has_overlap)
        # A statement that the application has handled fails nothing.
        repeated = {key: error for key, error in repeated.items() if found or not error.may_be_handled}
        of_jobs = {key: error for key, error in repeated.items() if error.service in self._workers}
        self.tally.add_errors(state, of_jobs)
        others = {key: error for key, error in repeated.items() if key not in of_jobs}
        self.tally.add_errors(state, others, has_overlap=setting.has_overlap)

    def revisit(self, state: State, target: str = "") -> None:
        """Request the control's URLs and assets again."""
        since = clock.now()
        try:
            self._revisit(state, target, since)
        finally:
            self.revisit_spans.append(Span(since, clock.now() + _PAUSE_SECONDS))

    def _sweep(self, state: State, target: str) -> Judged:
        if self.seconds + time.monotonic() - self._began > MAX_SECONDS:
            raise SweepFailed(f"the sweeps had taken {MAX_SECONDS:g} s")
        judged = self._files.sweep(state, target)
        # A user's role does not matter: the load's end may have broken the task for any of them.
        broken = {(symptom.task, symptom.what) for symptom in self._after_users}
        symptoms = {key: found for key, found in judged.symptoms.items() if (key.task, key.what) not in broken}
        return Judged(symptoms, judged.passed)

    def _repeat(self, state: State, setting: Setting, first: Judged, errors: Errors) -> tuple[set[Symptom], Errors]:
        """Return what recurs every time. Whole users run again, because a task may depend on earlier ones."""
        rounds = [set(first.symptoms)]
        certain = {key: error for key, error in errors.items() if error.is_certain or self.tally.knows(key)}
        doubtful = {key: error for key, error in errors.items() if key not in certain}
        for _ in range(_REPETITIONS):
            suspects = [symptom for symptom in recurring(rounds) if not self.tally.knows(symptom)]
            if not (suspects or doubtful):
                break
            if suspects:
                setting.before_repeating()
            time.sleep(_ROUTE_SECONDS if any(symptom.is_unserved for symptom in suspects) else _PAUSE_SECONDS)
            since = clock.now()
            rounds.append(set(self._sweep(state, setting.target).symptoms))
            if doubtful:
                self._background.settle(state)
                again = self._logs.new_errors(since)
                doubtful = {key: error for key, error in doubtful.items() if key in again}
        return recurring(rounds), {**certain, **doubtful}

    def _revisit(self, state: State, target: str, since: float) -> None:
        first = self._files.revisit(state, target)
        if state in (State.OLD_WEB, State.ROLLED_BACK):
            self._confirm_refusals(first.served)
        if state is State.OLD_WEB:
            return
        rounds = [set(first.symptoms)]
        missing = first.missing_assets if state is State.NEW else {}
        for _ in range(_REPETITIONS):
            if not (missing or recurring(rounds)):
                break
            time.sleep(_PAUSE_SECONDS)
            again = self._files.revisit(state, target)
            rounds.append(set(again.symptoms))
            missing = {number: asset for number, asset in missing.items() if number in again.missing_assets}
        self.missing_assets |= missing
        crashes = {}
        for symptom in sorted(recurring(rounds)):
            failures = first.symptoms[symptom]
            if failures[0].status >= 500:
                crashes[symptom] = failures
            else:
                self.refused_urls.setdefault(symptom, (state, failures))
        is_unexplained = bool(crashes) and not self.tally.has_failures(state)
        self.tally.add_failures(state, crashes)
        if is_unexplained:
            self.tally.add_errors(state, self._logs.new_errors(since))

    def _confirm_refusals(self, served: Collection[int]) -> None:
        """If the old version still serves a URL, the data is there, and the new version is at fault."""
        for symptom, (state, failures) in list(self.refused_urls.items()):
            if state is State.NEW and symptom.url in served:
                del self.refused_urls[symptom]
                self.tally.add_failures(state, {symptom: failures})
