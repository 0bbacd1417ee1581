"""Decides a node's next step for one task, from assignment to exit, and which status to report.

`next_step` is the table, in the shape of swarmkit's `agent/exec.Do`: each step moves a task by one state.
`TaskStateMachine` yields each step's operations. `task_runner.py` executes them with the node's engine, and the
simulated node with a fake.

Pure: no clock, no engine.
"""

from collections.abc import Callable, Generator, Sequence
from enum import StrEnum

from msgspec import Struct

from orchestrator.model.replacing import replace
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.model.zero_loss import DrainReport, zero_loss_settings

WITHDRAWAL_TIMEOUT_S = 20.0
"""How long a stop waits for this node's own load balancers, which the managers no longer wait for."""
IN_FLIGHT_TIMEOUT_S = 10.0
"""The minimum timeout for requests that arrived after the managers found the task's connections idle."""
NETWORK_TIMEOUT_S = 30.0
"""How long a task waits for its networks to be set up on this node before it is rejected."""


def format_ports(ports: Sequence[int]) -> str:
    """Format TCP ports for a message."""
    return f"port{'s' if len(ports) > 1 else ''} {', '.join(f'{port}/tcp' for port in ports)}"


def _closed_ports_error(task: Task, status: TaskStatus) -> str:
    """Describe the published ports on which a running task does not listen; empty if there are none."""
    if not status.closed_ports or not zero_loss_settings(task.labels).readiness:
        return ""
    listening = format_ports(status.listening_ports) if status.listening_ports else "no port"
    return f"nothing listens on published {format_ports(status.closed_ports)}: the task listens on {listening}"


class Step(StrEnum):
    """The next step of a task."""

    PREPARE = "prepare"
    """Pull the image and create the container."""
    START = "start"
    """Start the container."""
    AWAIT_READINESS = "await readiness"
    """Wait until the container is healthy or accepts connections."""
    AWAIT_EXIT = "await exit"
    """Watch the running container."""
    STOP = "stop"
    """Stop the container: stop signal, grace period, kill."""
    IDLE = "idle"
    """Do nothing until the desired state changes."""


_S = TaskState

TOWARDS_RUNNING: dict[TaskState, Step] = {
    _S.ASSIGNED: Step.PREPARE,
    _S.ACCEPTED: Step.PREPARE,
    _S.PREPARING: Step.PREPARE,
    _S.READY: Step.START,
    _S.STARTING: Step.AWAIT_READINESS,
    _S.RUNNING: Step.AWAIT_EXIT,
}


def next_step(observed: TaskState, desired: TaskState) -> Step:
    """Return the step that moves a task from its observed state towards `Task.dispatched_state`."""
    if observed.is_terminal:
        return Step.IDLE
    # A job task's desired state is COMPLETE: it runs like any other task, but is not stopped.
    if desired > _S.COMPLETE:
        return Step.STOP
    if observed is _S.READY and desired is _S.READY:
        return Step.IDLE
    return TOWARDS_RUNNING[observed]


def resumed_state(assigned: TaskState, container: TaskState | None) -> TaskState:
    """Return the state in which a restarted agent resumes a task.

    `assigned` is the state that the managers know, `container` the state that the engine reports (None: no container).
    Task states only advance, so the later one wins. A running container that was never reported as running must still
    pass the readiness gate. If the container should exist and does not, the task has failed.
    """
    if assigned.is_terminal:
        return assigned
    if container is None:
        return _S.FAILED if assigned >= _S.STARTING else _S.ASSIGNED
    if container is _S.RUNNING and assigned < _S.RUNNING:
        return _S.STARTING
    return max(assigned, container)


def first_status(task: Task, found: TaskStatus | None, now: float) -> TaskStatus:
    """Return an assigned task's initial status. `found` is what the engine reported when the agent started."""
    if task.status.state.is_terminal:
        # The container may still run: the daemon may have exited between reporting the failure and stopping the task.
        return replace(task.status, is_running_unhealthy=found is not None and found.state is _S.RUNNING)
    state = resumed_state(task.status.state, found.state if found else None)
    known = found.with_listening_ports(task.status.listening_ports, task.status.closed_ports) if found else task.status
    known = replace(known, is_node_fault=state.is_terminal)
    if state is _S.FAILED and not known.state.is_terminal:
        return replace(known, state=state, message="finished", error="the container is gone", at=now)
    # A running task's error, which lists its closed ports, is still valid.
    return replace(known, state=state, error=task.status.error if state is _S.RUNNING else known.error)


