"""Runs one history of a search, and shrinks it if it is the first to fail with its cause.

Each attempt is a new item of the same test, with new fixtures, which no report mentions.
"""

from __future__ import annotations

import dataclasses
import time
import traceback
from typing import Literal

import pytest

from pytest_swarm.analysis.budget import UNRECOVERED_KEY, Budget
from pytest_swarm.measure.failure_causes import FailureCause, failure_causes
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.plans.plan import UpdatePlan
from pytest_swarm.plans.shrinking import shrink
from pytest_swarm.plugin import markers
from pytest_swarm.plugin.attempts import unrecorded
from pytest_swarm.plugin.search.histories import DrawnHistory
from pytest_swarm.plugin.search.printed_test import printed_test
from pytest_swarm.plugin.search.summary import REPORT_ATTRIBUTE, HistoryOutcome, ShrunkTest
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.messages import counted

_REPETITIONS = 3
_FIRST_ITEMS_KEY = pytest.StashKey[dict[tuple[str, FailureCause], str]]()
"""The name of the first item that failed, by its search and its cause."""

_Phase = Literal["setup", "call", "teardown"]


def run_history(item: pytest.Function, nextitem: pytest.Item | None) -> None:
    """Run and report the item as pytest does, but hold back a failure's report until it is shrunk."""
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    began = time.monotonic()
    setup, _ = _run_phase(item, "setup")
    item.ihook.pytest_runtest_logreport(report=setup)
    reports = []
    try:
        shrinker = None
        if setup.passed:
            call, error = _run_phase(item, "call")
            reports.append(call)
            shrinker = _conclude(item, call, error, time.monotonic() - began)
        # The fixtures of the module and the session must outlast the attempts.
        teardown, _ = _run_phase(item, "teardown", nextitem if shrinker is None else _copy_of(item))
        reports.append(teardown)
        if shrinker is not None:
            shrinker.run(nextitem)
    finally:  # also after Ctrl-C
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)


def _run_phase(
    item: pytest.Item, phase: _Phase, nextitem: pytest.Item | None = None
) -> tuple[pytest.TestReport, BaseException | None]:
    hook = getattr(item.ihook, f"pytest_runtest_{phase}")
    arguments = {"item": item, "nextitem": nextitem} if phase == "teardown" else {"item": item}
    call = pytest.CallInfo.from_call(lambda: hook(**arguments), phase, (pytest.exit.Exception, KeyboardInterrupt))
    report = item.ihook.pytest_runtest_makereport(item=item, call=call)
    return report, call.excinfo.value if call.excinfo else None


def _conclude(
    item: pytest.Function, report: pytest.TestReport, error: BaseException | None, seconds: float
) -> _Shrinker | None:
    """Attach the history's outcome to its report. Return a shrinker if it has failed with a new cause."""
    operations = [operation for run in markers.ended_runs(item) for operation in run.operations]
    moments = [operation.missed_moment for operation in operations if operation.missed_moment]
    missed = [f"all steps: the update ended before the moment {moment!r}" for moment in moments]
    search = _search_name(item)
    causes = _causes(item, error) if report.failed else []
    outcome = HistoryOutcome(
        search=search,
        history=_history_of(item).name,
        cause=causes[0].label if causes else None,
        title=causes[0].title if causes else None,
        has_failed_update=any(operation.has_failed for operation in operations),
        not_taken=[*item.stash[markers.DISTURBANCES_KEY].not_taken, *missed],
    )
    vars(report)[REPORT_ATTRIBUTE] = dataclasses.asdict(outcome)
    if not causes:
        return None
    first = item.config.stash.setdefault(_FIRST_ITEMS_KEY, {}).setdefault((search, causes[0]), item.name)
    if first != item.name:
        report.longrepr = f"{causes[0].title}, as in {first}"
        return None
    shrinker = _Shrinker(item, report, causes[0], seconds)
    shrinker.publish()
    return shrinker if session_of(item.config).options.shrink_time else None


def _causes(item: pytest.Item, error: BaseException | None) -> list[FailureCause]:
    """Return why an item has failed, the worst first. An invalid run has no cause."""
    results = [run.result for run in markers.ended_runs(item) if not run.result.change.test_error]
    if error is None or any(result.status in ("invalid", "unproven") for result in results):
        return []
    causes = [cause for result in results for cause in failure_causes(result)]
    if causes:
        return causes
    name = type(error).__name__
    frames = traceback.walk_tb(error.__traceback__)
    lines = [line for frame, line in frames if frame.f_code.co_filename == str(item.path)]
    place = f"{item.path.name}:{lines[-1]}" if lines else name
    return [FailureCause((name, place), place, f"The test raised {name}")]


