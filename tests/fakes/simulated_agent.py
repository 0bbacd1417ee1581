"""A simulated node: the real agent's rules, with simulated containers and a simulated kernel.

All randomness comes from the cluster's generator, so a seed reproduces a history.
"""

import math
from collections.abc import Callable, Set
from dataclasses import dataclass, field
from random import Random

from orchestrator.agent.agent_rules import Fence, TaskTable
from orchestrator.agent.network_rules import FLOW_POLL_INTERVAL_S, NetworkProgress, draining_in
from orchestrator.agent.task_rules import DONE, Operation, OperationKind, Operations, Result, TaskStateMachine
from orchestrator.model.assembly import AssignmentAssembler
from orchestrator.model.network import NetworkConfiguration
from orchestrator.model.node import Node
from orchestrator.model.replacing import replace
from orchestrator.model.session import (
    AgentMessage,
    Assignments,
    AssignmentsDelta,
    Flows,
    Heartbeat,
    Hello,
    MemoryUse,
    StatusReport,
)
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.model.zero_loss import zero_loss_settings
from tests.fakes.simulated_clock import SimulatedClock
from tests.fakes.simulated_container import BAD_IMAGE, Behaviour, Container
from tests.fakes.simulated_kernel import SimulatedKernel

TASK_MEMORY = 100 << 20
"""The memory use of each container, in bytes."""


@dataclass(slots=True)
class Conditions:
    """A node's fault injection settings: probabilities from 0 to 1, and times in seconds."""

    failure: float = 0.0
    """The probability of each task fault.

    These are rejection, a failed start, and a crash or failed healthcheck within a minute.
    """
    slow_pull: float = 0.0
    """The probability that an image pull takes up to 200 seconds."""
    slow_network: float = 0.0
    """The probability that applying a network configuration takes up to 30 seconds."""
    longest_connection: float = 3.0
    """Connections to a withdrawn task close within this time."""
    most_tasks: int = 20
    """The number of tasks that fit into the node's memory."""
    behaviours: dict[str, Behaviour] = field(default_factory=dict)
    """By image. The containers of other images behave at random."""
    pull_seconds: dict[str, float] = field(default_factory=dict)
    """By node ID: how much longer its pulls take."""
    network_seconds: dict[str, float] = field(default_factory=dict)
    """By node ID: how much longer it takes to apply a network configuration."""


@dataclass(slots=True, eq=False)
class _TaskRunner:
    """Drives one task through its lifecycle."""

    machine: TaskStateMachine
    operations: Operations
    operation: Operation | None = None
    """The operation in progress."""
    generation: int = 0
    """Incremented for each operation, so that the completion of a cancelled operation is ignored."""