class OperationKind(StrEnum):
    """One operation or wait within a step."""

    AWAIT_NETWORKS = "await networks"
    """Wait until the task's networks are set up on the node."""
    PULL = "pull"
    """Write the task's files and pull its image. This may take minutes."""
    CREATE = "create"
    """Create the container."""
    START = "start"
    """Start the container."""
    AWAIT_READINESS = "await readiness"
    """Wait until the container is ready or has exited."""
    AWAIT_EXIT = "await exit"
    """Wait until the container exits or becomes unhealthy."""
    AWAIT_EXIT_IGNORING_HEALTH = "await exit ignoring health"
    """Wait until the container exits, regardless of its health."""
    AWAIT_WITHDRAWAL = "await withdrawal"
    """Wait until this node's load balancers no longer route to the task."""
    AWAIT_RESPONSES = "await responses"
    """Wait until no request is in flight."""
    STOP = "stop"
    """Stop the container."""
    IDLE = "idle"
    """Wait until the desired state changes."""


class Operation(Struct, frozen=True):
    """An operation for the caller to execute."""

    kind: OperationKind
    timeout_s: float | None = None
    """The operation's timeout, in seconds."""
    should_cancel: Callable[[], bool] | None = None
    """Whether to cancel the operation, evaluated whenever the assignment changes. None: it is never cancelled."""


class Result(Struct, frozen=True):
    """The outcome of an operation."""

    status: TaskStatus | None = None
    """The container's status afterwards, for operations on the container."""
    cancelled: bool = False
    timed_out: bool = False


DONE = Result()
Operations = Generator[Operation, Result, None]
"""Yields the operations of one step. The caller sends back the result of each."""


