"""Waits for the update of one or more services, and takes the steps of a test's `during` at the chosen moment."""

from __future__ import annotations

import contextlib
import contextvars
import dataclasses
import inspect
import itertools
import traceback
import warnings
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.missed_moments import missed_moments
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import Goal, ServiceAccess, SwarmAccess
from pytest_swarm.cluster.faults.fault import Fault
from pytest_swarm.cluster.services.conditions import ApiObject, OperationFailed, is_updating, update_state
from pytest_swarm.cluster.services.convergence import Convergence
from pytest_swarm.cluster.services.steps import Steps
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.update_moments import Moment, hides_rollback, is_at
from pytest_swarm.cluster.services.waits import wait_for_service
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.values import BadArgument
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected
_IS_TAKING_STEP = contextvars.ContextVar("is_taking_step", default=False)


class Disturbance:
    """The `during` and `when` of one update; without them, it only waits. Its `with` block heals a returned fault."""

    def __init__(self, during: Callable[[], object] | Steps | None = None, when: Moment | None = None) -> None:
        require_function(during, when)
        self.is_superseded = False
        self.has_failed = False
        """Whether the swarm has paused the update or rolled it back, and the steps allow that."""
        self._untaken = during if during is None or isinstance(during, Steps) else Steps(during)
        self._moment = when
        self._faults = contextlib.ExitStack()
        self._rolled_back: list[Goal] = []  # by the swarm, although their status no longer says so

    def __enter__(self) -> Disturbance:
        return self

    def __exit__(self, *_: object) -> None:
        self._faults.close()

    def wait_for(self, goals: Sequence[Goal], timeout: float) -> None:
        """Take the steps at their moment, and wait for the goals that they leave. Each wait may take `timeout` seconds.

        Raises OperationFailed, DeadlineExceeded, and whatever a step raises.
        """
        may_fail = False
        if self._untaken is not None:
            steps, self._moment = self._untaken._for_update([goal.service for goal in goals], self._moment)
            if _wait_for_moment(self._moment, goals, timeout):
                goals = self._take(steps, goals, timeout)
                may_fail = steps._may_fail
        for goal in goals:
            self._wait_for_goal(goal, timeout, may_fail=may_fail)

    def noted_in(self, operation: Operation) -> Operation:
        """Return the update's operation with the outcome of the disturbance."""
        missed = "" if self._untaken is None else self._moment or "submitted"
        return dataclasses.replace(operation, is_superseded=self.is_superseded, missed_moment=missed)

    def _wait_for_goal(self, goal: Goal, timeout: float, *, may_fail: bool) -> None:
        try:
            if goal in self._rolled_back:
                raise OperationFailed(f"the swarm rolled back the update of {goal.service.name} during its steps")
            goal.service.wait_converged(goal.image, goal.superseded, timeout, ends=goal.ends)
        except OperationFailed:
            if not may_fail:
                raise
            self.has_failed = True
            _wait_for_end(goal.service, timeout)

    def _take(self, steps: Steps, goals: Sequence[Goal], timeout: float) -> list[Goal]:
        """Return the goals that the steps have not superseded, and those of the changes that they did not wait for."""
        before = [(goal, goal.service.rollouts_sent, _inspect(goal.service, timeout)) for goal in goals]
        self._untaken = None
        token = _IS_TAKING_STEP.set(True)
        try:
            for result in steps._take():
                if isinstance(result, Fault):
                    self._faults.enter_context(result)
        finally:
            _IS_TAKING_STEP.reset(token)
        remaining = []
        for goal, rollouts_sent, state in before:
            service = goal.service
            # Only the steps' own changes count: a rollback that the swarm began by itself is a failure of the update.
            if service.rollouts_sent > rollouts_sent:
                self.is_superseded = True
                remaining += [service.unawaited_goal] if service.unawaited_goal else []
                continue
            remaining.append(goal)
            if hides_rollback(state, _inspect(service, timeout)):
                self._rolled_back.append(goal)
        return remaining


def is_taking_step() -> bool:
    """Whether the caller runs in the `during` of an update."""
    return _IS_TAKING_STEP.get()


def require_function(during: Callable[[], object] | Steps | None, when: Moment | None) -> None:
    """Raises BadArgument for a moment without a function."""
    if when is not None and during is None:
        raise BadArgument("when= needs during=: pass the function to call at that moment, such as swarm.kill_leader")


def warn_of_missed_moment(swarm: SwarmAccess, operation: Operation) -> None:
    """Warn at the test's line, unless a load is running, whose verdict has the finding."""
    for finding in missed_moments([operation]):
        if not swarm.running_loads:
            warn_at_test_line(str(finding))


def warn_at_test_line(message: str) -> None:
    warnings.warn(message, stacklevel=_own_frames())


def _own_frames() -> int:
    """Count the innermost frames that belong to this package, including this one."""
    modules = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(inspect.currentframe())]
    return len(list(itertools.takewhile(lambda module: module.startswith("pytest_swarm."), modules)))


def _wait_for_moment(moment: Moment, goals: Sequence[Goal], timeout: float) -> bool:
    """Return True as soon as any service is at the moment, or False when all have converged."""
    if moment == "submitted":
        return True
    return any(_comes_before_convergence(moment, goals, goal, timeout) for goal in goals)


def _comes_before_convergence(moment: Moment, goals: Sequence[Goal], goal: Goal, timeout: float) -> bool:
    has_converged = Convergence(goal.service, goal.image, goal.superseded, timeout, ends=goal.ends, to_complete=False)

    def poll() -> Done[bool] | NotYet:
        if any(_is_now(moment, each) for each in goals):
            return Done(True)
        result = has_converged()
        return result if isinstance(result, NotYet) else Done(False)

    return wait_for_service(goal.service, poll, timeout)


def _is_now(moment: Moment, goal: Goal) -> bool:
    try:
        return is_at(moment, goal.service.inspect(), goal.service.tasks(), goal.image, goal.superseded)
    except api_errors():  # the leader may be changing; the wait reports an error that lasts
        return False


def _wait_for_end(service: ServiceAccess, timeout: float) -> None:
    def poll() -> Done[None] | NotYet:
        state = _inspect(service, timeout)
        return NotYet(f"update status is {update_state(state)}") if is_updating(state) else Done(None)

    wait_for_service(service, poll, timeout)


def _inspect(service: ServiceAccess, timeout: float) -> ApiObject:
    def poll() -> Done[ApiObject] | NotYet:
        try:
            return Done(service.inspect())
        except api_errors() as error:  # the leader may be changing
            return NotYet(one_line(error))

    what = f"the lookup of service {service.name}"
    return wait_until(poll, what=what, timeout=timeout, obstacle=service.cluster._no_quorum)
