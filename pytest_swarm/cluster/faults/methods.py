"""The fault injection methods of a cluster, such as `swarm.kill("n4")`.

A fault is active as soon as the call returns, and appears on the cluster's timeline. It ends with its `with` block, its
`heal()`, the cluster's `heal()` (which runs after every test) or its limit, whichever comes first.
"""

from __future__ import annotations

import functools

from pytest_swarm.cluster.faults.fault import Fault, Kind
from pytest_swarm.cluster.faults.faults import LIMIT_SECONDS, Faults, Group, NodeLike, freeze
from pytest_swarm.cluster.faults.inside_node import DOCKERD, SWARMD, clock_is_prepared, empty_disk, fill_disk, set_clock
from pytest_swarm.cluster.faults.network_rules import drop_cuts, partition_cuts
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
        """Kill all processes of a node at once, as a power failure does. Its disk is preserved.

        Healing restarts the node with the same address and identity.
        """
        target = self.faults.cluster.node(node)
        return self.faults.kill(target, f"{target.name} killed", limit)

    def kill_leader(self, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill the current leader, which becomes `fault.node`. Raises DeadlineExceeded if there is no leader."""
        leader = self.faults.cluster.leader
        return self.faults.kill(leader, f"leader {leader.name} killed", limit)

    def lose_node_of(self, service: Service, *, timeout: Duration = CONVERGE_SECONDS) -> Fault:
        """Kill a node that runs `service`, and keep it down until the swarm has moved its tasks. Then restart it, and
        wait until every service has converged. A task that no other node can run is down until then.

            with load(stack, locustfile="locustfile.py"):
                swarm.lose_node_of(stack["web"])

        If `service` runs on several nodes, the first by name is killed; it is `node` of the returned, healed fault.
        Raises DeadlineExceeded if a wait takes more than `timeout` seconds.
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

        While other faults are active, wait only for the node's API. Raises DeadlineExceeded.
        """
        target = self.faults.cluster.node(node)
        fault = self.faults.find(target, Kind.KILLED) or self.kill(target)
        fault.heal()
        return fault

    def pause(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Freeze all processes of a node. Its kernel still acknowledges and forwards packets."""
        target = self.faults.require_up(node)
        inject = functools.partial(freeze, target)
        undo = functools.partial(self.faults.resume, target)
        return self.faults.begin(Kind.PAUSED, f"{target.name} paused", [target], inject, undo, limit)

    def resume(self, node: NodeLike) -> None:
        """Unfreeze a paused node."""
        target = self.faults.cluster.node(node)
        fault = self.faults.find(target, Kind.PAUSED)
        if fault is None:
            raise BadArgument(f"{target.name} is not paused")
        fault.heal()

    def kill_swarmd(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill the orchestrator daemon on a node. The node restarts it automatically; healing waits for that."""
        if self.faults.cluster.engine.name == "docker":
            raise BadArgument("Docker's swarm mode has no separate daemon: use kill_engine")
        return self.faults.kill_process(self.faults.cluster.node(node), SWARMD, limit)

    def kill_engine(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Kill the Docker Engine on a node. The node restarts it automatically; healing waits for that."""
        return self.faults.kill_process(self.faults.cluster.node(node), DOCKERD, limit)

    def fill_disk(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Fill the small disk that holds a node's swarm state. Other disks are not affected.

        Raises RuntimeError if the machine has no loop devices for that disk.
        """
        target = self.faults.require_up(node)
        directory = self.faults.cluster.engine.state_directory
        undo = functools.partial(self.faults.on_running, target, functools.partial(empty_disk, target, directory))
        inject = functools.partial(fill_disk, target, directory)
        return self.faults.begin(Kind.DISK, f"disk of {target.name} full", [target], inject, undo, limit)

    def skew_clock(self, node: NodeLike, seconds: float, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Shift the wall clock of a node's daemon by `seconds` (negative: back). Its monotonic clock is unaffected.

        The engine and the tasks keep the machine's clock. The first skew on a node restarts its daemon beforehand;
        `skew_clock(node, 0)` does only that.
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
        inject = functools.partial(set_clock, target, seconds)
        return self.faults.begin(Kind.CLOCK, f"clock of {target.name} {seconds:+g} s", [target], inject, undo, limit)

    def partition(self, a: Group, b: Group, *, one_way: bool = False, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Drop all packets between two groups of nodes. With `one_way`, drop only those from `a` to `b`."""
        left = self.faults.names(a)
        right = self.faults.names(b)
        cuts = partition_cuts(left, right, one_way=one_way)
        return self.faults.cut(f"partition {','.join(left)} {'->' if one_way else '|'} {','.join(right)}", cuts, limit)

    def isolate(self, node: NodeLike, *, limit: Duration = LIMIT_SECONDS) -> Fault:
        """Drop all packets between a node and the other nodes. Clients outside the cluster can still reach it."""
        (name,) = self.faults.names(node)
        cuts = partition_cuts([name], self.faults.others([name]), one_way=False)
        return self.faults.cut(f"{name} isolated", cuts, limit)

    def drop(
        self, percent: float, a: Group | None = None, b: Group | None = None, *, limit: Duration = LIMIT_SECONDS
    ) -> Fault:
        """Randomly drop `percent` of the packets between two groups of nodes.

        Without `b`, the loss is between `a` and all other nodes. Without `a`, it is between all nodes.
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

    def heal(self, *, wait: bool = True) -> None:
        """Heal all faults. With `wait`, also wait until every node is Ready and every manager is reachable."""
        self.faults.heal(wait=wait)
