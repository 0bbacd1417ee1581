"""A deployed service: update, roll back, scale and inspect it. Each change waits until the service has converged."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Any, TypeVar, Unpack

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.load_settings.keywords import RequestOptions
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.access import Goal, SwarmAccess, complete_baselines
from pytest_swarm.cluster.logs.task_logs import LogReader, last_lines, plain_log
from pytest_swarm.cluster.services import conditions, service_spec
from pytest_swarm.cluster.services.changes import SpecChange, submit_change
from pytest_swarm.cluster.services.conditions import ROLLED_BACK, UPDATED, is_running
from pytest_swarm.cluster.services.convergence import Convergence
from pytest_swarm.cluster.services.disturbance import Disturbance, warn_of_missed_moment
from pytest_swarm.cluster.services.observer import TaskObserver
from pytest_swarm.cluster.services.service_options import ServiceOptions, read_options
from pytest_swarm.cluster.services.service_spec import Deployment, Replicas, Spec, pinned_image_of, with_image
from pytest_swarm.cluster.services.steps import Steps
from pytest_swarm.cluster.services.submission import send_spec, submit
from pytest_swarm.cluster.services.update_limits import longest_start, longest_update
from pytest_swarm.cluster.services.update_moments import Moment
from pytest_swarm.cluster.services.waits import wait_for_service
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_client import API_TIMEOUT_SECONDS, SERVICE_LABEL
from pytest_swarm.runtime.messages import counted
from pytest_swarm.runtime.values import BadArgument, Duration
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected
T = TypeVar("T")
CONVERGE_SECONDS = 120.0


@reads_arguments
class Service:
    """A swarm service. Methods that change its tasks wait until it has converged, and return the `Operation`."""

    def __init__(self, cluster: SwarmAccess, service_id: str, deployment: Deployment) -> None:
        self.cluster = cluster
        self.id = service_id
        self.name = deployment.name
        self.deployment = deployment
        self.spec_before_hold: Spec | None = None  # set by an update with a hold, until the next change
        self.has_hold_policy = False  # whether the temporary update policy of a hold may still be in place
        self.rollouts_sent = 0  # how many of this object's accepted changes were rollbacks, or replaced the tasks
        self.unawaited_goal: Goal | None = None  # of the last change that replaces the tasks, if it did not wait
        self.is_declared_one_shot = False  # by its compose file
        self._is_removed = False
        self.observer = TaskObserver(self.tasks)
        self.observer.start()

    @property
    def transitions(self) -> tuple[Transition, ...]:
        """Every task state change observed so far."""
        return self.observer.transitions

    @property
    def published_ports(self) -> list[int]:
        return list(self.deployment.publish)

    def inspect(self) -> dict[str, Any]:
        """Return the service's JSON, as `docker service inspect` shows it.

        Examples:
            ```python
            def test_the_number_of_replicas(swarm):
                web = swarm.deploy("app:1", replicas=1)
                assert web.inspect()["Spec"]["Mode"]["Replicated"]["Replicas"] == 1
            ```
        """
        return dict(self.cluster.api.inspect_service(self.id))

    def tasks(self) -> list[dict[str, Any]]:
        """Return the JSON of the service's tasks, including stopped tasks that the swarm still lists.

        Examples:
            ```python
            def test_two_replicas_start(swarm):
                web = swarm.deploy("app:1", replicas=2)
                assert [task["Status"]["State"] for task in web.tasks()] == ["running", "running"]
            ```
        """
        return list(self.cluster.api.tasks(filters={"service": self.id}))

    def nodes(self) -> list[str]:
        """Return the sorted names of the nodes that currently run a task of the service.

        Examples:
            ```python
            def test_the_replicas_are_spread(swarm):
                web = swarm.deploy("app:1", replicas=2)
                assert len(web.nodes()) == 2
            ```
        """
        used = {task["NodeID"] for task in self.tasks() if task["Status"]["State"] == "running"}
        return sorted(name for name, node_id in self.cluster.node_ids().items() if node_id in used)

    def newest_task(self, *, timeout: Duration = 30.0) -> dict[str, Any]:
        """Return the JSON of the newest task that is starting or running, and is not being stopped.

        Args:
            timeout: How long to wait if there is none (default: 30 s).

        Raises:
            DeadlineExceeded: There is still no such task.

        Examples:
            ```python
            def test_the_newest_task_is_replaced(swarm):
                web = swarm.deploy("app:1", replicas=1)
                task = web.newest_task()
                swarm.kill_task(task)
                assert web.newest_task()["ID"] != task["ID"]
            ```
        """
        return self._started_tasks(timeout)[-1]

    def oldest_task(self, *, timeout: Duration = 30.0) -> dict[str, Any]:
        """Return the JSON of the oldest task that is starting or running, and is not being stopped.

        Args:
            timeout: How long to wait if there is none (default: 30 s).

        Examples:
            ```python
            def test_scaling_keeps_the_first_task(swarm):
                web = swarm.deploy("app:1", replicas=1)
                first = web.oldest_task()
                web.scale(2)
                assert web.oldest_task()["ID"] == first["ID"]
            ```
        """
        return self._started_tasks(timeout)[0]

    def _started_tasks(self, timeout: float) -> list[dict[str, Any]]:
        def poll() -> Done[list[dict[str, Any]]] | NotYet:
            tasks = self._submit(self.tasks, timeout=timeout)
            started = sorted(filter(conditions.has_started, tasks), key=conditions.created_at)
            return Done(started) if started else NotYet(conditions.describe_tasks(tasks))

        return wait_until(poll, what=f"a task of {self.name} to start", timeout=timeout)

    def logs(self) -> str:
        """Return the logs of all tasks, each line prefixed with its task's name.

        Raises:
            DeadlineExceeded: The swarm does not deliver the logs in time.

        Examples:
            ```python
            def test_the_start_logs_no_exception(swarm):
                web = swarm.deploy("app:1", replicas=1)
                assert "Traceback" not in web.logs()
            ```
        """
        log = b"".join(LogReader(self.cluster.api, f"services/{self.id}", {"details": 1}, API_TIMEOUT_SECONDS))
        return plain_log(log.decode(errors="replace"), self.name, self.tasks())

    def last_words(self, lines: int = 5) -> list[str]:
        """Return the last log lines of the latest failed task that logged anything, or of all tasks if none failed."""
        return last_lines(self.cluster.api, self.id, lines)

    def update(
        self,
        image: str | Path | None = None,
        *,
        force: bool = False,
        hold: Duration = 0.0,
        during: Callable[[], object] | Steps | None = None,
        when: Moment | None = None,
        wait: bool = True,
        timeout: Duration | None = None,
        **settings: Unpack[ServiceOptions],
    ) -> Operation:
        """Roll out a new image or new settings, and wait until the service has converged.

        Args:
            image: The new image, as for `deploy` (default: the current one). It is loaded before the operation starts.
            force: Replace the tasks even if nothing changes.
            hold: How long the update pauses halfway, while both versions serve requests. It needs two replicas.
            during: A function without arguments, which is called once, in the test's thread. A fault that it returns
                is healed when the update has ended. If it scales the service, the update goes on. If it replaces the
                tasks with another update or a rollback, this one is superseded, and ends when that change does. Also
                several `Steps`, or the fixture `disturbances`.
            when: The moment of that call, which is awaited after any `hold`: `"submitted"` (the default), once the
                swarm has accepted the update; `"starting"`, while a replacement is starting, which may be too short
                without a healthcheck; `"between-batches"`, which needs a `delay`; or `"monitoring"`, when all tasks are
                replaced and the swarm still monitors them. If the update ends first, the function is not called, and
                a load is unproven; without a load, there is a warning.
            wait: With `False`, return once the swarm has accepted the change, as `docker service update --detach` does.
                The operation then lasts no time. `wait_converged` waits later.
            timeout: How long to wait (default: 120 s plus what the tasks may need to start, drain and stop).
            **settings: These keywords of `deploy`: `command`, `args`, `env`, `secrets`, `configs`, `volumes`,
                `networks`, `healthcheck`, `stop_signal`, `stop_grace_period`, `init`, `user`, `cpus`, `mem_limit`,
                `mem_reservation`, `pids_limit`, `labels`, `constraints`, `order`, `parallelism`, `delay`, `monitor`,
                `failure_action`, `max_failure_ratio`, `rollback_order`, `rollback_parallelism`, `rollback_delay`,
                `rollback_monitor`, `rollback_failure_action` and `rollback_max_failure_ratio`.
                A dict is merged into the old one, and any other value replaces it. `None` removes a key or a setting.
                New `constraints` replace all tasks.

        Raises:
            BadArgument: Nothing is to change, a setting is invalid, or the arguments contradict each other.
            BadImage: The image cannot be built or loaded.
            OperationFailed: The swarm paused the update or rolled it back.
            InvalidRun: A task runs other content than the image had at the call.
            DeadlineExceeded: The service has not converged in time.

        Examples:
            ```python
            def test_both_versions_respond(swarm, load):
                web = swarm.deploy("app:1", replicas=2)
                with load(web, rate=20) as run:
                    web.update(image="app:2", env={"POOL": "5"}, hold="2s")
                assert run.versions == {"1", "2"}


            def test_scaling_during_an_update(swarm):
                web = swarm.deploy("app:1", replicas=2, delay="3s")
                web.update(image="app:2", during=lambda: web.scale(3), when="between-batches")
                assert sum(task["DesiredState"] == "running" for task in web.tasks()) == 3
            ```
        """
        options = read_options("update", settings, ("image", "force", "hold", "during", "when", "wait", "timeout"))
        disturbance = Disturbance(during, when)
        if not (image or options or force):
            raise BadArgument("update needs an image= or another setting, or force=True to replace the tasks unchanged")
        if not wait and (hold or during):
            raise BadArgument("hold= and during= need an update that waits: remove wait=False")
        image, contents = self.cluster._provide_image(image) if image else (None, ())
        configure: Callable[[Spec], Spec] = dict
        replaces_all = force
        if options:
            before = self._submit(self.inspect)["Spec"]
            configure = self.cluster._configuring(before, options)
            # A swarm would move only the tasks that break new constraints, and does not say which.
            force = force or service_spec.constraints_of(before) != service_spec.constraints_of(configure(before))
            replaces_all = force or service_spec.replaces_tasks(before, configure(before))

        def change(spec: Spec) -> Spec:
            changed = with_image(configure(spec), image) if image else configure(spec)
            return service_spec.with_forced_update(changed) if force else changed

        if timeout is None:
            timeout = self._time_limit(change)
        # The image alone does not tell the old tasks from the new ones.
        superseded = [task["ID"] for task in self._submit(self.tasks)] if replaces_all else []
        goal = Goal(self, image, superseded, contents=contents)
        update = SpecChange(OperationKind.UPDATE, change, goal, timeout)
        if not wait and goal.replaces_tasks:
            return update.begin()
        if not wait:
            return SpecChange(OperationKind.CHANGE, change, goal, timeout, f"of {', '.join(options)}").begin()
        with disturbance:
            if hold and (image or superseded):
                operation = update.apply_with_hold(hold, disturbance)
            else:
                operation = update.apply(disturbance)
        warn_of_missed_moment(self.cluster, operation)
        return operation

    def rollback(self, *, wait: bool = True, timeout: Duration | None = None) -> Operation:
        """Roll back the service's last change, and wait until the service has converged.

        Args:
            wait: With `False`, return once the swarm has accepted the rollback.
            timeout: How long to wait (default: as for `update`).

        Raises:
            EngineRefused: The service has no previous specification.
            OperationFailed: The swarm paused the rollback.
            InvalidRun: A task runs other content than before the change.
            DeadlineExceeded: The service has not converged in time.

        Examples:
            ```python
            def test_a_rollback_restores_the_image(swarm):
                web = swarm.deploy("app:1", replicas=1)
                web.update(image="app:2")
                web.rollback()
                assert web.inspect()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "app:1"
            ```
        """
        if timeout is None:
            restored = self._submit(self.inspect).get("PreviousSpec") or {}
            timeout = self._time_limit(lambda spec: {**spec, "UpdateConfig": restored.get("RollbackConfig")})
        current = self._submit(self.inspect)
        # An update with a hold sends two specifications, so the swarm's PreviousSpec already has the new settings.
        held = self.spec_before_hold
        previous = held or current.get("PreviousSpec")
        image = pinned_image_of(previous) if previous is not None else None
        superseded = []
        if previous is not None and image == pinned_image_of(current["Spec"]):
            superseded = conditions.tasks_unlike(previous, current["Spec"], self._submit(self.tasks))
        goal = Goal(self, image, superseded, ROLLED_BACK if held is None else UPDATED, is_rollback=True)
        rollback = SpecChange(OperationKind.ROLLBACK, None if held is None else lambda _: held, goal, timeout)
        return rollback.apply() if wait else rollback.begin()

    def reconfigure(self, change: Callable[[Spec], Spec], *, timeout: Duration = CONVERGE_SECONDS) -> None:
        """Change any field of the service's specification, and do not wait for its tasks, unlike `update`.

        Args:
            change: A function that gets the specification in the Engine API's format, and returns the new one.
            timeout: How long the swarm may take to accept the change (default: 120 s).

        Examples:
            ```python
            def test_a_failed_update_would_roll_back(swarm):
                web = swarm.deploy("app:1", replicas=1)
                web.reconfigure(lambda spec: spec | {"UpdateConfig": {"Parallelism": 1, "FailureAction": "rollback"}})
                assert web.inspect()["Spec"]["UpdateConfig"]["FailureAction"] == "rollback"
            ```
        """
        submit_change(self, change, timeout)
        self.unawaited_goal = None

    def scale(self, replicas: Replicas, *, wait: bool = True, timeout: Duration = CONVERGE_SECONDS) -> Operation:
        """Set the number of replicas, and wait until exactly that many are running.

        Args:
            replicas: The new number of tasks, which may be 0.
            wait: With `False`, return once the swarm has accepted the change.
            timeout: How long to wait (default: 120 s).

        Raises:
            BadArgument: The service is global.
            EngineRefused: A fault has left the swarm without a quorum. With `wait=False`, the change is sent again.
            OperationFailed: The new tasks keep failing.
            DeadlineExceeded: The service has not converged in time.

        Examples:
            ```python
            def test_scaling_loses_nothing(swarm, load):
                web = swarm.deploy("app:1", replicas=1)
                with load(web, rate=20) as run:
                    web.scale(2)
                assert run.lost == 0, run.explain()
            ```
        """
        # The lookup outlasts an election. Without a quorum, only a step that does not wait is sent again.
        is_refused = wait and self.cluster._no_quorum(0.0)
        current = self.inspect() if is_refused else self._submit(self.inspect)
        if "Replicated" not in current["Spec"]["Mode"]:
            raise BadArgument(f"only a replicated service can be scaled, and {self.name} is none")
        counts = f"{conditions.replicas_of(current)} to {replicas}"
        change = functools.partial(service_spec.with_replicas, replicas=replicas)
        scaling = SpecChange(OperationKind.SCALE, change, Goal(self, None), timeout, counts)
        return scaling.apply() if wait else scaling.begin()

    def check_shutdown(self, **request: Unpack[RequestOptions]) -> ShutdownAudit:
        """Stop a task while it has requests in flight, and return how many it abandoned, and why.

        The task gets its own stop signal and grace period. The method returns once the task is replaced. A fault fails
        the test, unless its loss budget accepts it with the key `abandoned`.

        Keyword Args:
            path: The path and query of the request, if there is no `url` (default: `"/"`).
            url: The URL as users request it, which sets the scheme, the path and the `Host` header.
            port: A published port or the container's (default: the first published one, or else any that the task
                listens on).
            scheme: `"http"` (the default) or `"https"`, if there is no `url`.
            method: The HTTP method (default: GET, or POST with a body).
            headers: The headers of the request.
            body: The body, as text or bytes.
            json: A value to send as a JSON body, with that Content-Type.
            expect: The successful statuses, such as `(200, 404)` (default: 2xx).
            read_timeout: How long a request may wait for its response (default: 30 s).
            longest_request: How long a request must survive the stop signal. By default, the requests stay in flight
                for 1.5 s, or for half of a shorter grace period.

        Raises:
            BadLoad: A keyword is invalid.
            ShutdownNotTested: The task does not serve the request, no request stays in flight, or the swarm is an
                existing one.

        Examples:
            ```python
            def test_the_shutdown_is_graceful(swarm):
                web = swarm.deploy("app:1", replicas=1)
                shutdown = web.check_shutdown(path="/health")
                assert shutdown.abandoned == 0, shutdown.explain()
            ```
        """
        return self.cluster._check_shutdown(self, request)

    def remove(self, *, timeout: Duration = CONVERGE_SECONDS) -> None:
        """Remove the service, and wait until its containers are gone from every node.

        Args:
            timeout: How long to wait (default: 120 s).

        Examples:
            ```python
            def test_a_service_is_removed(swarm):
                swarm.deploy("app:1", name="blue", replicas=1).remove()
                assert swarm.api.services(filters={"name": "blue"}) == []
            ```
        """
        self.request_removal(timeout)
        self.wait_removed(timeout)

    def request_removal(self, timeout: Duration = CONVERGE_SECONDS) -> None:
        """Remove the service, without waiting for its containers."""
        from docker.errors import NotFound

        complete_baselines(self.cluster)
        self.observer.stop()
        with contextlib.suppress(NotFound):
            self._submit(lambda: self.cluster.api.remove_service(self.id), "removal", timeout)
            self._is_removed = True
            self.observer.record_removal()
        self.cluster.forget(self)

    def wait_removed(self, timeout: Duration = CONVERGE_SECONDS) -> None:
        """Wait until the containers are gone from every node, if `request_removal` has removed the service."""
        if self._is_removed:
            wait_until(self._containers_gone, what=f"the removal of {self.name}", timeout=timeout)

    def stop_watching(self) -> None:
        """Stop recording `transitions`. The service keeps running."""
        self.observer.stop()

    def wait_converged(
        self,
        image: str | None = None,
        superseded: Collection[str] = (),
        timeout: Duration | None = None,
        *,
        ends: Collection[str] = UPDATED,
        to_complete: bool = False,
    ) -> None:
        """Wait until all replicas run `image`, the `superseded` tasks are replaced, and the update state is in `ends`.
        By default, wait for the last change that had `wait=False`. With `to_complete`, also wait until the tasks of a
        one-shot service have exited. The default `timeout` is 120 s plus the time that the healthcheck allows.

        Raises DeadlineExceeded, early if the wait cannot succeed, and OperationFailed if the update ends in another
        state or the tasks keep failing.
        """
        if timeout is None:
            timeout = longest_start(self._submit(self.inspect)["Spec"])
        goal = self.unawaited_goal if image is None and not superseded and ends is UPDATED else None
        if goal:
            image, superseded, ends = goal.image, goal.superseded, goal.ends
        condition = Convergence(self, image, superseded, timeout, ends=ends, to_complete=to_complete)
        wait_for_service(self, condition, timeout)
        if goal:
            self.cluster._verify_image(goal)

    def longest_update(self) -> float:
        """Return how many seconds an update may take if clients never close their connections."""
        return self._time_limit(dict)

    def _time_limit(self, change: Callable[[Spec], Spec]) -> float:
        """Old tasks stop under the old settings, and new ones start under the new settings."""
        spec = self._submit(self.inspect)["Spec"]
        tasks = sum(map(is_running, self._submit(self.tasks)))
        return max(longest_update(spec, tasks), longest_update(change(spec), tasks))

    def _submit(self, request: Callable[[], T], kind: str = "lookup", timeout: float = CONVERGE_SECONDS) -> T:
        what = f"the {kind} of service {self.name}"
        return submit(request, what=what, timeout=timeout, obstacle=self.cluster._no_quorum)

    def _send(self, current: Spec, spec: Spec) -> None:
        """Send the changed specification without registry credentials: the nodes of a local cluster pull nothing."""
        send_spec(self.cluster.api, self.id, spec, current["Version"]["Index"])

    def _containers_gone(self) -> Done[None] | NotYet:
        filters = {"label": f"{SERVICE_LABEL}={self.id}"}
        for node in self.cluster.nodes:
            if not node.is_down and (left := node.client.api.containers(all=True, filters=filters)):
                return NotYet(f"{node.name} still has {counted(len(left), 'container')}")
        return Done(None)


def removal_steps(services: Iterable[Service]) -> list[Callable[[], None]]:
    """Return the steps that remove all services, and only then wait for their containers.

    Waiting for each in turn would take a drain timeout whenever a later service holds a request open, as a worker does
    at its message broker.
    """
    services = list(services)
    return [*(service.request_removal for service in services), *(service.wait_removed for service in services)]
