"""A rolling update of a service as the change of a measurement."""

from __future__ import annotations

import dataclasses

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.measure.result import ChangeOutcome
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.rollout import update_timeout


@dataclasses.dataclass(frozen=True)
class RollingUpdate:
    """Updates the target's service to `image`."""

    image: str

    def __call__(self, target: ServiceTarget) -> ChangeOutcome:
        try:
            target.service.update(image=self.image, timeout=update_timeout(target.service))
        except (OperationFailed, DeadlineExceeded) as error:
            # The load continues: the losses so far count, and are reported.
            return ChangeOutcome(failure=str(error))
        return ChangeOutcome()
