"""A measurement as a context manager for tests: the body of the `with` block is the change."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import pytest

from pytest_swarm.analysis.audits.writes import WritesAudit
from pytest_swarm.analysis.budget import Budget, Verdict, breach_report
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.guards import Control
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.logs.log_archive import LOGS_FOLDER
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.measure.measurement import Measurement, note_missing_result
from pytest_swarm.measure.result import ChangeOutcome, Location, Result, Status
from pytest_swarm.runtime.errors import SwarmError

_ERRORS_OF_A_TEST = (Exception, pytest.fail.Exception)
"""Any other exception, such as that of Ctrl-C or of a skip, stops the load without waiting for its requests."""


class BudgetBroken(SwarmError, AssertionError):
    """The run exceeded its loss budget; the message has the limits, the measured values and the first losses."""


class Run:
    """One measurement. The load runs inside the `with` block, and the results are available after it."""

    def __init__(self, measurement: Measurement[Any], invalid: tuple[Status, ...] = (Status.INVALID,)) -> None:
        self._measurement = measurement
        self._invalid = invalid  # the statuses that raise InvalidRun
        self._result: Result | None = None
        self.breach: BudgetBroken | None = None
        """The error for the limits that the run has exceeded."""
        self._outcome = ChangeOutcome()
        config = measurement.config
        self.scenario: str = config.scenario
        self.name: str = config.name
        self.location: Location = config.location
        self.budget: Budget = config.budget
        self.settings: LoadSettings = measurement.workload

    def __enter__(self) -> Self:
        __tracebackhide__ = True
        self._measurement.start()
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        __tracebackhide__ = True
        if isinstance(error, _ERRORS_OF_A_TEST):
            self._end_after(error)
            return
        if error is not None:
            self._measurement.abort(error)
            return
        result = self._result = self._measurement.finish(self._outcome)
        if result.status in self._invalid:
            raise InvalidRun(self.explain())
        if result.broken:
            self.breach = BudgetBroken(breach_report(result.broken, self.explain()))
            raise self.breach

    def _end_after(self, error: BaseException) -> None:
        """End the load at once, and keep its result. The error stays as it is, because the test may match its text."""
        __tracebackhide__ = True
        try:
            self._result = self._measurement.finish(ChangeOutcome(test_error=type(error).__name__))
        except InvalidRun:
            raise  # the load was interrupted, which may have caused the test's error
        except Exception as second:  # noqa: BLE001 - the test's own error is what counts
            note_missing_result(error, second)

    def apply_change(self, change: Callable[[Any], ChangeOutcome]) -> None:
        """As `with run: change()`, for a change that adds audits."""
        __tracebackhide__ = True
        with self:
            self._outcome = change(self._measurement.target)

    @property
    def folder(self) -> Path:
        """The folder with the run's files."""
        return self._measurement.config.results

    @property
    def has_ended(self) -> bool:
        """Whether the load has ended, and has a result."""
        return (self._result or self._measurement.interrupted) is not None

    @property
    def result(self) -> Result:
        """The immutable result. Raises RuntimeError while the load is running."""
        if (result := self._result or self._measurement.interrupted) is None:
            raise RuntimeError("the load is still running: read its results after the with block")
        return result

    @property
    def ledger(self) -> Ledger:
        """Every request and its outcome. Raises RuntimeError while the load is running."""
        return self.result.ledger

    @property
    def control(self) -> Control:
        """The requests to the control target, a static server that shows whether the host was overloaded."""
        return self.result.control if self.has_ended else Control.of([])

    @property
    def verdicts(self) -> list[Verdict]:
        """Each limit of the budget, with the measured value."""
        return list(self.result.verdicts) if self.has_ended else []

    @property
    def causes(self) -> tuple[LossCause, ...]:
        """Why requests were lost. Each cause has a stable `code`, a `count`, its `losses`, and `advice`."""
        return self.result.causes if self.has_ended else ()

    @property
    def violations(self) -> list[str]:
        """Why the run is invalid."""
        return self._messages(Severity.INVALID)

    @property
    def unproven_reasons(self) -> list[str]:
        """Why a valid run proves nothing about the change."""
        return self._messages(Severity.UNPROVEN)

    @property
    def not_checked(self) -> list[str]:
        """What the run could not check."""
        return self._messages(Severity.NOTE, Severity.CAVEAT)

    @property
    def doubt(self) -> str:
        """The caveat in the verdict, if any."""
        return "; ".join(self._messages(Severity.CAVEAT))

    def _messages(self, *severities: Severity) -> list[str]:
        return self.result.messages(*severities) if self.has_ended else []

    @property
    def operations(self) -> list[Operation]:
        """The deploy, as an operation."""
        return list(self.result.operations)

    @property
    def lost(self) -> int:
        """The number of requests that were sent and failed."""
        return self.ledger.lost

    @property
    def duplicates(self) -> int:
        """The number of requests that the service completed more than once; always 0 if it logs no request ids."""
        return self.ledger.duplicates

    @property
    def writes(self) -> WritesAudit:
        """What became of the writes: `acknowledged`, `lost`, `late`, `duplicated`, ... Needs `read_back`."""
        if (audit := self.result.audits.writes) is None:
            raise RuntimeError("no write was read back: this needs a load with read_back= that ran to its end")
        return audit

    @property
    def versions(self) -> set[str]:
        """The versions of the service that responded."""
        return self.ledger.versions

    @property
    def longest_gap(self) -> float:
        """The longest downtime, in seconds."""
        return self.ledger.longest_gap

    @property
    def broken(self) -> list[Verdict]:
        """The limits of the budget that the run exceeded."""
        return [verdict for verdict in self.verdicts if not verdict.is_kept]

    @property
    def update_seconds(self) -> float:
        """The total duration of the operations during the load, without faults."""
        return self.ledger.operations_seconds

    @property
    def verdict(self) -> str:
        """One line with what the run proves, or why it proves nothing."""
        return self.result.verdict()

    def explain(self) -> str:
        """Return the verdict, each problem with its evidence and fix, the counts, and the first lost requests.

        Examples:
            ```python
            def test_scaling_loses_nothing(swarm, load):
                web = swarm.deploy("app:1", replicas=1)
                with load(web, rate=20) as run:
                    web.scale(2)
                assert run.lost == 0, run.explain()
            ```
        """
        logs = self._measurement.config.results / LOGS_FOLDER
        return self.result.explain() + (f"\nLogs: {logs}" if logs.is_dir() else "")
