"""The interface between the sweeps and their probes."""

from __future__ import annotations

import abc
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.observations import Cell, Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.observer import SweepMember
from pytest_swarm.checks.release.stages.swarm.site import Scene

PAUSE_SECONDS = 0.3
"""The pause before a repetition, so that one transient error does not fail them all."""


class ProbeResult(NamedTuple):
    """The rows of one run, and what the observers need to know about it."""

    rows: Sequence[Row]
    has_failed_requests: bool
    expects_errors: bool = False
    """Whether a server may have logged errors that are no fault, as for a missing page."""
    is_observed: bool = True
    """Whether the observers read this run. Otherwise it takes no time for them."""
    awaits_work: bool = False
    """Whether they first wait for the work that it has caused, such as jobs."""


class SweepProbe(SweepMember, abc.ABC):
    """Sends one kind of requests. The schedule appends the rows, and repeats the probe. Raises SweepFailed."""

    runs_tasks = False
    """Whether it runs Locust tasks, which the time limit of the sweeps ends."""
    may_hang = False
    """Whether a slow run with failures ends the sweeps of its state, if the load has failed there too."""

    @abc.abstractmethod
    def run(self, scene: Scene, count: int) -> ProbeResult:
        """Send the requests. `count` is 1, unless `needs_more` or an observer has asked for more."""

    @abc.abstractmethod
    def decides(self, cell: Cell) -> bool:
        """Whether a repetition adds an attempt to this cell."""

    def repeat(self, scene: Scene, open_cells: Sequence[Cell], count: int) -> ProbeResult:
        """Send the requests again, because these cells are undecided. `count` begins at 1."""
        return self.run(scene, 1)

    def needs_more(self, state: State, runs: int) -> bool:
        """Whether it must run again, whatever the judge says."""
        return False

    def gaps(self, state: State) -> Iterable[Row]:
        """Return a row for whatever it should have tested in this state, and has not."""
        return ()

    def exercise(self, target: str) -> None:
        """Send all that it sends to the new version, to a copy or else to the stack, and judge nothing."""
