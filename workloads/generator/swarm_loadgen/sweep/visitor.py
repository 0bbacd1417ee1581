"""One user of a Locust file, who runs each of its tasks once in each sweep, and keeps its session between them."""

from __future__ import annotations

import dataclasses
import functools
import time
from collections.abc import Callable, Collection, Mapping
from typing import Any, NamedTuple

import gevent
from gevent.pool import Group
from locust import TaskSet
from locust import exception as errors
from locust.env import Environment
from locust.user.task import LOCUST_STATE_RUNNING, LOCUST_STATE_STOPPING, DefaultTaskSet

from swarm_loadgen import patches
from swarm_loadgen.record import ANSWERED, ClientRecord
from swarm_loadgen.sweep.connections import close_connections
from swarm_loadgen.sweep.context import SweepContext, spawn_in
from swarm_loadgen.sweep.messages import FAILING_SECONDS, START, TASK_SECONDS, Step, is_rate_limited, lacks_account
from swarm_loadgen.sweep.sessions import share_session
from swarm_loadgen.sweep.task_tree import Node
from swarm_loadgen.sweep.think_time import ThinkTime, is_write
from swarm_loadgen.targets import Target
from swarm_loadgen.user_file.task_errors import TaskErrors

_STOPS = (errors.StopUser, getattr(errors, "StopTest", errors.StopUser), SystemExit)  # older Locusts lack StopTest
_RETRIES = 10
_IDLE_SECONDS = 0.1
"""A task that takes longer without a request is not tried again: it sleeps, or uses a client of its own."""
_SEQUENCE_ATTEMPTS = 3
_MAX_USERS = 100  # per visitor and sweep
_MAX_SCHEDULED = 20
_MAX_RECORDS = 10_000  # per step
_RATE_LIMIT_WAITS = (1, 2, 4, 8, 16, 32)
"""Together, they outlast a limit for each minute."""
_PATIENT_SECONDS = 10.0
"""Later in a sweep, a user skips the sleep after a task's last request. Early on, the next task may need that time."""

Recording = Callable[[Step, Mapping[str, Any]], ClientRecord]
"""Converts a `request` event of a step."""


@dataclasses.dataclass
class Habits:
    """What the visitors of a file have learned about its steps, by their names."""

    logins: set[str] = dataclasses.field(default_factory=set)
    """The starts that have sent a request."""
    sleepers: set[str] = dataclasses.field(default_factory=set)
    """The tasks that have failed with shortened sleeps."""
    sleepless: set[str] = dataclasses.field(default_factory=set)
    """The tasks that have passed with shortened sleeps."""
    stoppers: set[str] = dataclasses.field(default_factory=set)
    """The tasks that stop their user, such as a logout."""
    senders: set[str] = dataclasses.field(default_factory=set)
    """The tasks that have sent a request."""
    unreachable: set[str] = dataclasses.field(default_factory=set)
    """The tasks that have never sent a request, not even directly after each other task."""
    requests: dict[str, int] = dataclasses.field(default_factory=dict)
    """The tasks that have passed, each with its highest number of requests."""
    blocked: set[str] = dataclasses.field(default_factory=set)
    """The starts that have waited for an account in vain."""
    waits_for_limits: bool = True
    """False once a rate limit has outlasted the longest wait. A new user then takes over."""
    limited: set[str] = dataclasses.field(default_factory=set)
    """The tasks that get 429 for a new user too."""
    lenders: list[Any] = dataclasses.field(default_factory=list)
    """The load's users. The one whose session was shared last comes last."""
    limit_factor: int = 1


class Span(NamedTuple):
    """The tasks that continue on a second target, each with the number of requests before that."""

    switches: Mapping[str, int]
    target: Target | None


_NO_SPAN = Span({}, None)


class _UserStopped(Exception):
    """Ends the visit of a user whose session may have ended."""