class TaskStateMachine:
    """One task's state machine. `now` returns seconds since the epoch; `report` receives every new status."""

    def __init__(
        self, task: Task, status: TaskStatus, *, now: Callable[[], float], report: Callable[[TaskStatus], None]
    ) -> None:
        self.task = task
        self.status = status
        self._now = now
        self._report = report
        self._ready_at: float | None = None
        self._has_started = bool(status.process_id)
        self._drain_clauses: list[str] = []

    def step(self) -> Operations:
        """Return the next step. It is safe to cancel: the next call restarts it."""
        if self.status.is_running_unhealthy:
            return self._stop_once_released()
        step = next_step(self.status.state, self.task.dispatched_state)
        if step is Step.PREPARE:
            return self._prepare()
        # STARTING is reported before the container starts, and the agent may have died in between.
        if step is Step.START or (step is Step.AWAIT_READINESS and not self._has_started):
            return self._start()
        if step is Step.AWAIT_READINESS:
            return self._await_readiness()
        if step is Step.AWAIT_EXIT:
            return self._await_exit()
        return self._stop() if step is Step.STOP else self._idle()

    def report_not_ready(self, reason: str, timed_out: bool) -> None:
        """Report why the task is not ready. After the readiness timeout (`timed_out`), its update stops."""
        status = self.status
        timed_out_status, waiting_status = replace(status, error=reason), replace(status, message=f"starting: {reason}")
        self._set_status(timed_out_status if timed_out else waiting_status)

    def record_drain(self, report: DrainReport) -> None:
        """Report the end of the drain at once, because a removed task is never listed in its last state."""
        self._drain_clauses += report.clauses
        if report.clauses:
            self._set_status(replace(self.status, message="; ".join([self.status.message, *report.clauses])))

    def record_ports(self, ports: tuple[int, ...]) -> None:
        """Record the task's listening ports for later tasks, and report published ports without a listener."""
        status = self.status.with_listening_ports(
            ports, [port for port in self.task.tcp_target_ports if port not in ports]
        )
        status = replace(status, error=_closed_ports_error(self.task, status))
        if self.status.state is _S.RUNNING and status != self.status:
            self._set_status(status)
        self.status = status

    def state_after_failure(self, *, is_rejection: bool) -> TaskState:
        """REJECTED if the task never started, else FAILED. Stop a FAILED task's container before calling `fail`."""
        return _S.REJECTED if is_rejection or self.status.state < _S.STARTING else _S.FAILED

    def fail(self, state: TaskState, error: str, *, is_node_fault: bool = False) -> None:
        """Move the task to the terminal state that `state_after_failure` returned."""
        self.status = replace(self.status, error=error, is_running_unhealthy=False, is_node_fault=is_node_fault)
        self._observe(state, "preparing" if state is _S.REJECTED else "starting")

    def _prepare(self) -> Operations:
        self._observe(_S.PREPARING, "preparing")
        # Slow operations are cancelled when the task must stop, because its replacement waits for that.
        networks = yield Operation(OperationKind.AWAIT_NETWORKS, NETWORK_TIMEOUT_S, self._must_stop)
        if networks.timed_out:
            self.fail(_S.REJECTED, f"the task's networks are not ready on the node after {NETWORK_TIMEOUT_S:g}s")
        if (
            networks.timed_out
            or networks.cancelled
            or (yield Operation(OperationKind.PULL, should_cancel=self._must_stop)).cancelled
        ):
            return
        created = (yield Operation(OperationKind.CREATE)).status
        self.status = replace(self.status, container_id=created.container_id if created else "")
        self._observe(_S.READY, "prepared")

    def _start(self) -> Operations:
        self._observe(_S.STARTING, "starting")
        started = (yield Operation(OperationKind.START)).status or self.status
        self._has_started = True
        started = started.with_listening_ports(self.status.listening_ports, self.status.closed_ports)
        self._set_status(replace(started, state=_S.STARTING, message="starting", at=self._now()))

    def _await_readiness(self) -> Operations:
        result = yield Operation(OperationKind.AWAIT_READINESS, should_cancel=self._must_stop)
        if result.status is not None:
            self._record_exit(result.status)
        elif not result.cancelled:
            self._ready_at = self._now()
            self._observe(_S.RUNNING, "started")

    def _await_exit(self) -> Operations:
        result = yield Operation(OperationKind.AWAIT_EXIT, should_cancel=self._must_stop)
        if result.status is not None:
            self._record_exit(result.status)

    def _stop(self) -> Operations:
        yield from self._drain_and_stop()
        self._observe(_S.SHUTDOWN, "; ".join(["shutdown", *self._drain_clauses]))

    def _stop_once_released(self) -> Operations:
        """Stop a task that failed its healthcheck. It may still serve requests, so it is drained like any other."""
        timeout_s = WITHDRAWAL_TIMEOUT_S + zero_loss_settings(self.task.labels).drain_timeout
        yield Operation(OperationKind.AWAIT_EXIT_IGNORING_HEALTH, timeout_s, self._is_released)
        yield from self._drain_and_stop()
        self._set_status(replace(self.status.without_published_ports, is_running_unhealthy=False, process_id=0))

    def _drain_and_stop(self) -> Operations:
        """Run the last step of a withdrawal; `control/withdrawal.py` has the earlier steps."""
        # After a manager outage, one message may bring both the stop and the change to this node's load balancers.
        yield Operation(OperationKind.AWAIT_WITHDRAWAL, WITHDRAWAL_TIMEOUT_S)
        # An idle connection may have received a request in the meantime. A drain timeout skips this wait.
        settings = zero_loss_settings(self.task.labels)
        if self.status.process_id and not self.task.dropped_connections and settings.drain:
            # The managers do not wait for the most recent requests of busy clients (`network_reconciler`).
            yield Operation(OperationKind.AWAIT_RESPONSES, max(IN_FLIGHT_TIMEOUT_S, settings.drain_timeout))
        yield Operation(OperationKind.STOP)

    def _idle(self) -> Operations:
        state = self.status.state
        yield Operation(
            OperationKind.IDLE, should_cancel=lambda: next_step(state, self.task.dispatched_state) is not Step.IDLE
        )

    def _must_stop(self) -> bool:
        return next_step(self.status.state, self.task.dispatched_state) is Step.STOP

    def _is_released(self) -> bool:
        return self.task.is_released

    def _record_exit(self, exit_status: TaskStatus) -> None:
        self.status = replace(
            self.status,
            error=exit_status.error,
            exit_code=exit_status.exit_code,
            is_running_unhealthy=exit_status.is_running_unhealthy,
            run_seconds=None if self._ready_at is None else self._now() - self._ready_at,
        )
        if not exit_status.is_running_unhealthy:
            self.status = replace(self.status.without_published_ports, process_id=0)
        self._observe(exit_status.state, exit_status.message)

    def _observe(self, state: TaskState, message: str) -> None:
        self._set_status(replace(self.status, state=state, message=message, at=self._now()))

    def _set_status(self, status: TaskStatus) -> None:
        self.status = status
        self._report(status)
