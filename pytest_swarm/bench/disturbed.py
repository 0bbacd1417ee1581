"""Runs the update of a disturbed scenario, and its disturbance. `Cluster.reset` undoes what they do to the nodes."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator

from pytest_swarm.bench.scenarios import DisturbanceKind, Scenario
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_options import ServiceOptions
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.waiting import DeadlineExceeded

_FAILOVER_SECONDS = 90.0
_FAULT_SECONDS = 900.0
"""A fault lasts until the reset, so its limit exceeds all waits of a scenario together."""
_NEVER_SECONDS = 9999.0


class DisturbanceFailed(ExpectedError):
    """A fault did not take effect. Unlike a failed update, no scenario expects that."""


@dataclasses.dataclass(frozen=True)
class DisturbedUpdate:
    """`victim` is the node that the disturbance affects, if any."""

    cluster: Cluster
    scenario: Scenario
    service: Service
    victim: str

    def run(self, image: str) -> None:
        """Update to the image, and wait until the service has converged, or the update has failed or got stuck."""
        scenario = self.scenario
        is_control = scenario.disturbance is DisturbanceKind.NONE
        expected = (OperationFailed, DeadlineExceeded) if scenario.may_stay_unfinished else ()
        with contextlib.suppress(*expected):
            self.service.update(
                image,
                during=None if is_control else self._disturb,
                when=None if is_control else scenario.moment,
                timeout=scenario.update_timeout,
                **self._new_settings(),
            )

    def _new_settings(self) -> ServiceOptions:
        if self.scenario.images is not None:
            return {}
        seconds = self.scenario.start_seconds if self.scenario.gets_healthy else _NEVER_SECONDS
        return {"env": {"BOOT_SECONDS": str(seconds)}}

    def _disturb(self) -> None:
        timeout = self.scenario.update_timeout
        match self.scenario.disturbance:
            case DisturbanceKind.SCALED_UP:
                self.service.scale(self.scenario.replicas + 1, timeout=timeout)
            case DisturbanceKind.SCALED_DOWN:
                self.service.scale(self.scenario.replicas - 1, timeout=timeout)
            case DisturbanceKind.SECOND_UPDATE:
                self.service.update(force=True, timeout=timeout)
            case DisturbanceKind.ROLLBACK:
                self.service.rollback(timeout=timeout)
            case DisturbanceKind.WORKER_DRAINED:
                self.cluster.drain(self.victim, timeout=timeout)
            case _:
                with _never_expected():
                    self._inject_fault()

    def _inject_fault(self) -> None:
        cluster = self.cluster
        match self.scenario.disturbance:
            case DisturbanceKind.LEADER_KILLED:
                cluster.failover_seconds(cluster.kill(self.victim, limit=_FAULT_SECONDS), _FAILOVER_SECONDS)
            case DisturbanceKind.LEADER_ISOLATED:
                cluster.failover_seconds(cluster.isolate(self.victim, limit=_FAULT_SECONDS), _FAILOVER_SECONDS)
            case DisturbanceKind.LEADER_DEMOTED:
                cluster.demote(self.victim, limit=_FAULT_SECONDS)
            case DisturbanceKind.WORKER_KILLED:
                cluster.kill(self.victim, limit=_FAULT_SECONDS)


@contextlib.contextmanager
def _never_expected() -> Iterator[None]:
    try:
        yield
    except DeadlineExceeded as error:
        raise DisturbanceFailed(f"the disturbance failed: {error}") from None
