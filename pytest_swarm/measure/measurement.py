"""The measurement core: a target, a workload, a configuration, checks and a change go in, and a Result comes out.

    result = Measurement(target, workload, config, checks).run(change)

In a test, the body of a `with` block is the change, so the fixtures call `start` and `finish` themselves.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from typing import Generic, Protocol, TypeVar

from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.measure.check import Check
from pytest_swarm.measure.result import ChangeOutcome, MeasureConfig, Observation, Result, evaluate
from pytest_swarm.measure.result_files import save_files
from pytest_swarm.runtime.host.error_format import format_error


class Target(Protocol):
    """What receives the load: a URL, or a service in a swarm."""

    def start(self, workload: LoadSettings, config: MeasureConfig) -> None:
        """Start the load, and return when the change may begin. Raises InvalidRun or LoadFailed."""

    def finish(self, change: ChangeOutcome) -> Observation:
        """Let the load end after the change, and collect the evidence."""

    def abort(self, error: BaseException) -> Observation | None:
        """Stop the load at once. After Ctrl-C or SIGTERM, also during `finish`, return the evidence so far, if any."""

    def close(self) -> None:
        """Wait until the load generator has exited. Locust writes its reports after `finish` has returned."""


T = TypeVar("T", bound=Target)


class Measurement(Generic[T]):
    """One load on one target, during one change. The caller closes the target."""

    def __init__(self, target: T, workload: LoadSettings, config: MeasureConfig, checks: Sequence[Check] = ()) -> None:
        self.target = target
        self.workload = workload
        self.config = config
        self._checks = checks
        self.interrupted: Result | None = None
        """What the run had proved when Ctrl-C or SIGTERM ended it."""

    def run(self, change: Callable[[T], ChangeOutcome]) -> Result:
        """Apply the change under load."""
        self.start()
        try:
            outcome = change(self.target)
        except BaseException as error:
            self.abort(error)
            raise
        try:
            return self.finish(outcome)
        except Exception as error:
            if outcome.failure:
                error.add_note(outcome.failure)
            raise

    def start(self) -> None:
        __tracebackhide__ = True
        self.target.start(self.workload, self.config)

    def finish(self, outcome: ChangeOutcome) -> Result:
        __tracebackhide__ = True
        try:
            return self._judge(self.target.finish(outcome), outcome)
        except KeyboardInterrupt as error:
            self.abort(error, outcome)
            raise

    def abort(self, error: BaseException, outcome: ChangeOutcome | None = None) -> None:
        """Stop the load at once. The caller raises the error again, so no other may replace it."""
        try:
            if observed := self.target.abort(error):
                self.interrupted = self._judge(observed, (outcome or ChangeOutcome()).as_interrupted())
        except Exception as second:
            if not isinstance(error, KeyboardInterrupt):
                raise
            note_missing_result(error, second)

    def _judge(self, observed: Observation, outcome: ChangeOutcome) -> Result:
        __tracebackhide__ = True
        return save_files(result_of(observed, self.config, outcome, self._checks))


def note_missing_result(error: BaseException, reason: Exception) -> None:
    """Say on the error that has ended a load why no result remains. A bug of ours keeps its type."""
    error.add_note(f"The load has no result: {format_error(reason, for_test=True) or repr(reason)}")


def result_of(observed: Observation, config: MeasureConfig, change: ChangeOutcome, checks: Sequence[Check]) -> Result:
    """Let the checks complete an observation, and evaluate it. The result keeps only their explainers."""
    observed = dataclasses.replace(observed, audits=change.audits.merged(observed.audits))
    for check in checks:
        observed = check.before_verdict(observed, config)
    explainers = [explainer for check in checks for explainer in check.explainers]
    return evaluate(observed, dataclasses.replace(config, explainers=(*explainers, *config.explainers)), change)
