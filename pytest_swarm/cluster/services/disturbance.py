"""Waits for the update of one or more services, and calls a test's `during` function at the chosen moment."""

from __future__ import annotations

import contextlib
import dataclasses
import inspect
import itertools
import traceback
import warnings
from collections.abc import Callable, Collection, Sequence

from pytest_swarm.analysis.missed_moments import missed_moments
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import ServiceAccess, SwarmAccess
from pytest_swarm.cluster.faults.fault import Fault
from pytest_swarm.cluster.services.conditions import UPDATED, ApiObject
from pytest_swarm.cluster.services.convergence import Convergence
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.cluster.services.update_moments import Moment, is_at, supersedes
from pytest_swarm.cluster.services.waits import explaining_delays, wait_for_service
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.values import BadArgument
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class Goal:
    """What a submitted change of a service must reach. `Service.wait_converged` documents the fields."""

    service: ServiceAccess
    image: str | None
    superseded: Collection[str] = ()
    ends: Collection[str] = UPDATED


class Disturbance:
    """The `during` and `when` of one update; without them, it only waits. Its `with` block heals a returned fault."""

    def __init__(self, during: Callable[[], object] | None = None, when: Moment | None = None) -> None:
        require_function(during, when)
        self.is_superseded = False
        self._uncalled = during
        self._moment: Moment = when or "submitted"
        self._faults = contextlib.ExitStack()

    def __enter__(self) -> Disturbance:
        return self

    def __exit__(self, *_: object) -> None:
        self._faults.close()

    def wait_for(self, goals: Sequence[Goal], started: float, timeout: float) -> None:
        """Call the function at its moment, and wait for the goals that it leaves. Each wait may take `timeout` seconds.

        Raises OperationFailed, DeadlineExceeded, and whatever the function raises.
        """
        if self._uncalled is not None and _wait_for_moment(self._moment, goals, started, timeout):
            goals = self._call(self._uncalled, goals, timeout)
        for goal in goals:
            with explaining_delays(goal.service, started):
                goal.service.wait_converged(goal.image, goal.superseded, timeout, ends=goal.ends)

    def noted_in(self, operation: Operation) -> Operation:
        """Return the update's operation with the outcome of the disturbance."""
        missed = "" if self._uncalled is None else self._moment
        return dataclasses.replace(operation, is_superseded=self.is_superseded, missed_moment=missed)

    def _call(self, during: Callable[[], object], goals: Sequence[Goal], timeout: float) -> list[Goal]:
        """Return the goals that the function has not superseded."""
        before = [(goal, goal.service.changes_sent, _inspect(goal.service, timeout)) for goal in goals]
        self._uncalled = None
        if isinstance(fault := during(), Fault):
            self._faults.enter_context(fault)
        remaining = []
        for goal, changes_sent, state in before:
            # A rollback that the swarm began by itself is a failure of the update.
            is_changed = goal.service.changes_sent > changes_sent
            if is_changed and supersedes(state, _inspect(goal.service, timeout)):
                self.is_superseded = True
            else:
                remaining.append(goal)
        return remaining


def require_function(during: Callable[[], object] | None, when: Moment | None) -> None:
    """Raises BadArgument for a moment without a function."""
    if when is not None and during is None:
        raise BadArgument("when= needs during=: pass the function to call at that moment, such as swarm.kill_leader")


def warn_of_missed_moment(swarm: SwarmAccess, operation: Operation) -> None:
    """Warn at the test's line, unless a load is running, whose verdict has the finding."""
    for finding in missed_moments([operation]):
        if not swarm.running_loads:
            warnings.warn(str(finding), stacklevel=_own_frames())


def _own_frames() -> int:
    """Count the innermost frames that belong to this package, including this one."""
    modules = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(inspect.currentframe())]
    return len(list(itertools.takewhile(lambda module: module.startswith("pytest_swarm."), modules)))


def _wait_for_moment(moment: Moment, goals: Sequence[Goal], started: float, timeout: float) -> bool:
    """Return True as soon as any service is at the moment, or False when all have converged."""
    if moment == "submitted":
        return True
    for goal in goals:
        with explaining_delays(goal.service, started):
            if _comes_before_convergence(moment, goals, goal, timeout):
                return True
    return False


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


def _inspect(service: ServiceAccess, timeout: float) -> ApiObject:
    def poll() -> Done[ApiObject] | NotYet:
        try:
            return Done(service.inspect())
        except api_errors() as error:  # the leader may be changing
            return NotYet(one_line(error))

    what = f"the lookup of service {service.name}"
    return wait_until(poll, what=what, timeout=timeout, obstacle=service.cluster._no_quorum)