def _search_name(item: pytest.Function) -> str:
    """Return the item's ID without its history, which the items of one search share."""
    name = _history_of(item).name
    return item.nodeid.replace(f"[{name}]", "").replace(f"-{name}", "").replace(f"{name}-", "")


def _history_of(item: pytest.Function) -> DrawnHistory:
    history = item.callspec.params[markers.HISTORY]
    assert isinstance(history, DrawnHistory)
    return history


def _copy_of(item: pytest.Function) -> pytest.Function:
    """Collect the test again, because an item can run only once."""
    parent = item.parent
    assert isinstance(parent, pytest.Module | pytest.Class)
    function = getattr(parent.obj, item.originalname)
    collected = item.ihook.pytest_pycollect_makeitem(collector=parent, name=item.originalname, obj=function)
    copy: pytest.Function = next(each for each in collected if each.name == item.name)
    copy.own_markers[:] = item.own_markers
    return copy


class _Shrinker:
    """Keeps the report of a failed history up to date with the smallest plan that has failed in the same way."""

    def __init__(self, item: pytest.Function, report: pytest.TestReport, cause: FailureCause, seconds: float) -> None:
        self._item = item
        self._report = report
        self._cause = cause
        self._session = session_of(item.config)
        self._seconds = seconds  # of the last attempt
        self._deadline = 0.0
        self._plan = _history_of(item).plan
        self._outcomes: dict[str, bool] = {}  # whether each script has failed
        self._result = ShrunkTest(
            code=self._code_of(item), first_steps=len(self._plan.steps), steps=len(self._plan.steps)
        )

    def publish(self) -> None:
        vars(self._report)[REPORT_ATTRIBUTE]["shrunk"] = dataclasses.asdict(self._result)

    def run(self, nextitem: pytest.Item | None) -> None:
        """Shrink, and then repeat the result. The last repetition ends the fixtures that `nextitem` does not need."""
        began = time.monotonic()
        self._deadline = began + self._session.options.shrink_time
        self._session.progress.note(f"{self._item.name} failed ({self._cause.label}): shrinking it")
        try:
            with unrecorded(self._session):
                shrink(self._plan, self._try_simpler)
                count = max(1, min(_REPETITIONS, self._attempts_left()))
                for number in range(1, count + 1):
                    following = nextitem if number == count else _copy_of(self._item)
                    failed = self._attempt(self._plan, f"repetition {number} of {count}", following)
                    self._result.repetitions += 1
                    self._result.failures += failed is not None
        finally:
            self._result.seconds = time.monotonic() - began
            self.publish()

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
            self._result.steps = len(plan.steps)
        return self._outcomes[key_of(plan)]

    def _still_fails(self, plan: UpdatePlan) -> bool:
        if self._attempts_left() <= _REPETITIONS:
            self._result.is_out_of_time = True
            return False
        failed = self._attempt(plan, f"attempt {self._result.attempts + 1}", _copy_of(self._item))
        self._result.attempts += 1
        if failed is not None:
            self._result.code = self._code_of(failed)
        return failed is not None

    def _attempt(self, plan: UpdatePlan, name: str, nextitem: pytest.Item | None) -> pytest.Function | None:
        """Run the test with this plan, and return its item if that has failed with the same cause."""
        item = _copy_of(self._item)
        item.stash[markers.ATTEMPT_KEY] = plan
        began = time.monotonic()
        setup, _ = _run_phase(item, "setup")
        error = _run_phase(item, "call")[1] if setup.passed else None
        is_same = self._cause in _causes(item, error)
        _run_phase(item, "teardown", nextitem)
        self._seconds = time.monotonic() - began
        other = "passed" if setup.passed and error is None else "failed in another way"
        self._session.progress.note(f"  {name}, {_described(plan)}: {'failed' if is_same else other}")
        return item if is_same else None

    def _code_of(self, item: pytest.Function) -> str:
        broken = [verdict for run in markers.ended_runs(item) for verdict in run.broken]
        limits = {verdict.key: verdict.allowed for verdict in broken}
        if markers.RECOVERY_KEY in item.stash and item.stash[markers.RECOVERY_KEY].has_failed:
            limits.setdefault(UNRECOVERED_KEY, 0)
        options = self._session.options
        engine = item.callspec.params.get("swarm_engine", options.engines[0])
        command = f"pytest --swarm-nodes={options.nodes} --swarm-engine={ENGINE_NAMES[str(engine)]}"
        return printed_test(item, item.stash[markers.DISTURBANCES_KEY], Budget(limits), command)


def _described(plan: UpdatePlan) -> str:
    return f"{counted(len(plan.steps), 'step')} ({', '.join(step.kind for step in plan.steps) or 'none'})"
