"""The `load` fixture: measures a service in a swarm while a test changes it."""

from __future__ import annotations

import dataclasses
import sys
import warnings
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Annotated, TypeAlias, Unpack

import pytest

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.budget import breach_report
from pytest_swarm.analysis.load_settings.keywords import LoadOptions
from pytest_swarm.analysis.load_settings.settings import LoadSettings, parse_settings, until_stopped
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import UpdatePolicy
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.generator import InvalidRun, LoadFailed
from pytest_swarm.load.keyword_files import with_files_read
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.override_file import save_override
from pytest_swarm.measure.result import ChangeOutcome, Location
from pytest_swarm.measure.series import Series, require_locustfile
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.plugin.run import BudgetBroken, Run
from pytest_swarm.runtime.arguments import read, reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    from pytest_swarm.stack.stack import Stack

__tracebackhide__ = is_expected


def _read_service(name: str, value: object) -> object:
    if isinstance(value, Mapping):
        from pytest_swarm.stack.stack import Stack  # a test without a stack does not import it

        if isinstance(value, Stack):
            return value
    return read(name, value, Service | str)


ServiceOrStack: TypeAlias = Annotated["Service | Stack | str", _read_service]


class LoadRun(Run):
    """One load on a service. It runs inside the `with` block, and the results are available after it."""

    def __init__(self, measurement: Measurement[ServiceTarget], *, fails_unproven: bool = False) -> None:
        super().__init__(measurement)
        self._fails_unproven = fails_unproven
        self._with_block: TracebackType | None = None  # where pytest shows a failure of the shutdown check
        self._target = measurement.target
        self.cluster: Swarm = self._target.swarm
        self.service: Service = self._target.service
        self.entrance: Service = self._target.entrance
        self.run_id = self._target.run_id

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        __tracebackhide__ = True
        caller = sys._getframe(1)
        self._with_block = TracebackType(None, caller, caller.f_lasti, caller.f_lineno)
        has_failed_step = any(operation.has_failed for operation in self.operations[-1:])
        if isinstance(error, OperationFailed | DeadlineExceeded) and has_failed_step:
            self._conclude(error)
            return
        super().__exit__(kind, error, trace)
        if self.unproven_reasons and self._fails_unproven:
            raise InvalidRun(self.explain())
        if self.unproven_reasons:
            warn(f"{self.name} is {self.verdict}; --swarm-fail-unproven makes this a failure", self.location)

    def _conclude(self, error: Exception) -> None:
        """Let the load end after a failed operation, and add the verdict to the error, which the test may expect."""
        try:
            self._result = self._measurement.finish(ChangeOutcome(str(error)))
        except (InvalidRun, LoadFailed, DeadlineExceeded) as second:
            error.add_note(f"The load has no result: {second}")
            return
        error.add_note(self.explain())

    def attach_shutdown(self, audit: ShutdownAudit | None) -> None:
        """Add the result of the shutdown check, which follows the load, and renew `breach` with it."""
        self._result = save_override(self.result.with_shutdown(audit))
        if not self.broken:
            return
        if self.breach is None:
            self.breach = BudgetBroken().with_traceback(self._with_block)
        self.breach.args = (breach_report(self.broken, self.explain()),)

    @property
    def results(self) -> Path:
        """The folder with the run's files. After the `with` block, this waits until Locust has written its reports."""
        self._target.close()
        return super().results

    @property
    def policy(self) -> UpdatePolicy:
        """The service's update policy when the load began."""
        return self._target.policy

    @property
    def operations(self) -> list[Operation]:
        """The operations and faults during the load, including faults that began earlier."""
        return self._target.operations


@reads_arguments
class Load:
    """The `load` fixture: call it with a service or a stack to get a run."""

    def __init__(self, series: Series, *, fails_unproven: bool = False) -> None:
        self._series = series
        self._fails_unproven = fails_unproven
        self.runs: list[LoadRun] = []

    def __call__(
        self,
        service: ServiceOrStack,
        *,
        through: Service | str | None = None,
        expect_change: bool = True,
        **settings: Unpack[LoadOptions],
    ) -> LoadRun:
        """Prepare a load on a stack, a service or its name, sent `through` a proxy if one is given. Under a loss
        budget, the run is unproven if nothing changes, unless `expect_change` is false.
        Raises BadLoad for bad settings.

        For a stack, the requests go to the service that publishes `port`, the port of `url`, or that of the Locust
        file's `host`. Otherwise they go to the application if it publishes a port, or else to its proxy.
        """
        keywords = with_files_read(settings)
        if isinstance(service, Mapping):
            keywords = until_stopped(keywords)  # a fixed number of requests would end before the release
        workload = parse_settings(keywords)
        if workload.reads_root and settings.get("expect") is None:
            workload = dataclasses.replace(workload, follows_redirects=True)
        if isinstance(service, Mapping) and isinstance(through, str):
            through = service.get(through, through)
        proxy = self._series.swarm.service(through) if isinstance(through, str) else through
        if isinstance(service, Mapping):
            from pytest_swarm.stack.entrance import route_of

            require_locustfile(workload)
            measured, proxy, workload = route_of(service, workload, proxy)
        else:
            measured = self._series.swarm.service(service) if isinstance(service, str) else service
        return self.prepare(measured, workload, proxy, expect_change=expect_change)

    def prepare(
        self, service: Service, workload: LoadSettings, through: Service | None, *, expect_change: bool = False
    ) -> LoadRun:
        """As `load(service)`, with parsed settings."""
        measurement = self._series.add(service, workload, through, expect_change=expect_change)
        self.runs.append(LoadRun(measurement, fails_unproven=self._fails_unproven))
        return self.runs[-1]


def warn(message: str, location: Location) -> None:
    """Warn, but never raise: a suite with `-W error` must keep passing unless it opts in."""
    try:
        warnings.warn_explicit(message, pytest.PytestWarning, *location)
    except pytest.PytestWarning as warning:
        warnings.showwarning(warning, pytest.PytestWarning, *location)
