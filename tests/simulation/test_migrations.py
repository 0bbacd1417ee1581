"""Repeated updates of a service whose tasks run once and exit, such as a migration."""

import pytest

from orchestrator.model.replacing import replace
from orchestrator.model.service import RestartCondition, RestartPolicy, Service, UpdateState
from orchestrator.model.task import TaskState
from orchestrator.state.actions import CreateService, UpdateService
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.fakes.simulated_container import ENDING_IMAGE
from tests.simulation.seeds import seeds
from tests.support.builders import make_spec

VERSIONS = 5
INTERVAL_S = 100.0
"""Simulated seconds between two updates."""


@pytest.mark.integration
@pytest.mark.parametrize("seed", seeds(3))
def test_each_version_runs_once_and_every_update_completes(seed: int) -> None:
    cluster = SimulatedCluster(seed)
    cluster.conditions.slow_network = 0.05
    cluster.clock.run_until(cluster.clock.now + INTERVAL_S)
    policy = RestartPolicy(RestartCondition.ON_FAILURE)
    spec = make_spec("migration", image=f"{ENDING_IMAGE}:0", replicas=2, restart=policy)
    cluster.propose((CreateService(Service("migration-id", spec, 0)),))
    for version in range(1, VERSIONS + 1):
        cluster.clock.run_until(cluster.clock.now + INTERVAL_S)
        service = cluster.state.service("migration-id")
        completed = [
            task.slot
            for task in cluster.state.tasks_of_service(service.id)
            if task.spec_version == service.spec_version and task.status.state is TaskState.COMPLETE
        ]
        assert sorted(completed) == [1, 2]
        assert service.update_status is None or service.update_status.state is UpdateState.COMPLETED
        container = replace(spec.task.container, image=f"{ENDING_IMAGE}:{version}")
        changed = replace(spec, task=replace(spec.task, container=container))
        cluster.propose((UpdateService(service.id, service.version, changed),))
