"""A twin of the old version in which releases are repeated, step by step."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.crawl.twins import Twin, Twins
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.checks.schema.housekeeping import counts_in
from pytest_swarm.checks.schema.row_counts import Counts
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.stack.database.schemas import task_container
from swarm_loadgen.sweep.messages import Order, Result


def read_counts(cluster: Cluster, data: PrivateStack) -> Mapping[str, Counts]:
    tasks = data.running_tasks()
    containers = [task_container(name, cluster.node_of(task), task, cluster.limit_factor) for name, task in tasks]
    return counts_in(containers, cluster.confidential)


class DeployedTwin:
    """Sends each order to the servers that were started last. The methods raise what `sweep_errors` lists."""

    def __init__(self, cluster: Cluster, twins: Twins, twin: Twin) -> None:
        assert twin.site.data is not None
        self.data = twin.site.data
        self._cluster = cluster
        self._twins = twins
        self._twin = twin
        self._target = ""

    def crawl(self, order: Order) -> Result:
        return self._twin.crawl(dataclasses.replace(order, target=self._target))

    def restart(self, state: State = State.OLD) -> None:
        self._target = self._twins.restart(self._twin, state).address

    def counts(self) -> Mapping[str, Counts]:
        return read_counts(self._cluster, self.data)
