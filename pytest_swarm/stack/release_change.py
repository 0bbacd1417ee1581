"""A release as the change of a measurement."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import DeadlineExceeded

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class ReleaseChange:
    """`conduct` takes the steps, and may check more between them. `outcome` returns the results of that so far."""

    conduct: Callable[[], None]
    outcome: Callable[[], ChangeOutcome] = ChangeOutcome

    def __call__(self, target: ServiceTarget) -> ChangeOutcome:
        try:
            return self.apply(target)
        except (OperationFailed, DeadlineExceeded) as error:
            # The load continues: the losses so far count, and are reported.
            return dataclasses.replace(self.outcome(), failure=str(error))

    def apply(self, target: ServiceTarget) -> ChangeOutcome:
        """Raises OperationFailed and DeadlineExceeded."""
        self.conduct()
        return self.outcome()
