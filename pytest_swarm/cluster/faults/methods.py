"""The fault injection methods of a cluster, such as `swarm.kill("n4")`.

A fault is active as soon as the call returns, and appears on the cluster's timeline. It ends with its `with` block, its
`heal()`, the cluster's `heal()` (which runs after every test) or its limit, whichever comes first.
"""

from __future__ import annotations

import functools

from pytest_swarm.cluster.faults.fault import Fault, Kind
from pytest_swarm.cluster.faults.faults import LIMIT_SECONDS, Faults, Group, NodeLike
from pytest_swarm.cluster.faults.inside_node import DOCKERD, SWARMD, clock_is_prepared, set_clock
from pytest_swarm.cluster.faults.network_rules import drop_cuts, partition_cuts
from pytest_swarm.cluster.faults.roles import set_role
from pytest_swarm.cluster.services.evacuation import wait_evacuated
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS, Service
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.values import BadArgument, Duration


@reads_arguments
class FaultMethods:
    """Fault injection for tests. All faults are healed after each test.

    A node is a name or a Node; a group is one node or several. `limit` is the maximum duration of the fault, in
    seconds. Invalid arguments raise BadArgument.
    """

    faults: Faults

    def kill(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill all processes of a node at once, as a power failure does. Its peers and clients see only timeouts.

        Healing restarts the node with the same disk, address and identity.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_scaling_while_a_node_is_dead(swarm):
                web = swarm.deploy("app:1", replicas=1, constraints="node.hostname != n4")
                with swarm.kill("n4"):
                    assert web.scale(2).seconds < 30
            ```
        """
        target = self.faults.cluster.node(node)
        return self.faults.kill(target, f"{target.name} killed", limit)

    def kill_leader(self, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill the node of the current leader, as `kill` does. That node is the fault's `node`.

        Args:
            limit: The time after which the fault heals by itself (default: 60 s).

        Raises:
            DeadlineExceeded: There is no leader.

        Examples:
            ```python
            def test_failover(swarm):
                with swarm.kill_leader() as fault:
                    assert swarm.failover_seconds(fault) < 30
            ```
        """
        leader = self.faults.cluster.leader
        return self.faults.kill(leader, f"leader {leader.name} killed", limit)

    def lose_node_of(self, service: Service, *, timeout: Duration = CONVERGE_SECONDS) -> Fault:
        """Kill a node that runs a service, keep it down until the swarm has moved its tasks, and then restart it.

        It returns once every service has converged. A task that no other node can run is down until then.

        Args:
            service: The service. If it runs on several nodes, the first by name is killed.
            timeout: How long each wait may take (default: 120 s).

        Returns:
            The healed fault, whose `node` is the one that was killed.

        Raises:
            BadArgument: The service has no running task.
            DeadlineExceeded: A wait took too long.

        Examples:
            ```python
            def test_the_task_moves_to_another_node(swarm):
                web = swarm.deploy("app:1", replicas=1)
                fault = swarm.lose_node_of(web)
                assert fault.node.name not in web.nodes()
            ```
        """
        cluster = self.faults.cluster
        running = [name for name in service.nodes() if not cluster.node(name).is_down]
        if not running:
            raise BadArgument(f"{service.name} has no running task, so it has no node to lose")
        node_ids = cluster.node_ids()
        with self.kill(running[0], limit=timeout + LIMIT_SECONDS) as fault:
            wait_evacuated(cluster, running[0], node_ids, timeout)
        cluster._wait_at_rest(timeout)
        return fault

    def restart(self, node: NodeLike) -> Fault:
        """Restart a node, killing it first if it is running, and wait for the cluster to recover.

        While other faults are active, it waits only for the node's API.

        Args:
            node: The node or its name.

        Returns:
            The healed fault.

        Raises:
            DeadlineExceeded: The node or the cluster does not recover.

        Examples:
            ```python
            def test_a_node_rejoins(swarm):
                assert swarm.restart("n4").seconds < 60
            ```
        """
        target = self.faults.cluster.node(node)
        fault = self.faults.find(target, Kind.KILLED) or self.kill(target)
        fault.heal()
        return fault

    def pause(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Freeze all processes of a node. Its kernel still acknowledges and forwards packets.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_a_frozen_leader_is_replaced(swarm):
                with swarm.pause(swarm.leader) as fault:
                    assert swarm.wait_for_leader() is not fault.node
            ```
        """
        return self.faults.pause(self.faults.cluster.node(node), limit)

    def resume(self, node: NodeLike) -> None:
        """Unfreeze a paused node, as healing its fault does.

        Args:
            node: The node or its name.

        Raises:
            BadArgument: The node is not paused.

        Examples:
            ```python
            def test_a_resumed_node_responds(swarm):
                swarm.pause("n4")
                swarm.resume("n4")
                assert swarm.node("n4").client.ping()
            ```
        """
        target = self.faults.cluster.node(node)
        fault = self.faults.find(target, Kind.PAUSED)
        if fault is None:
            raise BadArgument(f"{target.name} is not paused")
        fault.heal()

    def kill_swarmd(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill `swarmd` on a node. The node restarts it automatically; healing waits for that.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Raises:
            BadArgument: The cluster runs Docker's swarm mode, which has no separate daemon.

        Examples:
            ```python
            def test_a_task_outlives_its_daemon(swarm):
                web = swarm.deploy("app:1", replicas=1, constraints="node.hostname == n4")
                swarm.kill_swarmd("n4").heal()
                assert web.nodes() == ["n4"]
            ```
        """
        if self.faults.cluster.engine.name == "docker":
            raise BadArgument("Docker's swarm mode has no separate daemon: use kill_engine")
        return self.faults.kill_process(self.faults.cluster.node(node), SWARMD, limit)

    def kill_engine(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill the Docker Engine on a node. The node restarts it automatically; healing waits for that.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_a_node_takes_tasks_after_a_crash(swarm):
                swarm.kill_engine("n4").heal()
                web = swarm.deploy("app:1", replicas=1, constraints="node.hostname == n4")
                assert web.nodes() == ["n4"]
            ```
        """
        return self.faults.kill_process(self.faults.cluster.node(node), DOCKERD, limit)

    def fill_disk(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Fill the small disk that holds a node's swarm state. Other disks are not affected.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Raises:
            RuntimeError: The machine has no loop devices for that disk.

        Examples:
            ```python
            def test_a_deploy_with_a_full_disk(swarm):
                with swarm.fill_disk("n4"):
                    web = swarm.deploy("app:1", replicas=1, constraints="node.hostname != n4")
                assert web.nodes()
            ```
        """
        return self.faults.fill_disk(self.faults.cluster.node(node), limit)

    def skew_clock(self, node: NodeLike, seconds: float, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Shift the wall clock of `swarmd` on a node. Its monotonic clock is unaffected.

        The engine and the tasks keep the machine's clock. The first skew on a node restarts its daemon beforehand;
        `skew_clock(node, 0)` does only that.

        Args:
            node: The node or its name.
            seconds: How far the clock moves forward, or back if it is negative.
            limit: The time after which the fault heals by itself (default: 60 s).

        Raises:
            BadArgument: The cluster runs Docker's swarm mode, or the node's clock is already skewed.

        Examples:
            ```python
            def test_a_node_with_a_wrong_clock_takes_tasks(swarm):
                with swarm.skew_clock("n4", 300):
                    web = swarm.deploy("app:1", replicas=1, constraints="node.hostname == n4")
                    assert web.nodes() == ["n4"]
            ```
        """
        if self.faults.cluster.engine.name == "docker":
            raise BadArgument("the clock of Docker's engine cannot be skewed: it reads the machine's clock directly")
        target = self.faults.require_up(node)
        if self.faults.find(target, Kind.CLOCK) is not None:
            raise BadArgument(f"the clock of {target.name} is already skewed")
        if not clock_is_prepared(target):
            set_clock(target, 0.0)
            self.faults.kill_process(target, SWARMD, limit, action="restarted", signal="TERM").heal()
        undo = functools.partial(self.faults.on_running, target, functools.partial(set_clock, target, 0.0))
        inject = functools.partial(self.faults.on_running, target, functools.partial(set_clock, target, seconds))
        return self.faults.begin(Kind.CLOCK, f"clock of {target.name} {seconds:+g} s", [target], inject, undo, limit)

    def partition(self, a: Group, b: Group, *, one_way: bool = False, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Drop all packets between two groups of nodes. Clients outside the cluster can still reach every node.

        Args:
            a: One node or several, or their names.
            b: The nodes on the other side.
            one_way: Drop only the packets from `a` to `b`.
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_the_majority_has_a_leader(swarm):
                with swarm.partition(["n1", "n2"], ["n3", "n4"]):
                    assert swarm.wait_for_leader().name in ("n1", "n2")
            ```
        """
        left = self.faults.names(a)
        right = self.faults.names(b)
        cuts = partition_cuts(left, right, one_way=one_way)
        return self.faults.cut(f"partition {','.join(left)} {'->' if one_way else '|'} {','.join(right)}", cuts, limit)

    def isolate(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Drop all packets between a node and the other nodes. Clients outside the cluster can still reach it.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_an_isolated_leader_is_replaced(swarm):
                with swarm.isolate(swarm.leader) as fault:
                    assert swarm.failover_seconds(fault) < 30
            ```
        """
        (name,) = self.faults.names(node)
        cuts = partition_cuts([name], self.faults.others([name]), one_way=False)
        return self.faults.cut(f"{name} isolated", cuts, limit)

    def drop(
        self, percent: float, a: Group | None = None, b: Group | None = None, *, limit: Duration = LIMIT_SECONDS
    ) -> Fault:
        """Drop a share of the packets between two groups of nodes at random, in both directions.

        Args:
            percent: The share of the packets, up to 100.
            a: One node or several, or their names. By default, packets are dropped between all nodes.
            b: The nodes on the other side (default: all others).
            limit: The time after which the fault heals by itself (default: 60 s).

        Examples:
            ```python
            def test_a_deploy_on_a_lossy_network(swarm):
                with swarm.drop(5, "n4"):
                    web = swarm.deploy("app:1", replicas=1, constraints="node.hostname == n4")
                assert web.nodes() == ["n4"]
            ```
        """
        if a is None:
            names = self.faults.others([])
            pairs = [([name], names[index + 1 :]) for index, name in enumerate(names[:-1])]
            cuts = tuple(cut for pair in pairs for cut in drop_cuts(percent, *pair))
            return self.faults.cut(f"{percent:g} % dropped", cuts, limit)
        left = self.faults.names(a)
        right = self.faults.others(left) if b is None else self.faults.names(b)
        name = f"{percent:g} % dropped {','.join(left)} | {','.join(right)}"
        return self.faults.cut(name, drop_cuts(percent, left, right), limit)

    def demote(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Make a manager a worker, as `docker node demote` does, and wait until it is one. Healing promotes it.

        Args:
            node: The node or its name.
            limit: The time after which the fault heals by itself (default: 60 s).

        Raises:
            BadArgument: The node is a worker, or the only manager.
            DeadlineExceeded: The swarm does not change the role, as when that would cost it its quorum.

        Examples:
            ```python
            def test_a_demoted_leader_is_replaced(swarm):
                with swarm.demote(swarm.leader) as fault:
                    assert swarm.leader is not fault.node
            ```
        """
        target = self.faults.require_up(node)
        managers = self.faults.roles.managers
        if target.name not in managers or self.faults.find(target, Kind.DEMOTED):
            raise BadArgument(f"{target.name} is a worker already")
        if len(managers) == 1:
            raise BadArgument(f"{target.name} is the only manager: promote another node first")
        return self.faults.demote(target, limit)

    def promote(self, node: NodeLike) -> None:
        """Make a worker a manager, as `docker node promote` does, and wait until it is one. A reset undoes that.

        Args:
            node: The node or its name.

        Raises:
            DeadlineExceeded: The swarm does not change the role.

        Examples:
            ```python
            def test_a_worker_becomes_a_manager(swarm):
                swarm.promote("n4")
                assert swarm.node("n4").client.info()["Swarm"]["ControlAvailable"]
            ```
        """
        target = self.faults.require_up(node)
        if demotion := self.faults.find(target, Kind.DEMOTED):
            demotion.heal()
        else:
            set_role(self.faults.cluster, target, "manager")
        self.faults.roles.note_nodes(self.faults.cluster.api.nodes())

    def heal(self, *, wait: bool = True) -> None:
        """Heal all faults. The plugin does this after every test.

        Args:
            wait: Also wait until every node is Ready and every manager is reachable.

        Examples:
            ```python
            def test_the_cluster_recovers_from_two_faults(swarm):
                swarm.isolate("n3")
                swarm.pause("n4")
                swarm.heal()
                assert {node["Status"]["State"] for node in swarm.api.nodes()} == {"ready"}
            ```
        """
        self.faults.heal(wait=wait)
