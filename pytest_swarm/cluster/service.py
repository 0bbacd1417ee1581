"""A deployed service: update it, scale it, look at its tasks. Every change waits until the cluster has converged."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Callable, Collection
from typing import Any

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.cluster.access import SwarmAccess
from pytest_swarm.cluster.conditions import (
    AT_REST,
    ROLLED_BACK,
    UPDATED,
    OperationFailed,
    ended_tasks,
    half_updated,
    is_running,
    is_under_way,
    leaving_tasks,
    nodes_down,
    service_converged,
)
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.image_names import version_names
from pytest_swarm.cluster.observer import TaskObserver, replacements
from pytest_swarm.cluster.service_spec import (
    Deployment,
    Spec,
    pinned_image_of,
    taken_back,
    with_forced_update,
    with_image,
    with_policy,
    with_replicas,
)
from pytest_swarm.cluster.submission import send_spec, submit
from pytest_swarm.cluster.task_failures import dead_end
from pytest_swarm.cluster.task_logs import complaint_of_check, lines_of_failed, plain_log
from pytest_swarm.cluster.update_limits import held_seconds, kept_connections, longest_update
from pytest_swarm.host.engine_client import SERVICE_LABEL, engine_errors
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

__tracebackhide__ = is_expected
CONVERGE_SECONDS = 120.0
_POLL_SECONDS = 0.2
_TASKS_SECONDS = 1.0
"""How often the tasks are looked at while an update goes on. Each look takes time from what is waited for."""


class Service:
    """A service of the cluster. `name` and `id` are those of the API."""

    def __init__(self, cluster: SwarmAccess, service_id: str, deployment: Deployment) -> None:
        self.cluster = cluster
        self.id = service_id
        self.name = deployment.name
        self.deployment = deployment
        self._before_halves: Spec | None = None
        """What it was before an update that was held half-way, until the next change."""
        self._has_hold_policy = False
        """Whether the update policy may still be the temporary one of a hold."""
        self.observer = TaskObserver(self.tasks)
        self.observer.start()

    @property
    def transitions(self) -> tuple[Transition, ...]:
        """Every change of a task's state that was seen so far."""
        return self.observer.transitions

    @property
    def published_ports(self) -> list[int]:
        return list(self.deployment.publish)

    def inspect(self) -> dict[str, Any]:
        """Return the service as the API describes it."""
        answer: dict[str, Any] = self.cluster.api.inspect_service(self.id)
        return answer

    def tasks(self) -> list[dict[str, Any]]:
        """Return all tasks of the service that the cluster remembers, stopped ones included."""
        answer: list[dict[str, Any]] = self.cluster.api.tasks(filters={"service": self.id})
        return answer

    def nodes(self) -> list[str]:
        """Return the names of the nodes that run a task now."""
        used = {task["NodeID"] for task in self.tasks() if task["Status"]["State"] == "running"}
        return sorted(name for name, node_id in self.cluster.node_ids().items() if node_id in used)

    def logs(self) -> str:
        """Return what the service's tasks have printed so far, each line after the name of its task."""
        return plain_log(self._raw_logs(), self.name, self.tasks())

    def last_words(self, lines: int = 5) -> list[str]:
        """Return the last lines of the task that failed last and said something; of all tasks if none has failed."""
        return lines_of_failed(self._raw_logs(), self.tasks(), lines)

    def _raw_logs(self) -> str:
        lines = self.cluster.api.service_logs(self.id, stdout=True, stderr=True, details=True)
        return b"".join(lines).decode(errors="replace")

    def update(
        self,
        image: str | None = None,
        *,
        force: bool = False,
        hold: float = 0.0,
        timeout: float = CONVERGE_SECONDS,
    ) -> Operation:
        """Roll out another image, or with `force` the same one again, and wait until it runs everywhere.

        With `hold`, half of the tasks are replaced first, and both versions serve side by side for so many seconds.

        Raises DeadlineExceeded after `timeout` seconds, OperationFailed when the update is paused or rolled back.
        """
        if image is None and not force:
            raise ValueError("update needs an image=, or force=True to replace the tasks as they are")
        if hold and image is not None:
            return self._update_by_halves(image, hold, timeout)
        superseded = [task["ID"] for task in self.tasks()] if force else []

        def change(spec: Spec) -> Spec:
            changed = with_image(spec, image) if image is not None else spec
            return with_forced_update(changed) if force else changed

        return self._change("update", functools.partial(self._put, change), image, superseded, timeout)

    def rollback(self, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Go back to what the service was before its last change, and wait until that runs everywhere.

        Raises DeadlineExceeded after `timeout` seconds, OperationFailed when the rollback is paused, and
        docker.errors.APIError when there is nothing to go back to.
        """
        if self._before_halves is not None:
            # The last change that the cluster remembers is the one from a half to all.
            before, self._before_halves = self._before_halves, None
            put = functools.partial(self._put, lambda _: before)
            return self._change("rollback", put, pinned_image_of(before), (), timeout)
        previous = self.inspect().get("PreviousSpec")
        image = pinned_image_of(previous) if previous is not None else None
        return self._change("rollback", self._ask_to_roll_back, image, (), timeout, ends=ROLLED_BACK)

    def _update_by_halves(self, image: str, hold: float, timeout: float) -> Operation:
        before: Spec = self.inspect()["Spec"]
        tasks = sum(map(is_running, self.tasks()))
        half = tasks // 2
        if not half:
            raise ValueError(f"hold needs two tasks or more, and {self.name} has {tasks}: give it replicas")

        def first_half(spec: Spec) -> Spec:
            # Nobody else would end the pause, if this process were killed.
            return with_policy(with_image(spec, image), None, half, pause=hold + timeout)

        def keep_both() -> None:
            def condition() -> Done[None] | NotYet:
                return half_updated(self.inspect(), self.tasks(), image, half)

            wait_until(condition, what=f"half of {self.name} to be updated", timeout=timeout, interval=_POLL_SECONDS)
            time.sleep(hold)
            self.reconfigure(lambda spec: {**spec, "UpdateConfig": before.get("UpdateConfig")}, timeout=timeout)
            self._has_hold_policy = False

        self._has_hold_policy = True
        operation = self._change(
            "update", functools.partial(self._put, first_half), image, (), timeout, meanwhile=keep_both
        )
        self._before_halves = before
        return operation

    def reconfigure(self, change: Callable[[Spec], Spec], *, timeout: float = CONVERGE_SECONDS) -> None:
        """Change what concerns no task, such as how it is updated."""
        submit(lambda: self._put(change, self.inspect()), what=f"change of service {self.name}", timeout=timeout)

    def put_back(self, spec: Spec, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Give the service a specification that it had before, and wait until that runs everywhere."""
        return self._change(
            "restore",
            functools.partial(self._put, lambda _: dict(spec)),
            pinned_image_of(spec),
            (),
            timeout,
            ends=AT_REST,
        )

    def take_back(self, before: Spec, changed: Spec, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Undo a change of the specification from `before` to `changed`, and keep what others have changed since.

        Raises ChangedSince, and changes nothing, where others have changed the same.
        """
        change = functools.partial(self._put, lambda spec: taken_back(spec, before, changed))
        return self._change("restore", change, pinned_image_of(before), (), timeout, ends=AT_REST)

    def scale(self, replicas: int, *, timeout: float = CONVERGE_SECONDS) -> Operation:
        """Change the number of replicas and wait until exactly so many run."""
        current = self.inspect()["Spec"]["Mode"]["Replicated"]["Replicas"]
        name = f"scale {current} to {replicas}"
        change = functools.partial(self._put, lambda spec: with_replicas(spec, replicas))
        return self._change(name, change, None, (), timeout)

    def remove(self, *, timeout: float = CONVERGE_SECONDS) -> None:
        """Remove the service and wait until its containers are gone from every node."""
        from docker.errors import NotFound

        self.observer.stop()
        try:
            submit(lambda: self.cluster.api.remove_service(self.id), what=f"removal of {self.name}", timeout=timeout)
        except NotFound:
            self.cluster.forget(self)
            return
        self.cluster.forget(self)
        wait_until(self._containers_gone, what=f"removal of {self.name}", timeout=timeout)

    def stop_watching(self) -> None:
        """Note no more changes of state; the service stays as it is."""
        self.observer.stop()

    def wait_converged(
        self,
        image: str | None = None,
        superseded: Collection[str] = (),
        timeout: float = CONVERGE_SECONDS,
        *,
        ends: Collection[str] = UPDATED,
    ) -> None:
        """Wait until the wanted number of tasks run the wanted image, and its update has come to one of these ends.

        Raises DeadlineExceeded, and OperationFailed when the update comes to another end: see `conditions`.
        """
        from docker.errors import DockerException

        last: tuple[float, NotYet] | None = None
        suspicion = ""
        earlier: frozenset[str] | None = None

        def condition() -> Done[None] | NotYet:
            nonlocal last, suspicion, earlier
            try:
                service = self.inspect()
                if last and is_under_way(service) and time.monotonic() < last[0] + _TASKS_SECONDS:
                    return last[1]
                tasks = self.tasks()
                down = nodes_down(self.cluster.api.nodes()) if leaving_tasks(tasks) else ()
                answer = service_converged(service, tasks, image, superseded=superseded, down=down, ends=ends)
                if isinstance(answer, Done):
                    return answer
                earlier = ended_tasks(tasks) if earlier is None else earlier
                suspected = suspicion
                suspicion = dead_end(service, tasks, superseded, earlier, self.cluster.api.tasks)
            except (DockerException, OSError) as error:
                return NotYet(str(getattr(error, "explanation", None) or error))
            # The managers may be about to create another task.
            if suspicion and suspicion == suspected:
                raise OperationFailed(f"service {self.name} does not converge: {suspicion}")
            last = time.monotonic(), answer
            return answer

        try:
            wait_until(condition, what=f"service {self.name} to converge", timeout=timeout, interval=_POLL_SECONDS)
        except (DeadlineExceeded, OperationFailed) as error:
            raise type(error)(self._with_evidence(str(error))) from None

    def _with_evidence(self, reason: str) -> str:
        """Why it did not converge, with the names of nodes, and what its healthcheck and its log say."""
        said, words = "", []
        clean = OutputFilter({}, self.cluster.confidential)
        with contextlib.suppress(*engine_errors()):  # without them the reason still counts
            clean = OutputFilter(self.inspect()["Spec"], self.cluster.confidential)
            for name, node_id in self.cluster.node_ids().items():
                reason = reason.replace(node_id, name)
            said = complaint_of_check(self.cluster.nodes, self.id, clean)
            words = [clean(line) for line in self.last_words()]
        reason = clean.literally(reason)
        reason = f"{reason}; its healthcheck says: {said}" if said else reason
        return "\n    ".join([f"{reason}\nThe log of {self.name} ends:", *words]) if words else reason

    def longest_update(self) -> float:
        """How many seconds an update may take whose clients do not close their connections."""
        return longest_update(self.inspect()["Spec"], sum(map(is_running, self.tasks())))

    def kept_connections(self, since: float) -> str:
        """Say that clients which keep their connections made a change wait since this moment; empty if they did not.

        Docker's swarm mode does not wait for them.
        """
        from docker.errors import DockerException

        if self.cluster.engine.name == "docker":
            return ""
        try:
            spec = self.inspect()["Spec"]
        except (DockerException, OSError):  # why it is late, this says by itself
            return ""
        return kept_connections(spec, held_seconds(self.transitions, since, time.time()))

    def _change(
        self,
        name: str,
        change: Callable[[Spec], None],
        image: str | None,
        superseded: Collection[str],
        timeout: float,
        *,
        ends: Collection[str] = UPDATED,
        meanwhile: Callable[[], None] | None = None,
    ) -> Operation:
        """Make a change and wait for it; `meanwhile` is called once it has begun."""
        self._before_halves = None
        before = ""

        def attempt() -> None:
            nonlocal before
            current = self.inspect()
            # An attempt that failed may have been taken all the same.
            before = before or pinned_image_of(current["Spec"])
            change(current)

        with self.observer.follow():
            started = time.time()
            submit(attempt, what=f"change of service {self.name}", timeout=timeout)
            has_failed = True
            try:
                if meanwhile is not None:
                    meanwhile()
                self.wait_converged(image, superseded, timeout, ends=ends)
                has_failed = False
            except DeadlineExceeded as error:
                if reason := self.kept_connections(started):
                    said, *log = str(error).split("\n", 1)
                    raise DeadlineExceeded("\n".join([f"{said}; {reason}", *log])) from None
                raise
            finally:
                # Clients met it, however it ended.
                finished = time.time()
                replaced = replacements(self.transitions, started, finished)
                images = () if image is None else version_names(before, image)
                name = f"failed {name}" if has_failed else name
                operation = Operation(name, started, finished, replaced, images, has_failed)
                self.cluster.operations.append(operation)
        return operation

    def _put(self, change: Callable[[Spec], Spec], current: Spec) -> None:
        spec = change(current["Spec"])
        self._before_sending(current["Spec"], spec)
        version = current["Version"]["Index"]
        send_spec(self.cluster.api, self.id, spec, version, registry_auth=self._registry_auth(spec))

    def _before_sending(self, current: Spec, spec: Spec) -> None:
        """Called before each change. A service of a test's own cluster needs no record of it."""

    def _registry_auth(self, spec: Spec) -> str | None:
        """The login that the nodes need for the image. Those of a cluster of one's own pull nothing."""
        return None

    def _ask_to_roll_back(self, current: Spec) -> None:
        send_spec(self.cluster.api, self.id, current["Spec"], current["Version"]["Index"], rollback="previous")

    def _containers_gone(self) -> Done[None] | NotYet:
        filters = {"label": f"{SERVICE_LABEL}={self.id}"}
        for node in self.cluster.nodes:
            if node.is_down:
                continue
            left = node.client.api.containers(all=True, filters=filters)
            if left:
                return NotYet(f"{len(left)} containers are left on {node.name}")
        return Done(None)
