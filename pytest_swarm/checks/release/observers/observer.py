"""The interface between the sweeps and their observers. `registry.py` lists the observers."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple, TypeVar, cast

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Aspect, Example, Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.checks.release.judging.table import ObservationTable
from pytest_swarm.checks.release.observers.accepted_restarts import AcceptedRestarts
from pytest_swarm.checks.release.observers.jobs.brokers.table_watch import TableWatch
from pytest_swarm.checks.release.observers.order import Ordered
from pytest_swarm.checks.release.observers.timeline import ReleaseTimeline
from pytest_swarm.checks.release.stages.swarm.site import Scene
from pytest_swarm.checks.schema.check import SchemaCheck
from pytest_swarm.checks.shutdown.check import ShutdownCheck
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.service_load import ServiceLoad
from pytest_swarm.stack.release import Release
from pytest_swarm.verdict.explainer import Explainer

MAX_RUNS = 15
"""The limit on the runs for an observer. A paused worker still gets a job per connection that blocks without end."""
_Observer = TypeVar("_Observer", bound="SweepObserver")


class SweepAttempt(NamedTuple):
    """One run of a probe in a state, from `since` until the observers have read it."""

    state: State
    since: float
    has_failed_requests: bool = False
    expects_errors: bool = False
    """Whether the sweep has requested missing pages or assets, for which a server may log errors."""
    failures: Sequence[Example] = ()


class SweepMember(Ordered):
    """What the probes, the observers and the steps have in common. A subclass overrides what it needs."""

    explainers: Sequence[Explainer] = ()
    """What it contributes to the verdict and the report."""

    def forget(self, state: State) -> None:
        """Drop what was kept of this state, so that it gets no later rows."""

    def last_rows(self, others: Audits) -> Iterable[Row]:
        """Return the rows that only the end of the load can show. `others` are the audits of the earlier checks."""
        return ()

    def amend(self, audit: SweepAudit) -> SweepAudit:
        """Return the audit of the judged table, with what no row can say."""
        return audit

    def audits(self) -> Audits:
        """Return its own audits."""
        return Audits()

    def close(self) -> None:
        """End what it has started. This may be called several times, and before the three methods above."""


class SweepObserver(SweepMember):
    """Reads what the probes have caused. Its methods may raise what `sweep_errors` lists, which leaves a gap."""

    def __init__(self, stack: ObservedStack) -> None:
        self._stack = stack

    def during(self, scene: Scene) -> contextlib.AbstractContextManager[None]:
        """Return a context around the probes of a state, which appends its rows to the stack's table.

        In the control, it excludes the first sweep.
        """
        return contextlib.nullcontext()

    def during_tasks(self, scene: Scene) -> contextlib.AbstractContextManager[None]:
        """Return a context around each series of runs of the Locust tasks."""
        return contextlib.nullcontext()

    def learn(self) -> None:
        """Find out more about the old version. The tasks of the control have run."""

    def settle(self, state: State, since: float) -> Iterable[Row]:
        """Wait for the work that the tasks have caused since then, and return its rows."""
        return ()

    def after_attempt(self, attempt: SweepAttempt) -> Iterable[Row]:
        """Return the rows of one run of a probe. The probe is repeated while they leave a cell open."""
        return ()

    def needs_more(self, state: State, since: float, runs: int) -> bool:
        """Whether the tasks must run again, although nothing has failed. Their latest run began at `since`."""
        return False


class ObservedStack:
    """What each observer gets: a release under a load, and its table."""

    def __init__(
        self,
        cluster: Cluster,
        release: Release,
        load: ServiceLoad,
        schema: SchemaCheck,
        shutdown: ShutdownCheck | None,
        queue_tables: TableWatch | None,
        cause_jobs: Callable[[], None],
    ) -> None:
        """`cause_jobs` runs the Locust tasks once, without rows."""
        self.cluster = cluster
        self.release = release
        self.load = load
        self.schema = schema
        self.shutdown = shutdown
        self.queue_tables = queue_tables
        self.cause_jobs = cause_jobs
        self.table = ObservationTable()
        self.timeline = ReleaseTimeline(cluster)
        self.restarts = AcceptedRestarts(release, load.config.budget.downtimes)
        self._observers: dict[type[SweepObserver], SweepObserver] = {}

    def observer(self, kind: type[_Observer]) -> _Observer:
        """Return the release's observer of this class, which its first user creates."""
        if kind not in self._observers:
            self._observers[kind] = kind(self)
        return cast(_Observer, self._observers[kind])

    def why_untested(self, state: State) -> str | None:
        reasons = (cell.example.text for cell in self.table.cells(state) if cell.subject.aspect is Aspect.STATE)
        return next(reasons, None)
