"""Injects, tracks and heals the faults of a cluster. The API for tests is in `methods.py`."""

from __future__ import annotations

import functools
import math
import threading
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.cluster.access import ClusterAccess, complete_baselines
from pytest_swarm.cluster.faults.fault import STOPPED, Fault, Kind, NodeIsDown
from pytest_swarm.cluster.faults.inside_node import Process, empty_disk, fill_disk, process_id
from pytest_swarm.cluster.faults.known_roles import KnownRoles
from pytest_swarm.cluster.faults.network_rules import Cut, has_quorum, rule_set, usable_managers
from pytest_swarm.cluster.faults.node_control import NodeControl
from pytest_swarm.cluster.faults.roles import set_role
from pytest_swarm.cluster.faults.stalled_connections import LONGEST_STALL_SECONDS, close_stalled_connections
from pytest_swarm.cluster.faults.verification import verify_healed
from pytest_swarm.cluster.lifecycle.boot import prepare_node
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import no_stale_tasks
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.waiting import Done, NotYet, cancellable_pool, wait_until

LIMIT_SECONDS = 60.0
RECOVER_SECONDS = 90.0
_PROCESS_SECONDS = 60.0
_SERVICE_NAME = "com.docker.swarm.service.name"

NodeLike = str | Node
Group = NodeLike | Iterable[NodeLike]