class SimulatedAgent:
    """The agent, engine and data plane of one node. `send` delivers its messages to the manager."""

    def __init__(
        self,
        node: Node,
        clock: SimulatedClock,
        random: Random,
        send: Callable[["SimulatedAgent", AgentMessage], None],
        before_stop: Callable[[Task], None],
        conditions: Conditions,
    ) -> None:
        self.node_id = node.id
        self.alive = True
        self.boots = 0
        """Incremented when the agent exits, which cancels its pending operations."""
        self.assignments = Assignments((), NetworkConfiguration(), 0.0, ())
        """The latest assignments received from the leader."""
        self.all_containers: dict[str, Container] = {}
        """By task ID, with those that were removed."""
        self.engine_down_until = 0.0
        """Until then, the engine neither creates nor starts a container. Those that run are unaffected."""
        self.refused: set[str] = set()
        """IDs of the tasks that failed because the engine was down."""
        self._node = node
        self._clock = clock
        self._random = random
        self._send = send
        self._before_stop = before_stop
        self._conditions = conditions
        self._containers: dict[str, Container] = {}
        self._kernel = SimulatedKernel(clock, random)
        self._persisted_term = 0
        """The term persisted on the node's disk."""
        self._reset_memory()

    # Lifecycle ---------------------------------------------------------------------------------------------

    def _reset_memory(self) -> None:
        """Reset the agent's in-memory state."""
        self._fence = Fence(self._persisted_term)
        self._tasks = TaskTable(self._read_clock, self._report)
        self._network = NetworkProgress()
        self._assembler = AssignmentAssembler(self.node_id, self._node.address)
        self._runners: dict[str, _TaskRunner] = {}
        self._is_applying = False
        self.is_shutting_down = False

    def _read_clock(self) -> float:
        return self._clock.now

    def restart(self) -> None:
        """Restart the agent. Containers and the kernel's load balancing are unaffected."""
        self.boots += 1
        self._reset_memory()

    def die(self) -> None:
        """Lose power: running containers and kernel state are lost, and the engine's disk is preserved."""
        self.alive = False
        self.restart()
        self._kernel.lose_power()
        for container in self._containers.values():
            if container.runs:
                container.exit(TaskState.FAILED, self._clock.now)

    def boot(self) -> None:
        """Power on."""
        self.alive = True

    def fail_container(self, task_id: str, *, keeps_running: bool) -> None:
        """Kill a ready container, or let its healthcheck fail."""
        container = self._containers.get(task_id)
        if container is None or not container.runs or container.ready_at > self._clock.now:
            return
        container.failed_at = min(container.failed_at, self._clock.now)
        container.ending = TaskStatus(TaskState.FAILED, "failed", is_running_unhealthy=keeps_running)
        container.ends_at = self._clock.now
        if not keeps_running:
            container.exit(TaskState.FAILED, self._clock.now)
        runner = self._runners.get(task_id)
        if runner is not None and runner.operation and runner.operation.kind is OperationKind.AWAIT_EXIT:
            self._exit(runner, container)

    def hello(self) -> Hello:
        """Start a session and return its first message."""
        heartbeat = self.heartbeat
        self._assembler = AssignmentAssembler(self.node_id, self._node.address)
        return Hello(
            self.node_id,
            self._node.description,
            self._node.address,
            heartbeat.revision,
            heartbeat.flows,
            self._tasks.statuses,
            is_shutting_down=self.is_shutting_down,
        )

    @property
    def heartbeat(self) -> Heartbeat:
        """The agent's current heartbeat."""
        draining = draining_in(self._network.desired) if self._network.desired is not None else frozenset[str]()
        return replace(self._network.heartbeat, memory=self.memory_use(draining) if draining else None)

    def memory_use(self, task_ids: Set[str]) -> MemoryUse:
        """The free memory, and the constant memory use of those of the tasks that are on this node."""
        running = sum(container.runs for container in self._containers.values())
        used = tuple((task_id, TASK_MEMORY) for task_id in sorted(task_ids & self._containers.keys()))
        return MemoryUse((self._conditions.most_tasks - running) * TASK_MEMORY, used)

    @property
    def routes(self) -> frozenset[str]:
        """IDs of the tasks to which the kernel routes new connections."""
        return self._kernel.routes

    def has_connections(self, task_id: str) -> bool:
        """Whether clients have connections to the task through this node."""
        return self._kernel.has_connections(task_id)

    def receive(self, message: AssignmentsDelta, term: int) -> bool:
        """Apply assignments from the leader of `term`. Returns False if that leader is fenced off."""
        admits = self._fence.admits_leader(term)
        self._persisted_term = self._fence.term
        if not admits:
            return False
        assignments = self._assembler.apply(message)
        self.assignments = assignments
        if self._fence.admits(assignments):
            if self._network.set_desired(assignments.network):
                self._apply_network()
            self._assign(assignments.tasks)
        return True

    def _assign(self, tasks: tuple[Task, ...]) -> None:
        if not self._tasks.has_resumed:
            found = {task_id: self._container_status(container) for task_id, container in self._containers.items()}
            for task_id in self._tasks.resume(found, [task.id for task in tasks]):
                self._erase(task_id)
        changes = self._tasks.assign(tasks)
        for machine in changes.removed:
            del self._runners[machine.task.id]
            self._erase(machine.task.id)
        self._wake_waiters()
        for machine in changes.added:
            runner = self._runners[machine.task.id] = _TaskRunner(machine, machine.step())
            self._advance(runner)

    # Tasks -------------------------------------------------------------------------------------------------

    def _advance(self, runner: _TaskRunner, result: Result | None = None) -> None:
        """Pass an operation's result to the rules and run the next operations. Without a result, begin a step."""
        while True:
            try:
                runner.operation = next(runner.operations) if result is None else runner.operations.send(result)
            except StopIteration:
                runner.operations, result = runner.machine.step(), None
                continue
            runner.generation += 1
            result = self._begin(runner, runner.operation)
            if result is None:
                return

    def _wake_waiters(self) -> None:
        """Complete the operations whose wait condition now holds."""
        for runner in list(self._runners.values()):
            result = self._immediate_result(runner, runner.operation) if runner.operation else None
            if result is not None:
                self._advance(runner, result)

    def _immediate_result(self, runner: _TaskRunner, operation: Operation) -> Result | None:
        """The operation's result if it is already complete, otherwise None."""
        task = runner.machine.task
        if operation.kind is OperationKind.AWAIT_NETWORKS and self._network.are_networks_ready(task):
            return DONE
        if (
            operation.kind is OperationKind.AWAIT_WITHDRAWAL
            and self._network.heartbeat.revision >= task.withdrawn_revision
        ):
            return DONE
        if operation.kind is OperationKind.AWAIT_RESPONSES:
            return DONE
        return Result(cancelled=True) if operation.should_cancel is not None and operation.should_cancel() else None

    def _begin(self, runner: _TaskRunner, operation: Operation) -> Result | None:
        """Start an operation, and return its result if it completes immediately."""
        result = self._immediate_result(runner, operation)
        if result is not None:
            return result
        if operation.timeout_s is not None:
            self._complete_later(runner, operation.timeout_s, lambda: self._advance(runner, Result(timed_out=True)))
        needs_engine = operation.kind in (OperationKind.CREATE, OperationKind.START)
        if needs_engine and self._clock.now < self.engine_down_until:
            self.refused.add(runner.machine.task.id)
            self._complete_later(runner, 0.0, lambda: self._fail(runner, "no engine", is_node_fault=True))
        elif operation.kind is OperationKind.PULL:
            self._complete_later(runner, self._pull_time(), lambda: self._advance(runner, DONE))
        elif operation.kind is OperationKind.CREATE:
            return self._create(runner)
        elif operation.kind is OperationKind.START:
            self._complete_later(runner, self._random.uniform(0.01, 0.3), lambda: self._start(runner))
        elif operation.kind is OperationKind.AWAIT_READINESS and self._behaviour_of(runner):
            self._await_readiness(runner, self._behaviour_of(runner))
        elif operation.kind is OperationKind.AWAIT_READINESS:
            fails = self._random.random() < self._conditions.failure
            self._complete_later(
                runner, self._random.uniform(0.0, 2.0), lambda: self._finish_healthcheck(runner, fails)
            )
        elif operation.kind is OperationKind.AWAIT_EXIT:
            self._await_exit(runner)
        elif operation.kind is OperationKind.STOP:
            return self._stop(runner)
        return None

    def _complete_later(self, runner: _TaskRunner, delay: float, complete: Callable[[], None]) -> None:
        """Complete the current operation after the delay, unless it is superseded first."""
        boots, generation = self.boots, runner.generation

        def complete_unless_cancelled() -> None:
            if (self.boots, runner.generation) == (boots, generation) and self._runners.get(
                runner.machine.task.id
            ) is runner:
                complete()

        self._clock.call_later(delay, complete_unless_cancelled)

    def _behaviour_of(self, runner: _TaskRunner) -> Behaviour | None:
        return self._conditions.behaviours.get(runner.machine.task.spec.container.image)

    def _pull_time(self) -> float:
        if self._conditions.slow_pull and self._random.random() < self._conditions.slow_pull:
            return self._random.uniform(5.0, 200.0)
        usual = self._random.choice((0.05, 0.3, 1.5)) * self._random.uniform(0.5, 1.5)
        return usual + self._conditions.pull_seconds.get(self.node_id, 0.0)

    def _create(self, runner: _TaskRunner) -> Result | None:
        task = runner.machine.task
        behaviour = self._behaviour_of(runner)
        is_missing = task.spec.container.image == BAD_IMAGE or (behaviour is not None and not behaviour.exists)
        if is_missing or self._random.random() < self._conditions.failure:
            self._complete_later(runner, 0.0, lambda: self._fail(runner, "rejected"))
            return None
        self.all_containers[task.id] = self._containers.setdefault(task.id, Container(task))
        return Result(TaskStatus(container_id=task.id))

    def _start(self, runner: _TaskRunner) -> None:
        container = self._containers[runner.machine.task.id]
        container.state = TaskState.RUNNING
        container.started_at = self._clock.now
        if behaviour := self._behaviour_of(runner):
            self._live(container, behaviour)
        self._advance(runner, Result(self._container_status(container)))

    def _live(self, container: Container, behaviour: Behaviour) -> None:
        """Let a container get ready and crash as its image does, whether or not an agent watches."""
        container.ending = TaskStatus(TaskState.FAILED, "failed")
        if not behaviour.is_healthy:
            return
        container.ready_at = self._clock.now + behaviour.boot_seconds * self._random.uniform(0.9, 1.1)
        if behaviour.lifetime < math.inf:
            crash_at = container.ready_at + behaviour.lifetime
            self._clock.call_at(crash_at, lambda: self.fail_container(container.task.id, keeps_running=False))

    def _await_readiness(self, runner: _TaskRunner, behaviour: Behaviour) -> None:
        container = self._containers[runner.machine.task.id]
        now = self._clock.now
        if not behaviour.is_healthy:
            left = max(container.started_at + behaviour.boot_seconds - now, 0.0)
            self._complete_later(runner, left, lambda: self._finish_healthcheck(runner, fails=True))
            return
        timeout = zero_loss_settings(runner.machine.task.labels).readiness_timeout
        self._complete_later(runner, timeout, lambda: runner.machine.report_not_ready("no port is open", True))
        if container.ready_at < math.inf:
            self._complete_later(runner, max(container.ready_at - now, 0.0), lambda: self._advance(runner, DONE))

    def _finish_healthcheck(self, runner: _TaskRunner, fails: bool) -> None:
        """Complete a started container's healthcheck."""
        if fails:
            container = self._containers[runner.machine.task.id]
            container.failed_at = self._clock.now
            container.exit(TaskState.FAILED, self._clock.now)
            self._fail(runner, "unhealthy")
        else:
            self._advance(runner, DONE)

    def _fail(self, runner: _TaskRunner, error: str, *, is_node_fault: bool = False) -> None:
        runner.machine.fail(runner.machine.state_after_failure(is_rejection=False), error, is_node_fault=is_node_fault)
        runner.operations = runner.machine.step()
        self._advance(runner)

    def _await_exit(self, runner: _TaskRunner) -> None:
        container = self._containers[runner.machine.task.id]
        if container.ending is None:
            container.decide_ending(self._random, self._conditions.failure, self._clock.now)
        if container.ends_at < math.inf:
            self._complete_later(
                runner, max(container.ends_at - self._clock.now, 0.0), lambda: self._exit(runner, container)
            )

    def _exit(self, runner: _TaskRunner, container: Container) -> None:
        ending = container.ending
        if ending is not None and not ending.is_running_unhealthy:
            container.exit(ending.state, self._clock.now)
        self._advance(runner, Result(ending))

    def _stop(self, runner: _TaskRunner) -> Result | None:
        container = self._containers.get(runner.machine.task.id)
        if container is None or not container.runs:
            return DONE
        self._before_stop(runner.machine.task)

        def stopped() -> None:
            container.exit(TaskState.SHUTDOWN, self._clock.now)
            self._advance(runner, DONE)

        self._complete_later(runner, self._random.uniform(0.02, 1.0), stopped)
        return None

    def _erase(self, task_id: str) -> None:
        container = self._containers.pop(task_id, None)
        if container is not None and container.runs:
            self._before_stop(container.task)
            container.exit(TaskState.SHUTDOWN, self._clock.now)
        self._tasks.forget(task_id)

    def _container_status(self, container: Container) -> TaskStatus:
        """The container's status as the engine reports it."""
        ending = container.ending
        if (
            container.runs
            and ending is not None
            and not ending.is_running_unhealthy
            and container.ends_at <= self._clock.now
        ):
            container.exit(ending.state, container.ends_at)
        process_id = 1 if container.runs else 0
        return TaskStatus(container.state, at=self._clock.now, container_id=container.task.id, process_id=process_id)

    def _report(self, task_id: str, status: TaskStatus) -> None:
        self._send(self, StatusReport(((task_id, status),)))

    # Network -----------------------------------------------------------------------------------------------

    def _apply_network(self) -> None:
        desired, boots = self._network.desired, self.boots
        if self._is_applying or desired is None or not self._network.must_apply(self._clock.now):
            return
        self._is_applying = True
        slow = self._random.random() < self._conditions.slow_network
        duration = self._random.uniform(0.5, 30.0) if slow else self._random.uniform(0.002, 0.05)
        duration += self._conditions.network_seconds.get(self.node_id, 0.0)

        def done() -> None:
            if self.boots == boots:
                self._is_applying = False
                self._finish_apply(desired)
                self._apply_network()

        self._clock.call_later(duration, done)

    def _finish_apply(self, configuration: NetworkConfiguration) -> None:
        for duration in self._kernel.apply(configuration, self._conditions.longest_connection):
            # The real agent polls continuously, but would see no change before this time.
            self._clock.call_later(duration + FLOW_POLL_INTERVAL_S, self._poll_flows)
        self._network.record_rejected(frozenset(), self._clock.now)
        self._measure_flows(configuration)
        self._wake_waiters()

    def _measure_flows(self, configuration: NetworkConfiguration) -> None:
        draining = sorted(draining_in(configuration))
        flows: Flows = tuple((task_id, 1) for task_id in draining if self.has_connections(task_id))
        if self._network.record_applied(configuration, flows):
            self._send(self, self.heartbeat)

    def _poll_flows(self) -> None:
        configuration = self._network.desired
        if configuration is not None and not self._is_applying:
            self._measure_flows(configuration)