class _UserGroup(Group):  # type: ignore[misc]
    """Lets `User.stop(force=True)` end the task instead of the sweep's greenlet."""

    def killone(self, greenlet: Any, *arguments: Any, **keywords: Any) -> None:
        if greenlet is gevent.getcurrent():
            raise errors.StopUser
        super().killone(greenlet, *arguments, **keywords)


class Visitor:
    """It runs the tasks itself: Locust's loop would pick them at random, wait, and log their exceptions."""

    def __init__(
        self, tree: Node, cohort: str, environment: Environment, user_file: str, record: Recording, habits: Habits
    ) -> None:
        self.steps: list[Step] = []
        """Those of the latest sweep."""
        self.has_given_up = False
        self._tree = tree
        self._cohort = cohort
        self._environment = environment
        self._record = record
        self._errors = TaskErrors(user_file)
        self._habits = habits
        self._context = SweepContext(self._on_request, sleep_length=self._sleep_length)
        self._think_time = ThinkTime(is_needed=True)
        self._silent_logins: set[str] = set()
        self._interrupting: set[str] = set()
        """The tasks that have left their set."""
        self._user: Any = None
        self._starting_user: Any = None
        self._span = _NO_SPAN
        self._first_target: Target | None = None
        self._sets: dict[Node, Any] = {}
        """The started task sets. They last until they interrupt themselves, so a login in `on_start` lasts too."""
        self._skipped: Collection[str] = ()
        self._step: Step | None = None
        self._last_task = ""
        self._is_returning = False
        self._step_stopped_user = False
        self._first_live_step = 0
        self._is_in_sequence = False
        self._is_retired = False

    @property
    def user(self) -> Any:
        """None until it has started."""
        return self._user

    @property
    def live_steps(self) -> list[Step]:
        """The steps of the latest sweep whose user has not been stopped since."""
        return self.steps[self._first_live_step :]

    def start_sweep(
        self, skipped: Collection[str], target: Target | None, last_task: str, span: Span = _NO_SPAN
    ) -> gevent.Greenlet[Any, Any]:
        """Start to run the tasks. Of those that are known to stop their user, only `last_task` runs."""
        self.steps = []
        self.has_given_up = False
        self._first_live_step = 0
        self._skipped = skipped
        self._last_task = last_task
        self._span = span
        self._context.target = self._first_target = target
        return spawn_in(self._context, self._sweep)

    def redirect(self, target: Target | None) -> None:
        self._context.target = target

    def retire(self) -> None:
        """Begin no further task."""
        self._is_retired = True

    def end_sweep(self) -> None:
        self._step = None
        self._close_connections()

    def _switch_to(self, target: Target | None) -> None:
        self._close_connections()
        self._context.target = target

    def _close_connections(self) -> None:
        for holder in filter(None, (self._user or self._starting_user, *self._sets.values())):
            for attribute in list(vars(holder).values()):
                close_connections(attribute)

    def _sweep(self) -> None:
        """Run the tasks. Only a run shows that a task stops its user, so a new user then starts over without it."""
        for _ in range(_MAX_USERS):
            try:
                self._run_user()
            except _UserStopped:
                self._drop_user()
            else:
                return
            if any(step.task == self._last_task for step in self.steps):
                return

    def _drop_user(self) -> None:
        self.end_sweep()
        self._user = None
        self._sets.clear()
        self._silent_logins.clear()
        self._first_live_step = len(self.steps)

    def _is_due(self, node: Node) -> bool:
        return node.contains(self._last_task) or not node.is_skipped({*self._skipped, *self._habits.stoppers})

    def _run_user(self) -> None:
        if not self._is_due(self._tree):
            return
        self._is_returning = self._user is not None
        if self._user is None:
            self._start(self._tree, self._start_user)
        if self._user is not None:
            self._user._greenlet = gevent.getcurrent()
            self._visit(self._tree, self._user)

    def _start(self, node: Node, action: Callable[[], None]) -> None:
        """A start keeps its sleeps, because another try would take another account."""
        name = f"{node.name}.{START}"
        self._silent_logins.discard(name)
        self._think_time = ThinkTime(is_needed=True)
        is_user = node is self._tree
        step = self._run(name, self._create_user if name in self._habits.blocked else action)
        is_silent = not step.records and (node not in self._sets or name in self._habits.logins)
        if is_user and (is_silent or lacks_account(step)) and self._borrow_session():
            self._habits.blocked |= {name} if step.is_cut else set()
            step.lacks_login = True
            step.is_cut = False
        elif step.records:
            self._habits.logins.add(name)
        elif name in self._habits.logins and node in self._sets:
            self._silent_logins.add(name)

    def _borrow_session(self) -> bool:
        lenders = self._habits.lenders
        lender = next((each for each in lenders if type(each) is self._tree.task), None)
        if lender is None or not share_session(lender, self._starting_user):
            return False
        lenders.append(lenders.pop(lenders.index(lender)))
        self._admit_user()
        return True

    def _start_user(self) -> None:
        self._create_user()
        self._starting_user.on_start()
        self._admit_user()

    def _admit_user(self) -> None:
        self._user = self._starting_user
        self._sets[self._tree] = self._user._taskset_instance

    def _create_user(self) -> None:
        user = self._tree.task.__new__(self._tree.task)
        # A class may share one pool of connections among its users, and so with the load.
        user.pool_manager = user.client_pool = None
        user.__init__(self._environment)
        user._state = LOCUST_STATE_RUNNING
        user._group = _UserGroup()
        user._greenlet = gevent.getcurrent()
        user._taskset_instance = _without_waits(DefaultTaskSet(user))
        self._starting_user = user

    def _start_set(self, node: Node, parent: Any) -> None:
        tasks = _without_waits(node.task(parent))
        tasks.on_start()
        self._sets[node] = tasks

    def _visit(self, node: Node, parent: Any) -> None:
        """Run the tasks of a user or a task set. `parent` is the user, or the enclosing set."""
        children = [child for child in node.children or () if self._is_due(child)]
        if node.is_sequence:
            # A sequence may leave early at random.
            for _ in range(_SEQUENCE_ATTEMPTS):
                if self._run_sequence(node, children, parent):
                    return
            return
        last = [child for child in children if child.contains(self._last_task)]
        others = [child for child in children if child not in last]
        self._reach(node, others, parent)
        self._reach(node, last, parent)

    def _reach(self, node: Node, children: list[Node], parent: Any) -> None:
        """Run these tasks, and retry those that send nothing."""
        idle = children
        # A task may send nothing until another one has run, or only at random.
        for _ in range(_RETRIES):
            idle = [child for child in idle if self._is_idle(node, child, parent)]
        idle = [child for child in idle if not child.is_silent and child.name not in self._habits.unreachable]
        # A third task may have undone the precondition, as a delete does after a create.
        for _ in range(_RETRIES):
            remaining = self._retry_after_each_task(node, idle, parent)
            if remaining == idle:
                break
            idle = remaining
        self._habits.unreachable |= {child.name for child in idle} - self._habits.senders

    def _retry_after_each_task(self, node: Node, idle: list[Node], parent: Any) -> list[Node]:
        """Repeat the set's successful tasks, each followed by the `idle` ones. Return those that stay idle."""
        children = {child.name: child for child in node.children or ()}
        passed = [step.task for step in self.live_steps if step.records and not step.is_cut and not has_failed(step)]
        for name in dict.fromkeys(passed):
            # Another start of the set may take another account.
            if idle and name in children and name not in self._interrupting:
                self._run_child(node, children[name], parent)
                idle = [child for child in idle if self._is_idle(node, child, parent)]
        return idle

    def _run_sequence(self, node: Node, children: list[Node], parent: Any) -> bool:
        """Return whether it has reached its last task."""
        for position, child in enumerate(children, 1):
            self._run_child(node, child, parent)
            if node not in self._sets:
                return position == len(children)
        return True

    def _is_idle(self, node: Node, child: Node, parent: Any) -> bool:
        """Run a task, and return whether it is worth another try. Of its silent tries, only the last is reported."""
        kept = [step for step in self.live_steps if step.task != child.name or (step.records and has_failed(step))]
        self.steps[self._first_live_step :] = kept
        began = time.monotonic()
        step = self._run_child(node, child, parent)
        is_silent = step is not None and not step.records and not self._think_time.shortened
        return is_silent and node in self._sets and time.monotonic() - began < _IDLE_SECONDS

    def _run_child(self, node: Node, child: Node, parent: Any) -> Step | None:
        """Return the step of a task; None for a nested set, if the task's own set did not start, or after giving up."""
        if node not in self._sets:
            self._start(node, functools.partial(self._start_set, node, parent))
        if node not in self._sets or self._is_retired:
            return None
        failed = [step for step in self.steps if step.is_cut or has_failed(step)]
        seconds = sum(step.ended - step.began for step in failed if step.task in self._habits.requests)
        if seconds > FAILING_SECONDS * self._habits.limit_factor:
            self.has_given_up = True
            return None
        if child.children is None:
            return self._run_task(node, child, parent)
        self._visit(child, self._user if node is self._tree else self._sets[node])
        return None

    def _run_task(self, node: Node, child: Node, parent: Any) -> Step | None:
        """Run a task, record its habits, and return its step. Raises _UserStopped."""
        previous = [step for step in self.steps[-1:] if not step.is_start]
        follows_write = any(is_write(record) for step in previous for record in step.records)
        self._think_time = ThinkTime(is_needed=follows_write or child.name in self._habits.sleepers)
        self._is_in_sequence = node.is_sequence
        step = self._run_within_rate_limit(node, child)
        if step.records and not (step.is_cut or has_failed(step)):
            self._habits.requests[child.name] = max(len(step.records), self._habits.requests.get(child.name, 0))
        is_stopper = self._step_stopped_user and self._is_stopper(child, step)
        if step.records:
            self._habits.senders.add(child.name)
            self._habits.unreachable.discard(child.name)
        needs_sleeps = self._think_time.shortened and has_failed(step)
        # A task that fails with shortened sleeps runs again with its own, and keeps them from then on.
        if needs_sleeps:
            self._habits.sleepers.add(child.name)
            step.may_need_sleeps = not self._think_time.has_earlier_failure
            if step.may_need_sleeps and self._is_explained_by_pace(step):
                self.steps.pop()
        elif self._think_time.shortened and step.records:
            self._habits.sleepless.add(child.name)
        if is_stopper:
            self._habits.stoppers.add(child.name)
            raise _UserStopped
        return self._run_child(node, child, parent) if needs_sleeps else step

    def _run_within_rate_limit(self, node: Node, child: Node) -> Step:
        """A sweep skips the waits between tasks, so it meets limits that the file's own users do not."""
        habits = self._habits
        run = functools.partial(self._run, child.name, functools.partial(self._execute, node, child))
        step = run()
        for seconds in _RATE_LIMIT_WAITS if habits.waits_for_limits else ():
            if not is_rate_limited(step) or node not in self._sets or self._is_retired:
                return step
            self._step = None
            self.steps.pop()
            gevent.sleep(seconds)
            step = run()
        if not is_rate_limited(step):
            return step
        habits.waits_for_limits = False
        if node is self._tree and child.name not in habits.limited and not self._is_retired:
            self._close_connections()
            self._sets = {node: self._sets[node]}
            self.steps.pop()
            self._start(node, self._start_user)
            step = run()
        habits.limited |= {child.name} if is_rate_limited(step) else set()
        return step

    def _is_explained_by_pace(self, step: Step) -> bool:
        """Return whether the shortened sleeps explain the step's failure."""
        # If the task has passed at this pace before, the release may be at fault.
        return is_rate_limited(step) or step.task not in self._habits.sleepless

    def _is_stopper(self, child: Node, step: Step) -> bool:
        """Whether a task that has just stopped its user does so as a rule."""
        if child.name in self._habits.stoppers:
            return True
        # It may be giving up at a fault of the release, which the same user must be able to repeat.
        if child.name in self._habits.senders:
            return False
        # A logout may only discard a token.
        return bool(step.records) or not (child.is_silent or self._is_returning)

    def _execute(self, node: Node, child: Node) -> None:
        tasks = self._sets[node]
        try:
            tasks.execute_task(child.task)
            for _ in range(_MAX_SCHEDULED):
                if tasks._task_queue:
                    tasks.execute_next_task()
        except errors.InterruptTaskSet:
            if node is not self._tree:
                self._interrupting.add(child.name)
                self._leave(node)

    def _leave(self, node: Node) -> None:
        for child in node.children or ():
            self._sets.pop(child, None)
        self._sets.pop(node).on_stop()

    def _run(self, name: str, action: Callable[[], None]) -> Step:
        """Run one step, and note whether it has stopped its user."""
        self._step_stopped_user = False
        if self._span.switches:
            self._switch_to(self._first_target)
        step = self._step = Step(self._cohort, name, is_cut=True, lacks_login=bool(self._silent_logins))
        self.steps.append(step)
        step.began = time.time()
        with gevent.Timeout(TASK_SECONDS * self._habits.limit_factor, False):
            try:
                action()
            except _STOPS:
                self._step_stopped_user = True
            except (errors.RescheduleTask, errors.RescheduleTaskImmediately, errors.InterruptTaskSet):
                pass
            except gevent.GreenletExit:
                # The time of the whole sweep is over, which says nothing about this task.
                step.is_cut = False
                raise
            except Exception as error:  # noqa: BLE001 - the file's own code may raise anything, which is a result
                self._errors.on_error(error, error.__traceback__)
                step.error = self._errors.take()[0]
            step.is_cut = False
        step.ended = time.time()
        if self._user is not None:
            self._step_stopped_user |= self._user._state == LOCUST_STATE_STOPPING
            self._user._state = LOCUST_STATE_RUNNING
        return step

    def _on_request(self, **event: Any) -> None:
        """A greenlet of the user may go on sending between the sweeps."""
        if self._step is not None and len(self._step.records) < _MAX_RECORDS:
            record = self._record(self._step, event)
            self._errors.on_response(record, event.get("response"))
            self._think_time.on_request(record)
            self._step.records.append(record)
            if len(self._step.records) == self._span.switches.get(self._step.task):
                self._switch_to(self._span.target)

    def _sleep_length(self, seconds: float) -> float:
        """A greenlet that the user has spawned keeps its pace, and so does a task that has survived its kill."""
        is_task = self._step is not None and gevent.getcurrent() is getattr(self._user, "_greenlet", None)
        if not is_task or self._step is None:
            return seconds
        is_last = len(self._step.records) == self._habits.requests.get(self._step.task) and not self._is_in_sequence
        is_late = time.time() - self.steps[0].began > _PATIENT_SECONDS
        if is_last and is_late and self._step.task not in self._habits.sleepers:
            self._think_time.end_need()
        return self._think_time.length_of(seconds)


def has_failed(step: Step) -> bool:
    """A cut task is not among them: it would only take longer with its own sleeps."""
    return not step.is_cut and (bool(step.error) or any(record.request_class != ANSWERED for record in step.records))


def _without_waits(tasks: TaskSet) -> TaskSet:
    patches.TASK_WAIT.replace(lambda _: lambda seconds: gevent.sleep(0), on=tasks)
    return tasks
