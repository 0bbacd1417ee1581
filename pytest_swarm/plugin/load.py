"""The `load` fixture: measures a service in a swarm while a test changes it."""

from __future__ import annotations

from typing import Unpack

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_spec import UpdatePolicy
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.settings import LoadOptions, LoadSettings, parse_settings
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.series import Series
from pytest_swarm.measure.service_target import ServiceTarget
from pytest_swarm.plugin.run import Run


class LoadRun(Run):
    """One load on a service. It runs inside the `with` block, and the results are available after it."""

    def __init__(self, measurement: Measurement[ServiceTarget]) -> None:
        super().__init__(measurement)
        self._target = measurement.target
        self.cluster: Swarm = self._target.swarm
        self.service: Service = self._target.service
        self.entrance: Service = self._target.entrance
        self.run_id = self._target.run_id

    @property
    def policy(self) -> UpdatePolicy:
        """The service's update policy when the load began."""
        return self._target.policy

    @property
    def operations(self) -> list[Operation]:
        """The operations and faults during the load, including faults that began earlier."""
        return self._target.operations


class Load:
    """The `load` fixture: call it with a service to get a run."""

    def __init__(self, series: Series) -> None:
        self._series = series
        self.runs: list[LoadRun] = []

    def __call__(self, service: Service, *, through: Service | None = None, **settings: Unpack[LoadOptions]) -> LoadRun:
        """Prepare a load on the service, sent `through` a proxy if one is given. Raises BadLoad for bad settings."""
        return prepare_run(self, service, parse_settings(settings), through)


def prepare_run(load: Load, service: Service, workload: LoadSettings, through: Service | None) -> LoadRun:
    """As `load(service)`, with parsed settings. A method would become part of the public interface."""
    load.runs.append(LoadRun(load._series.add(service, workload, through)))
    return load.runs[-1]
