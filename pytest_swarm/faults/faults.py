"""The faults of a cluster: how each begins, and that all are healed. `methods.py` has what tests call."""

from __future__ import annotations

import functools
import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor

from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.boot import prepare_node
from pytest_swarm.cluster.conditions import old_tasks_noticed
from pytest_swarm.cluster.node import Node
from pytest_swarm.faults.fault import STOPPED, Fault, Kind, NodeIsDown
from pytest_swarm.faults.inside_node import Process, process_id
from pytest_swarm.faults.network_rules import Cut, rule_set, usable_managers
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

LIMIT_SECONDS = 60.0
RECOVER_SECONDS = 90.0
_PROCESS_SECONDS = 60.0
_FREEZE_SECONDS = 10.0

NodeLike = str | Node
Group = NodeLike | Iterable[NodeLike]


class Faults:
    """Those in force. A fault that cannot begin is none."""

    def __init__(self, cluster: ClusterAccess) -> None:
        self.cluster = cluster
        self._active: list[Fault] = []
        self._places: dict[Fault, int] = {}
        self._is_settled = True
        self._started_again: dict[str, float] = {}
        self._lock = threading.RLock()
        # One at a time gives a node its rules: those that were worked out last must be the last to arrive.
        self._network = {node.name: threading.Lock() for node in cluster.nodes}

    @property
    def active(self) -> tuple[Fault, ...]:
        """The faults in force, oldest first."""
        with self._lock:
            return tuple(self._active)

    def heal(self, *, wait: bool = True) -> None:
        """Heal all faults, and unless told not to wait until every node is Ready and every manager reachable.

        Raises ExceptionGroup when all has been tried and some failed, DeadlineExceeded when the cluster stays broken.
        """
        failures: list[BaseException] = []
        for kind in Kind:
            faults = [fault for fault in self.active if fault.kind is kind]
            if faults:
                # At once, since nodes that were killed together may need one another to come back.
                with ThreadPoolExecutor(len(faults)) as pool:
                    endings = [pool.submit(fault.end) for fault in faults]
                failures += [error for ending in endings if (error := ending.exception()) is not None]
        if failures:
            raise BaseExceptionGroup("faults could not be healed", failures)
        if wait:
            self.settle()

    def settle(self) -> None:
        """Wait until the cluster is whole after its last fault; at once while another one is in force."""
        with self._lock:
            if self._active or self._is_settled:
                return
        self.cluster.wait_ready(RECOVER_SECONDS)
        wait_until(self._leader_known, what="every manager to know the leader", timeout=RECOVER_SECONDS)
        wait_until(self._old_tasks_noticed, what="the tasks that ended with a node", timeout=RECOVER_SECONDS)
        with self._lock:
            self._started_again.clear()
            self._is_settled = not self._active

    def usable_managers(self) -> list[Node]:
        """Return the managers in the order to ask them: first those that faults leave most fellows."""
        nodes = self.cluster.nodes
        with self._lock:
            cuts = [cut for fault in self._active for cut in fault.cuts]
        down = {node.name for node in nodes if node.is_down}
        managers = [node.name for node in nodes[: self.cluster.managers]]
        return [self.cluster.node(name) for name in usable_managers(managers, down, cuts)]

    # The book of faults, for the faults themselves ---------------------------------------------------------

    def add(self, fault: Fault) -> None:
        """Take a fault as in force, and put it on the timeline."""
        with self._lock:
            self._active.append(fault)
            self._is_settled = False
            self._places[fault] = len(self.cluster.operations)
            self.cluster.operations.append(fault.operation)
            self._mark_down()

    def remove(self, fault: Fault) -> None:
        """Take a fault as no longer in force, and note its end on the timeline."""
        with self._lock:
            self._active.remove(fault)
            self.cluster.operations[self._places.pop(fault)] = fault.operation
            self._mark_down()

    def _mark_down(self) -> None:
        down = {node.name for fault in self._active if fault.takes_down for node in fault.nodes}
        for node in self.cluster.nodes:
            node.is_down = node.name in down

    def begin(
        self,
        kind: Kind,
        name: str,
        nodes: Sequence[Node],
        inflict: Callable[[], object],
        undo: Callable[[], None],
        limit: float,
        cuts: Sequence[Cut] = (),
    ) -> Fault:
        """Break something, for so many seconds at most."""
        if not 0.0 < limit < math.inf:
            raise ValueError(f"a fault needs a limit in seconds, not {limit}")
        fault = Fault(self, kind, name, nodes, undo, cuts)
        self.add(fault)
        try:
            inflict()
        except BaseException:
            fault.end()
            raise
        fault.limit_to(limit)
        return fault

    # How it is done ----------------------------------------------------------------------------------------

    def kill(self, target: Node, name: str, limit: float) -> Fault:
        """Kill a node, which is started again in the end."""
        self.require_up(target)

        def inflict() -> None:
            target.container.kill()
            target.container.wait(timeout=_PROCESS_SECONDS)

        return self.begin(Kind.KILLED, name, [target], inflict, functools.partial(self._start, target), limit)

    def _start(self, target: Node) -> None:
        self._started_again[target.name] = time.time()
        target.container.start()
        # Before anything of it speaks to the others, which is well before its API answers.
        self._apply_cuts(target)
        prepare_node(target, self.cluster.engine)

    def resume(self, target: Node) -> None:
        """Let a paused node go on, with the rules that it has missed."""
        _thaw(target)
        self._apply_cuts(target)

    def kill_process(
        self, target: Node, process: Process, limit: float, *, deed: str = "killed", signal: str = "KILL"
    ) -> Fault:
        """Kill a process that its node starts again."""
        self.require_up(target)
        before = process_id(target, process)

        def is_back() -> Done[None] | NotYet:
            if process_id(target, process) in ("", before):
                return NotYet(f"{target.name} has no new {process.name}")
            return target.answers()

        def undo() -> None:
            wait_until(is_back, what=f"{process.name} of {target.name}", timeout=_PROCESS_SECONDS, interval=0.05)
            target.open_socket_to_owner()

        def inflict() -> None:
            target.run_command(["kill", f"-{signal}", before])

        return self.begin(Kind.PROCESS, f"{process.name} of {target.name} {deed}", [target], inflict, undo, limit)

    def on_running(self, target: Node, step: Callable[[], None]) -> None:
        """Take a step inside a node. Raises NodeIsDown."""
        self.require_up(target)
        step()

    def cut(self, name: str, cuts: Sequence[Cut], limit: float) -> Fault:
        """Let nodes throw packets away."""
        concerned = {node for cut in cuts for node in (*cut.sources, *cut.targets)}
        nodes = [node for node in self.cluster.nodes if node.name in concerned]

        def apply() -> None:
            # A node whose machine stands still gets its rules when it is back; its engine need not run.
            stopped = {each for fault in self.active if fault.kind in STOPPED for each in fault.nodes}
            with ThreadPoolExecutor(len(nodes)) as pool:
                list(pool.map(self._apply_cuts, [node for node in nodes if node not in stopped]))

        return self.begin(Kind.NETWORK, name, nodes, apply, apply, limit, cuts)

    def _apply_cuts(self, node: Node) -> None:
        addresses = {each.name: each.address for each in self.cluster.nodes}
        with self._network[node.name]:
            cuts = [cut for fault in self.active if not fault.is_ending for cut in fault.cuts]
            node.run_command(["nft", rule_set(node.name, cuts, addresses)])

    def _leader_known(self) -> Done[None] | NotYet:
        """The leader reaches all managers by now; the one that was cut off may not have heard its first word yet."""
        answers = [node.knows_leader() for node in self.cluster.nodes]
        return next((answer for answer in answers if isinstance(answer, NotYet)), Done(None))

    def _old_tasks_noticed(self) -> Done[None] | NotYet:
        from docker.errors import DockerException

        try:
            tasks = self.cluster.api.tasks()
            ids = self.cluster.node_ids()
        except (DockerException, OSError) as error:
            return NotYet(str(error))
        for name, started in self._started_again.items():
            answer = old_tasks_noticed(tasks, ids[name], started)
            if isinstance(answer, NotYet):
                return answer
        return Done(None)

    def find(self, target: Node, kind: Kind) -> Fault | None:
        """The fault of this kind that the node is under."""
        return next((fault for fault in self.active if fault.kind is kind and target in fault.nodes), None)

    def require_up(self, target: Node) -> None:
        """Raise NodeIsDown while a fault keeps the node down."""
        fault = next((fault for fault in self.active if fault.takes_down and target in fault.nodes), None)
        if fault is not None:
            raise NodeIsDown(f"{target.name} is down: {fault.name}")

    def names(self, group: Group) -> list[str]:
        """The names of the nodes that are meant."""
        members = [group] if isinstance(group, str | Node) else group
        return [self.cluster.node(member).name for member in members]

    def others(self, names: Sequence[str]) -> list[str]:
        """The names of all other nodes."""
        return [node.name for node in self.cluster.nodes if node.name not in names]


def freeze(target: Node) -> None:
    """Pause the node's container. The kernel may refuse while processes start in it, and agree a moment later."""
    from docker.errors import APIError

    def is_frozen() -> Done[None] | NotYet:
        try:
            target.container.pause()
        except APIError as error:
            if "unable to freeze" not in str(error.explanation):
                raise
            return NotYet(one_line(error))
        return Done(None)

    wait_until(is_frozen, what=f"{target.name} to be paused", timeout=_FREEZE_SECONDS)


def _thaw(target: Node) -> None:
    """Let the node's container go on. One that could not be paused goes on already."""
    from docker.errors import APIError

    try:
        target.container.unpause()
    except APIError as error:
        if "is not paused" not in str(error.explanation):
            raise
