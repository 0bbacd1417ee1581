"""Pauses the update of a service halfway, so that both versions serve requests."""

from __future__ import annotations

from collections.abc import Callable, Collection

from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.cluster.services.conditions import half_updated, is_running
from pytest_swarm.cluster.services.convergence import PlacementWatch
from pytest_swarm.cluster.services.port_watch import PortWatch
from pytest_swarm.cluster.services.service_spec import Spec, with_policy
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

__tracebackhide__ = is_expected
_POLL_SECONDS = 0.2


class Hold:
    """The steps of one `change` to `image`. `superseded` are the tasks to replace although they run that image."""

    def __init__(
        self, service: ServiceAccess, change: Callable[[Spec], Spec], image: str, superseded: Collection[str] = ()
    ) -> None:
        self.tasks = sum(map(is_running, service.tasks()))
        self.half = self.tasks // 2
        self._service = service
        self._change = change
        self._image = image
        self._superseded = superseded
        self._policy = change(service.inspect()["Spec"]).get("UpdateConfig")

    def begin(self, pause: float) -> Callable[[Spec], Spec]:
        """Return the change for the caller to submit. The pause is finite, in case this process is killed."""
        self._service.has_hold_policy = True
        return lambda spec: with_policy(self._change(spec), None, self.half, pause=pause)

    def wait_halfway(self, timeout: float) -> None:
        """Raises DeadlineExceeded, early if a new task has no node or a wrong port. A failed task ends the update."""
        service = self._service
        placement = PlacementWatch(service.cluster, f"service {service.name} does not converge")
        ports = PortWatch(service, timeout)

        def is_halfway() -> Done[None] | NotYet:
            state = service.inspect()
            tasks = service.tasks()
            result = half_updated(state, tasks, self._image, self.half, self._superseded)
            if isinstance(result, NotYet):
                placement.check(tasks)
                ports.check(state, tasks)
            return result

        wait_until(is_halfway, what=f"half of {service.name} to be updated", timeout=timeout, interval=_POLL_SECONDS)

    def resume(self, timeout: float) -> None:
        """Restore the update policy, under which the other tasks are replaced."""
        self._service.reconfigure(lambda spec: {**spec, "UpdateConfig": self._policy}, timeout=timeout)
        self._service.has_hold_policy = False