class Faults:
    """The active faults of a cluster."""

    def __init__(self, cluster: ClusterAccess) -> None:
        self.cluster = cluster
        self.roles = KnownRoles([node.name for node in cluster.nodes], cluster.managers)
        self.on_node_return: Callable[[], None] = lambda: None
        """Called after the end of each fault that has kept a node down."""
        self.before_fault: Callable[[], object] = lambda: None
        """Called before a fault is injected, unless another one is active."""
        self.injected: list[Fault] = []
        """All faults so far, including the healed ones."""
        self._active: list[Fault] = []
        self._timeline_index: dict[Fault, int] = {}
        self._is_settled = True
        self._is_verified = True
        self._restarted_at: dict[str, float] = {}
        self._lock = threading.RLock()
        self._controls = {node.name: NodeControl(node, functools.partial(self._rules, node)) for node in cluster.nodes}

    @property
    def active(self) -> tuple[Fault, ...]:
        """The active faults, oldest first."""
        with self._lock:
            return tuple(self._active)

    @property
    def is_settled(self) -> bool:
        """Whether the cluster has recovered from its last fault."""
        return self._is_settled

    def heal(self, *, wait: bool = True) -> None:
        """Heal all faults. With `wait`, also wait until every node is Ready and every manager is reachable.

        Raises ExceptionGroup after trying every fault if some failed, and DeadlineExceeded if the cluster stays broken.
        """
        failures: list[BaseException] = []
        for kind in Kind:
            if faults := [fault for fault in self.active if fault.kind is kind]:
                # Concurrently, because nodes that were killed together may need each other to recover.
                with ThreadPoolExecutor(len(faults)) as pool:
                    endings = [pool.submit(fault.end) for fault in faults]
                failures += [error for ending in endings if (error := ending.exception()) is not None]
        if failures:
            raise BaseExceptionGroup("faults could not be healed", failures)
        if wait:
            self.settle()

    def verify(self) -> None:
        """Check that no node has anything left of the healed faults. Raises FaultRemains."""
        with self._lock:
            if self._active or self._is_verified:
                return
        with cancellable_pool(len(self.cluster.nodes)) as (pool, cancelled):
            list(pool.map(lambda node: verify_healed(node, self.cluster.engine, cancelled), self.cluster.nodes))
        with self._lock:
            self._is_verified = not self._active

    def settle(self) -> None:
        """Wait for the cluster to recover from its last fault. Return immediately while a fault is active."""
        with self._lock:
            if self._active or self._is_settled:
                return
        self.wait_recovered(RECOVER_SECONDS)
        wait_until(self._no_stale_tasks, what="the tasks that ended with a node", timeout=RECOVER_SECONDS)
        with self._lock:
            self._restarted_at.clear()
            self._is_settled = not self._active

    def wait_recovered(self, timeout: float) -> None:
        """Wait until all nodes are Ready and every manager knows the leader. All nodes must be running."""
        if self.cluster.engine.keeps_stalled_connections:
            with ThreadPoolExecutor(len(self.cluster.nodes)) as pool:
                had_stalled = list(pool.map(close_stalled_connections, self.cluster.nodes))
            if any(had_stalled):
                timeout += LONGEST_STALL_SECONDS  # not every kernel can close them
        self.cluster.wait_ready(timeout)
        wait_until(self._leader_known, what="every manager to know the leader", timeout=timeout)

    def usable_managers(self) -> list[Node]:
        """Return the managers in order of preference: those that can reach the most peers first."""
        nodes = self.cluster.nodes
        with self._lock:
            cuts = [cut for fault in self._active for cut in fault.cuts]
            demoted = {fault.node.name for fault in self._active if fault.kind is Kind.DEMOTED}
        down = {node.name for node in nodes if node.is_down}
        managers = [name for name in self.roles.managers if name not in demoted]
        return [self.cluster.node(name) for name in usable_managers(managers, down, cuts)]

    def quorum_obstacle(self, seconds: float) -> str:
        """Return why the managers cannot have a leader within `seconds`, or "" if they can."""
        lasting = [fault for fault in self.active if (fault.kind in STOPPED or fault.cuts) and fault.outlasts(seconds)]
        down = {node.name for fault in lasting if fault.kind in STOPPED for node in fault.nodes}
        cuts = [cut for fault in lasting for cut in fault.cuts]
        managers = self.roles.managers
        if has_quorum(managers, down, cuts):
            return ""
        needed = f"{len(managers) // 2 + 1} of {counted(len(managers), 'manager')}"
        return f"the swarm has no quorum, which needs {needed}: {_heal_first(lasting)}"

    def readiness_obstacle(self, seconds: float) -> str:
        """Return why some node cannot be Ready within `seconds`, or "" if all can."""
        lasting = [fault for fault in self.active if fault.kind in STOPPED and fault.outlasts(seconds)]
        return f"a node is down: {_heal_first(lasting)}" if lasting else self.quorum_obstacle(seconds)

    def remove(self, fault: Fault) -> None:
        """Mark a fault as healed, and record its end on the timeline."""
        with self._lock:
            self._active.remove(fault)
            self.cluster.operations[self._timeline_index.pop(fault)] = fault.operation
            self._mark_down()
        if fault.takes_down:
            self.on_node_return()

    def _mark_down(self) -> None:
        down = {node.name for fault in self._active if fault.takes_down for node in fault.nodes}
        for node in self.cluster.nodes:
            node.is_down = node.name in down

    def begin(
        self,
        kind: Kind,
        name: str,
        nodes: Sequence[Node],
        inject: Callable[[], object],
        undo: Callable[[], None],
        limit: float,
        cuts: Sequence[Cut] = (),
        stranded: Sequence[str] = (),
    ) -> Fault:
        """Inject a fault for at most `limit` seconds, and add it to the timeline. If injecting fails, undo it."""
        if not 0.0 < limit < math.inf:
            raise ValueError(f"a fault needs a limit in seconds, not {limit}")
        complete_baselines(self.cluster)
        if not self.active:
            self.before_fault()
        fault = Fault(self, kind, name, nodes, undo, cuts, stranded)
        # Another thread may heal the fault as soon as it is active, and must not undo it before it is injected.
        with fault.lock:
            with self._lock:
                for node in nodes if fault.takes_down else ():
                    self.require_up(node)
                self._active.append(fault)
                self.injected.append(fault)
                self._is_settled = False
                self._is_verified = False
                self._timeline_index[fault] = len(self.cluster.operations)
                self.cluster.operations.append(fault.operation)
                self._mark_down()
            try:
                inject()
            except BaseException:
                fault.end()
                raise
            fault.limit_to(limit)
        return fault

    def kill(self, target: Node, name: str, limit: float) -> Fault:
        """Kill a node. Healing restarts it."""
        self.require_up(target)

        def inject() -> None:
            self.cluster.killed_nodes.add(target.name)
            self._controls[target.name].kill()

        undo = functools.partial(self._start, target)
        return self.begin(Kind.KILLED, name, [target], inject, undo, limit, stranded=self._only_on(target))

    def pause(self, target: Node, limit: float) -> Fault:
        """Freeze a node. Healing resumes it."""
        control = self._controls[target.name]
        return self.begin(Kind.PAUSED, f"{target.name} paused", [target], control.pause, control.resume, limit)

    def fill_disk(self, target: Node, limit: float) -> Fault:
        """Fill the disk of a node's swarm state. It stays full until the last such fault is healed."""
        self.require_up(target)
        directory = self.cluster.engine.state_directory

        def empty() -> None:
            if not any(fault.kind is Kind.DISK and fault.node is target for fault in self._in_force()):
                empty_disk(target, directory)

        inject = functools.partial(self.on_running, target, functools.partial(fill_disk, target, directory))
        undo = functools.partial(self.on_running, target, empty)
        return self.begin(Kind.DISK, f"disk of {target.name} full", [target], inject, undo, limit)

    def demote(self, target: Node, limit: float) -> Fault:
        """Make one of several managers a worker. Healing promotes it."""
        inject = functools.partial(set_role, self.cluster, target, "worker")
        undo = functools.partial(set_role, self.cluster, target, "manager")
        return self.begin(Kind.DEMOTED, f"{target.name} demoted", [target], inject, undo, limit)

    def _only_on(self, target: Node) -> list[str]:
        """Return the services that run on no other node. The nodes know that even without a leader."""
        own = _services_on(target)
        others = (node for node in self.cluster.nodes if own and node is not target and not node.is_down)
        return sorted(own.difference(*map(_services_on, others)))

    def _start(self, target: Node) -> None:
        self._restarted_at[target.name] = clock.now()
        self._controls[target.name].start()
        prepare_node(target, self.cluster.engine)
        self.cluster.killed_nodes.names.discard(target.name)

    def kill_process(
        self, target: Node, process: Process, limit: float, *, action: str = "killed", signal: str = "KILL"
    ) -> Fault:
        """Kill a process that the node's entrypoint restarts. `action` is the verb in the fault's name."""
        self.require_up(target)
        before = process_id(target, process)

        def is_back() -> Done[None] | NotYet:
            if process_id(target, process) in ("", before):
                return NotYet(f"{target.name} has no new {process.name}")
            return target.answers()

        def undo() -> None:
            wait_until(is_back, what=f"{process.name} of {target.name}", timeout=_PROCESS_SECONDS, interval=0.05)

        inject = functools.partial(target.run_command, ["kill", f"-{signal}", before])
        return self.begin(Kind.PROCESS, f"{process.name} of {target.name} {action}", [target], inject, undo, limit)

    def on_running(self, target: Node, step: Callable[[], None]) -> None:
        """Run a step that needs the node to be up. Raises NodeIsDown."""
        with self._controls[target.name].lock:
            self.require_up(target)
            step()

    def cut(self, name: str, cuts: Sequence[Cut], limit: float) -> Fault:
        """Inject a network fault."""
        affected = {node for cut in cuts for node in (*cut.sources, *cut.targets)}
        nodes = [node for node in self.cluster.nodes if node.name in affected]

        def apply() -> None:
            with ThreadPoolExecutor(len(nodes)) as pool:
                list(pool.map(NodeControl.update_rules, [self._controls[node.name] for node in nodes]))

        return self.begin(Kind.NETWORK, name, nodes, apply, apply, limit, cuts)

    def _in_force(self) -> list[Fault]:
        return [fault for fault in self.active if not fault.is_ending]

    def _rules(self, target: Node) -> str:
        addresses = {node.name: node.address for node in self.cluster.nodes}
        return rule_set(target.name, [cut for fault in self._in_force() for cut in fault.cuts], addresses)

    def _leader_known(self) -> Done[None] | NotYet:
        """Check that every manager knows the leader. One that was cut off may be reachable before it does."""
        results = [node.knows_leader() for node in self.cluster.nodes]
        return next((result for result in results if isinstance(result, NotYet)), Done(None))

    def _no_stale_tasks(self) -> Done[None] | NotYet:
        try:
            tasks = self.cluster.api.tasks()
            ids = self.cluster.node_ids()
        except api_errors() as error:
            return NotYet(str(error))
        results = (no_stale_tasks(tasks, ids[name], started) for name, started in self._restarted_at.items())
        return next((result for result in results if isinstance(result, NotYet)), Done(None))

    def find(self, target: Node, kind: Kind) -> Fault | None:
        """Return the active fault of this kind on the node, if any."""
        return next((fault for fault in self.active if fault.kind is kind and target in fault.nodes), None)

    def require_up(self, target: NodeLike) -> Node:
        """Return the node, or raise NodeIsDown if a fault keeps it down."""
        node = self.cluster.node(target)
        for fault in self.active:
            if fault.takes_down and node in fault.nodes:
                raise NodeIsDown(f"{node.name} is down: {fault.name}")
        return node

    def names(self, group: Group) -> list[str]:
        members = [group] if isinstance(group, str | Node) else group
        return [self.cluster.node(member).name for member in members]

    def others(self, names: Sequence[str]) -> list[str]:
        """Return the names of all nodes except these."""
        return [node.name for node in self.cluster.nodes if node.name not in names]


def _services_on(node: Node) -> set[str]:
    try:
        containers = node.client.api.containers(filters={"label": _SERVICE_NAME})
    except api_errors():  # a node whose engine is broken can still be killed
        return set()
    return {container["Labels"][_SERVICE_NAME] for container in containers}


def _heal_first(faults: Sequence[Fault]) -> str:
    return f"heal a fault first ({', '.join(fault.name for fault in faults)}), or give it a shorter limit="
