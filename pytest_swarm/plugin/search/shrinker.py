"""Shrinks a failed history by running its test again with simpler plans."""

from __future__ import annotations

import time

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.metrics import UNRECOVERED_KEY
from pytest_swarm.measure.failure_causes import FailureCause
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.plans.plan import UpdatePlan
from pytest_swarm.plans.shrinking import shrink
from pytest_swarm.plugin import markers
from pytest_swarm.plugin.attempts import unrecorded
from pytest_swarm.plugin.failed_tests import mask_of
from pytest_swarm.plugin.search.histories import history_of
from pytest_swarm.plugin.search.phases import OUTCOME_KEY, copy_of
from pytest_swarm.plugin.search.printed_test import printed_test
from pytest_swarm.plugin.search.summary import ShrunkTest
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.messages import counted

_REPETITIONS = 3
_SHRINK_TIME = "--swarm-shrink-time"
_SEARCH_TIME = "--swarm-search-time"


class Shrinker:
    """Keeps `result` up to date with the smallest plan that has failed in the same way."""

    def __init__(self, item: pytest.Function, cause: FailureCause, seconds: float) -> None:
        self._item = item
        self._cause = cause
        self._session = session_of(item.config)
        self._seconds = seconds  # of the last attempt
        self._deadline = 0.0
        self._limit = ""  # the option that sets the deadline
        self._plan = history_of(item).plan
        self._outcomes: dict[str, bool] = {}  # whether each script has failed
        self._mask = mask_of(tuple(getattr(item.funcargs.get("swarm"), "confidential", ())))
        self.result = ShrunkTest(first_steps=len(self._plan.steps), steps=len(self._plan.steps))
        self.failed_teardown: pytest.TestReport | None = None
        """The first failed teardown of an attempt. The last attempt also ends the fixtures of wider scopes."""
        self._print(item)
        self.will_run = bool(self._session.options.shrink_time)
        if self.will_run and self._session.search_seconds_left < seconds:
            self.will_run = False
            self.result.ended_by = _SEARCH_TIME

    def run(self, nextitem: pytest.Item | None) -> None:
        """Shrink, and then repeat the result. The last repetition ends the fixtures that `nextitem` does not need."""
        began = time.monotonic()
        limits = {_SHRINK_TIME: self._session.options.shrink_time, _SEARCH_TIME: self._session.search_seconds_left}
        self._limit = min(limits, key=limits.__getitem__)
        self._deadline = began + limits[self._limit]
        # Each attempt gets a timer of its own from pytest-timeout.
        if cancel_timer := getattr(self._item.config.hook, "pytest_timeout_cancel_timer", None):
            cancel_timer(item=self._item)
        self._session.progress.note(f"{self._item.name} failed ({self._cause.label}): shrinking it")
        try:
            with unrecorded(self._session):
                shrink(self._plan, self._try_simpler)
                count = max(1, min(_REPETITIONS, self._attempts_left()))
                for number in range(1, count + 1):
                    following = nextitem if number == count else copy_of(self._item)
                    failed = self._attempt(self._plan, f"repetition {number} of {count}", following)
                    self.result.repetitions += 1
                    self.result.failures += failed is not None
        finally:
            self.result.seconds = time.monotonic() - began

    def _attempts_left(self) -> int:
        return int((self._deadline - time.monotonic()) / self._seconds)

    def _try_simpler(self, plan: UpdatePlan) -> bool:
        """Plans that differ only in what this service ignores need one attempt together."""
        disturbances = self._item.stash[markers.DISTURBANCES_KEY]
        if disturbances._script is None:  # the test has failed before its update
            return False

        def key_of(plan: UpdatePlan) -> str:
            script = disturbances._script_of(plan)
            return f"{script.moment} {script.as_code('service')}" if script.calls else ""

        self._outcomes[key_of(self._plan)] = True
        if key_of(plan) not in self._outcomes:
            self._outcomes[key_of(plan)] = self._still_fails(plan)
        if self._outcomes[key_of(plan)]:
            self._plan = plan
            self.result.steps = len(plan.steps)
        return self._outcomes[key_of(plan)]

    def _still_fails(self, plan: UpdatePlan) -> bool:
        if self._attempts_left() <= _REPETITIONS:
            self.result.ended_by = self._limit
            return False
        failed = self._attempt(plan, f"attempt {self.result.attempts + 1}", copy_of(self._item))
        self.result.attempts += 1
        if failed is not None:
            self._print(failed)
        return failed is not None

    def _attempt(self, plan: UpdatePlan, name: str, nextitem: pytest.Item | None) -> pytest.Function | None:
        """Run the test with this plan, and return its item if that has failed with the same cause."""
        item = copy_of(self._item)
        item.stash[markers.ATTEMPT_KEY] = plan
        began = time.monotonic()
        # Through the hook, so that other plugins treat it as a test, and limit its time.
        item.config.hook.pytest_runtest_protocol(item=item, nextitem=nextitem)
        self._seconds = time.monotonic() - began
        attempt = item.stash[OUTCOME_KEY]
        if self.failed_teardown is None and attempt.teardown.failed:
            self.failed_teardown = attempt.teardown
        is_same = self._cause in attempt.causes
        other = "passed" if attempt.has_passed else "failed in another way"
        self._session.progress.note(f"  {name}, {_described(plan)}: {'failed' if is_same else other}")
        return item if is_same else None

    def _print(self, item: pytest.Function) -> None:
        broken = [verdict for run in markers.ended_runs(item) for verdict in run.broken]
        limits = {verdict.key: verdict.allowed for verdict in broken}
        if markers.RECOVERY_KEY in item.stash and item.stash[markers.RECOVERY_KEY].has_failed:
            limits.setdefault(UNRECOVERED_KEY, 0)
        options = self._session.options
        engine = item.callspec.params.get("swarm_engine", options.engines[0])
        command = f"pytest --swarm-nodes={options.nodes} --swarm-engine={ENGINE_NAMES[str(engine)]}"
        self.result.code = printed_test(item, item.stash[markers.DISTURBANCES_KEY], Budget(limits), command)
        self.result.masked_code = self._mask.redact(self.result.code)


def _described(plan: UpdatePlan) -> str:
    return f"{counted(len(plan.steps), 'step')} ({', '.join(step.kind for step in plan.steps) or 'none'})"
