"""Decides a node's next step for one task, from assignment to exit, and which status to report.

`next_step` is the table, in the shape of swarmkit's `agent/exec.Do`: each step moves a task by one state. `TaskLife`
walks a task through it. `task_runner.py` does the work with the node's engine, the simulated node with a fake.

Pure: no clock, no engine.
"""

from collections.abc import Callable, Generator, Sequence
from enum import StrEnum

from msgspec import Struct

from orchestrator.model.replacing import replace
from orchestrator.model.task import Task, TaskState, TaskStatus
from orchestrator.model.zero_loss import switches_of

WITHDRAWAL_DEADLINE_S = 20.0
"""How long a stop waits for this node's own balancers, which the managers no longer wait for."""
LAST_ANSWERS_S = 10.0
"""How long a stop waits for requests that came after the managers had found the task's connections idle, at least."""
NETWORK_DEADLINE_S = 30.0
"""How long a task waits for this node to carry its networks before it is rejected."""


def named(ports: Sequence[int]) -> str:
    """TCP ports in words."""
    return f"port{'s' if len(ports) > 1 else ''} {', '.join(f'{port}/tcp' for port in ports)}"


def _doubt(task: Task, status: TaskStatus) -> str:
    """What to say of a running task that does not listen on all of its published ports; empty if it does."""
    if not status.unserved or not switches_of(task.labels).readiness:
        return ""
    others = named(status.listens_on) if status.listens_on else "no port"
    return f"nothing listens on published {named(status.unserved)}: the task listens on {others}"


class Step(StrEnum):
    """The next step of a task."""

    PREPARE = "prepare"
    """Get the image, create the container."""
    START = "start"
    """Start the container."""
    AWAIT_READINESS = "await readiness"
    """Wait until it is healthy or accepts connections."""
    AWAIT_EXIT = "await exit"
    """Watch the running container."""
    STOP = "stop"
    """End the container: stop signal, grace period, kill."""
    REST = "rest"
    """Nothing, until another order comes."""


_S = TaskState

TOWARDS_RUNNING: dict[TaskState, Step] = {
    _S.ASSIGNED: Step.PREPARE,
    _S.ACCEPTED: Step.PREPARE,
    _S.PREPARING: Step.PREPARE,
    _S.READY: Step.START,
    _S.STARTING: Step.AWAIT_READINESS,
    _S.RUNNING: Step.AWAIT_EXIT,
}


def next_step(observed: TaskState, ordered: TaskState) -> Step:
    """The step for a task observed in one state and ordered into another."""
    if observed.is_terminal:
        return Step.REST
    # A job's task is ordered to be complete: it runs like any other, but is not stopped.
    if ordered > _S.COMPLETE:
        return Step.STOP
    if observed is _S.READY and ordered is _S.READY:
        return Step.REST
    return TOWARDS_RUNNING[observed]


def resumed_state(assigned: TaskState, container: TaskState | None) -> TaskState:
    """The state in which an agent that has just started takes up a task.

    `assigned` is what the managers know, `container` what the engine shows (None: there is no container). A task
    never goes back, so the later of both counts. If the container runs but nobody has called the task running, it has
    yet to pass the readiness gate. If there should be a container and there is none, the task has failed.
    """
    if assigned.is_terminal:
        return assigned
    if container is None:
        return _S.FAILED if assigned >= _S.STARTING else _S.ASSIGNED
    if container is _S.RUNNING and assigned < _S.RUNNING:
        return _S.STARTING
    return max(assigned, container)


def first_status(task: Task, found: TaskStatus | None, now: float) -> TaskStatus:
    """The status in which an agent takes up an assigned task; `found` is what the engine showed when it started."""
    if task.status.state.is_terminal:
        # It may still run: the daemon can have ended after it reported the failure and before it stopped the task.
        return replace(task.status, still_runs=found is not None and found.state is _S.RUNNING)
    state = resumed_state(task.status.state, found.state if found else None)
    known = found.listening_on(task.status.listens_on, task.status.unserved) if found else task.status
    if state is _S.FAILED and not known.state.is_terminal:
        return replace(known, state=state, message="finished", error="the container is gone", at=now)
    # What was said of one that runs, its unserved ports, is still true.
    return replace(known, state=state, error=task.status.error if state is _S.RUNNING else known.error)


