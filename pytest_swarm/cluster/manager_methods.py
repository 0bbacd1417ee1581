"""The methods of a local cluster that query its managers: for the API, the leader and the nodes' readiness."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.leader_spans import awaits_election
from pytest_swarm.cluster.faults.fault import Fault
from pytest_swarm.cluster.faults.faults import Faults
from pytest_swarm.cluster.inspection_errors import NoSuchNode
from pytest_swarm.cluster.leader import poll_leader
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import ApiObject, nodes_ready
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS
from pytest_swarm.cluster.services.submission import api_errors, submit
from pytest_swarm.cluster.swarm import Swarm, node_named
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.values import Duration
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker

__tracebackhide__ = is_expected


@reads_arguments
class ManagerMethods(Swarm):
    """Uses only the managers that no fault has cut off."""

    nodes: tuple[Node, ...]
    managers: int
    faults: Faults

    @property
    def api(self) -> Any:
        """The low-level docker-py client of the first manager that no fault has cut off.

        If that manager has been demoted, its requests go to the next one.
        """
        return self._manager_client.api

    @functools.cached_property
    def _manager_client(self) -> docker.DockerClient:
        from pytest_swarm.cluster.manager_client import connect_managers

        return connect_managers(self.faults)

    def _manager(self) -> Node:
        """Return a node in which a manager's commands can run."""
        self._list_nodes()
        return self.faults.usable_managers()[0]

    def _list_nodes(self) -> list[ApiObject]:
        nodes = submit(self.api.nodes, what="a lookup", timeout=CONVERGE_SECONDS, obstacle=self._no_quorum)
        self.faults.roles.note_nodes(nodes)
        return list(nodes)

    @property
    def leader(self) -> Node:
        """The current leader. Raises DeadlineExceeded if there is none for 30 s."""
        return self.wait_for_leader()

    @property
    def follower(self) -> Node:
        """A running manager that is not the leader. Raises ValueError if there is none."""
        leader = self.leader
        self._list_nodes()
        for node in self.faults.usable_managers():
            if node is not leader and not node.is_down:
                return node
        raise NoSuchNode(f"there is no follower: {leader.name} is the only running manager")

    def wait_for_leader(self, timeout: Duration = 30.0) -> Node:
        """Wait until a manager that no fault has cut off reports a leader, and return that leader.

        Args:
            timeout: How long to wait (default: 30 s).

        Raises:
            DeadlineExceeded: There is still no leader.

        Examples:
            ```python
            def test_another_manager_takes_over(swarm):
                with swarm.kill_leader() as fault:
                    assert swarm.wait_for_leader() is not fault.node
            ```
        """
        return wait_until(self._find_leader, what="a leader", timeout=timeout, interval=0.02, obstacle=self._no_quorum)

    def failover_seconds(self, fault: Fault, timeout: Duration = 30.0) -> float:
        """Wait until another manager has replaced the leader, and return the seconds from the fault until then.

        The plugin observes the leader during every fault, so a later call returns the same time, and the budget key
        `failover` needs no call.

        Args:
            fault: The fault that took the leader away.
            timeout: How long to wait (default: 30 s).

        Raises:
            DeadlineExceeded: There is no new leader, as after the death of a worker.

        Examples:
            ```python
            def test_failover(swarm):
                with swarm.kill_leader() as fault:
                    assert swarm.failover_seconds(fault) < 30
            ```
        """
        log = self.orchestration

        def elected() -> Done[float] | NotYet:
            failover = log.failover_after(fault)
            return Done(failover.finished) if failover else NotYet(f"the last leader is {log.last_leader or 'unknown'}")

        def obstacle(seconds: float) -> str:
            leader = log.last_leader  # before the failover is looked up, which another thread may add
            if log.failover_after(fault):
                return ""
            if not fault.affects(leader) or self.faults.is_settled:
                return self._no_quorum(seconds) or f"{fault.name} has not replaced the leader {leader}: use kill_leader"
            return self._no_quorum(seconds)

        return wait_until(elected, what="a new leader", timeout=timeout, obstacle=obstacle) - fault.started

    def _wait_for_election(self, budget: Budget) -> None:
        if awaits_election(budget, is_settled=self.faults.is_settled):
            with contextlib.suppress(DeadlineExceeded):
                self.wait_for_leader()

    def wait_ready(self, timeout: Duration = 60.0) -> None:
        """Wait until all nodes are Ready and all managers are reachable. Raises DeadlineExceeded."""
        what = f"{len(self.nodes)} nodes to be Ready"
        wait_until(self._all_ready, what=what, timeout=timeout, interval=0.05, obstacle=self.faults.readiness_obstacle)

    def wait_answering(self, timeout: Duration = 30.0) -> None:
        """Wait until every node that no fault keeps down responds, such as after a crash. Raises DeadlineExceeded."""
        if isinstance(self._all_respond(), NotYet):
            wait_until(self._all_respond, what="every node's API", timeout=timeout)
            self.wait_for_leader(timeout)  # a restarted daemon has yet to rejoin the swarm

    def _no_quorum(self, seconds: float) -> str:
        obstacle = self.faults.quorum_obstacle(seconds)
        # The test may have changed the managers since the boot, as --force-new-cluster does.
        return "" if obstacle and isinstance(self._find_leader(), Done) else obstacle

    def _all_ready(self) -> Done[None] | NotYet:
        try:
            nodes = self.api.nodes()
        except api_errors() as error:  # the manager's daemon may be restarting
            return NotYet(one_line(error))
        self.faults.roles.note_nodes(nodes)
        # The test may have demoted some.
        managers = min(self.managers, sum(node["Spec"]["Role"] == "manager" for node in nodes))
        return nodes_ready(nodes, len(self.nodes), managers)

    def _all_respond(self) -> Done[None] | NotYet:
        from docker.errors import APIError

        for node in self.nodes:
            if not node.is_down:
                try:
                    node.client.api.nodes()
                except APIError:
                    continue  # an error status, such as a worker's, is a response too
                except api_errors() as error:
                    return NotYet(f"{node.name}: {error}")
        return Done(None)

    def _find_leader(self) -> Done[Node] | NotYet:
        leader = poll_leader(self.faults, self.orchestration)
        return Done(node_named(self.nodes, leader)) if leader else NotYet("no manager reports a leader")