class Work(StrEnum):
    """What a node does or waits for, as part of a step."""

    AWAIT_NETWORKS = "await networks"
    """Wait until the node carries the task's networks."""
    GATHER = "gather"
    """Write the task's files, pull its image: may take minutes."""
    CREATE = "create"
    """Create the container."""
    START = "start"
    """Start it."""
    AWAIT_READINESS = "await readiness"
    """Wait until it is ready, or has ended."""
    AWAIT_EXIT = "await exit"
    """Wait until it has ended or turns unhealthy."""
    AWAIT_END = "await end"
    """Wait until it has ended, healthy or not."""
    AWAIT_WITHDRAWAL = "await withdrawal"
    """Wait until this node's own balancers send nothing to the task any more."""
    AWAIT_ANSWERS = "await answers"
    """Wait until no request is in hand."""
    STOP = "stop"
    """Stop the container."""
    REST = "rest"
    """Wait for another order."""


class Todo(Struct, frozen=True):
    """Work to do now."""

    work: Work
    limit_s: float | None = None
    """Seconds after which the work is given up."""
    is_moot: Callable[[], bool] | None = None
    """Whether the work is pointless by now: to be asked when the assignment changes. None: it is never broken off."""


class Result(Struct, frozen=True):
    """How the work ended."""

    status: TaskStatus | None = None
    """What the engine then shows of the container, where the work is about that."""
    is_moot: bool = False
    is_late: bool = False


DONE = Result()
Todos = Generator[Todo, Result, None]
"""The work of one step, piece by piece. What is sent in is how the last piece ended."""


class TaskLife:
    """One task. `now` gives the time in seconds since the epoch; `report` is told every new status."""

    def __init__(
        self, task: Task, status: TaskStatus, *, now: Callable[[], float], report: Callable[[TaskStatus], None]
    ) -> None:
        self.task = task
        self.status = status
        self._now = now
        self._report = report

    def step(self) -> Todos:
        """The next step. Breaking it off does no harm: the following call begins it anew."""
        if self.status.still_runs:
            return self._stop_once_released()
        step = next_step(self.status.state, self.task.ordered_state)
        if step is Step.PREPARE:
            return self._prepare()
        if step is Step.START:
            return self._start()
        if step is Step.AWAIT_READINESS:
            return self._await_readiness()
        if step is Step.AWAIT_EXIT:
            return self._await_exit()
        return self._stop() if step is Step.STOP else self._rest()

    def explain(self, reason: str, is_late: bool) -> None:
        """Say what a task that is not ready waits for. Once it is late, its update goes no further."""
        status = self.status
        late, early = replace(status, error=reason), replace(status, message=f"starting: {reason}")
        self._put(late if is_late else early)

    def note_ports(self, ports: tuple[int, ...]) -> None:
        """Remember on which ports it accepts connections, for the tasks after it, and name those that nobody serves."""
        status = self.status.listening_on(ports, [port for port in self.task.published_targets if port not in ports])
        status = replace(status, error=_doubt(self.task, status))
        if self.status.state is _S.RUNNING and status != self.status:
            self._put(status)
        self.status = status

    def state_after_failure(self, *, is_rejection: bool) -> TaskState:
        """REJECTED if it never started, else FAILED: its container may run, and is to be stopped before `fail`."""
        return _S.REJECTED if is_rejection or self.status.state < _S.STARTING else _S.FAILED

    def fail(self, state: TaskState, error: str) -> None:
        """The task is over, as `state_after_failure` says."""
        self.status = replace(self.status, error=error, still_runs=False)
        self._observe(state, "preparing" if state is _S.REJECTED else "starting")

    def _prepare(self) -> Todos:
        self._observe(_S.PREPARING, "preparing")
        # All that takes long is broken off when the task is to stop: the one that follows it waits for that.
        carried = yield Todo(Work.AWAIT_NETWORKS, NETWORK_DEADLINE_S, self._is_to_stop)
        if carried.is_late:
            self.fail(_S.REJECTED, f"the task's networks are not ready on the node after {NETWORK_DEADLINE_S:g}s")
        if carried.is_late or carried.is_moot or (yield Todo(Work.GATHER, is_moot=self._is_to_stop)).is_moot:
            return
        created = (yield Todo(Work.CREATE)).status
        self.status = replace(self.status, container_id=created.container_id if created else "")
        self._observe(_S.READY, "prepared")

    def _start(self) -> Todos:
        self._observe(_S.STARTING, "starting")
        started = (yield Todo(Work.START)).status or self.status
        started = started.listening_on(self.status.listens_on, self.status.unserved)
        self._put(replace(started, state=_S.STARTING, message="starting", at=self._now()))

    def _await_readiness(self) -> Todos:
        result = yield Todo(Work.AWAIT_READINESS, is_moot=self._is_to_stop)
        if result.status is not None:
            self._end(result.status)
        elif not result.is_moot:
            self._observe(_S.RUNNING, "started")

    def _await_exit(self) -> Todos:
        result = yield Todo(Work.AWAIT_EXIT, is_moot=self._is_to_stop)
        if result.status is not None:
            self._end(result.status)

    def _stop(self) -> Todos:
        yield from self._stop_unbalanced()
        self._observe(_S.SHUTDOWN, "shutdown")

    def _stop_once_released(self) -> Todos:
        """Stop a task that failed by its health: it still answers, and so is drained like one stopped by plan."""
        timeout_s = WITHDRAWAL_DEADLINE_S + switches_of(self.task.labels).drain_timeout
        yield Todo(Work.AWAIT_END, timeout_s, self._is_released)
        yield from self._stop_unbalanced()
        self._put(replace(self.status.without_published_ports, still_runs=False, process_id=0))

    def _stop_unbalanced(self) -> Todos:
        """The last step of a withdrawal: `control/withdrawal.py` has those before it."""
        # After a time without managers, one message may bring both the stop and the change for this node's balancers.
        yield Todo(Work.AWAIT_WITHDRAWAL, WITHDRAWAL_DEADLINE_S)
        # A client with an idle connection may have sent a request since. What is cut off on purpose is not waited for.
        switches = switches_of(self.task.labels)
        if self.status.process_id and not self.task.cut_off and switches.drain:
            # The managers have not waited for the latest requests of clients that repeat theirs (`network_follower`).
            timeout_s = max(LAST_ANSWERS_S, switches.drain_timeout) if switches.repeats_requests else LAST_ANSWERS_S
            yield Todo(Work.AWAIT_ANSWERS, timeout_s)
        yield Todo(Work.STOP)

    def _rest(self) -> Todos:
        state = self.status.state
        yield Todo(Work.REST, is_moot=lambda: next_step(state, self.task.ordered_state) is not Step.REST)

    def _is_to_stop(self) -> bool:
        return next_step(self.status.state, self.task.ordered_state) is Step.STOP

    def _is_released(self) -> bool:
        return self.task.is_released

    def _end(self, ending: TaskStatus) -> None:
        self.status = replace(self.status, error=ending.error, exit_code=ending.exit_code, still_runs=ending.still_runs)
        if not ending.still_runs:
            self.status = replace(self.status.without_published_ports, process_id=0)
        self._observe(ending.state, ending.message)

    def _observe(self, state: TaskState, message: str) -> None:
        self._put(replace(self.status, state=state, message=message, at=self._now()))

    def _put(self, status: TaskStatus) -> None:
        self.status = status
        self._report(status)
