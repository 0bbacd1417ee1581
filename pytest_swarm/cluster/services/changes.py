"""Submits a change of a service, waits for it, and records it as an operation."""

from __future__ import annotations

import copy
import dataclasses
import time
from collections.abc import Callable

from pytest_swarm.analysis.operation_kinds import OperationKind, OperationOutcome
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import Goal, ServiceAccess, complete_baselines
from pytest_swarm.cluster.image_names import version_names
from pytest_swarm.cluster.services import service_spec
from pytest_swarm.cluster.services.disturbance import Disturbance
from pytest_swarm.cluster.services.drains import reporting_drains
from pytest_swarm.cluster.services.hold import Hold
from pytest_swarm.cluster.services.observer import replacements
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of
from pytest_swarm.cluster.services.submission import send_spec
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import BadArgument

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class SpecChange:
    """One change of the goal's service."""

    kind: OperationKind
    edit: Callable[[Spec], Spec] | None
    """Returns the new specification. None stands for the API's rollback."""
    goal: Goal
    timeout: float
    subject: str | None = None

    def begin(self) -> Operation:
        """Submit the change, and record an operation that lasts no time."""
        service = self.goal.service
        complete_baselines(service.cluster)
        started = clock.now()
        self._request()
        if self.goal.replaces_tasks:
            service.unawaited_goal = self.goal
        operation = Operation.of(self.kind, started, started, subject=self.subject)
        service.cluster.operations.append(operation)
        return operation

    def apply(
        self, disturbance: Disturbance | None = None, after_submit: Callable[[], None] = lambda: None
    ) -> Operation:
        """Submit the change, wait for convergence, and record the operation."""
        goal = self.goal
        service = goal.service
        disturbance = disturbance or Disturbance()
        complete_baselines(service.cluster)
        with service.observer.follow():
            started = clock.now()
            old_image = self._request()
            if goal.replaces_tasks:
                service.unawaited_goal = None
            has_failed = True
            try:
                with reporting_drains([service]):
                    after_submit()
                    disturbance.wait_for([goal], self.timeout)
                has_failed = disturbance.has_failed
            finally:
                # A failed operation is recorded too: it affected clients.
                operation = disturbance.noted_in(self._ended(started, old_image, has_failed=has_failed))
                service.cluster.operations.append(operation)
        if goal.replaces_tasks and operation.outcome is OperationOutcome.COMPLETED:
            service.cluster._verify_image(goal)
        return operation

    def apply_with_hold(self, seconds: float, disturbance: Disturbance) -> Operation:
        """As `apply`, with a pause when half of the tasks are replaced."""
        assert self.edit is not None
        service = self.goal.service
        before: Spec = service.inspect()["Spec"]
        hold = Hold(service, self.edit, self.goal.image or pinned_image_of(before), self.goal.superseded)
        if not hold.half:
            raise BadArgument(f"hold needs two tasks or more, and {service.name} has {hold.tasks}: add replicas")

        def hold_then_resume() -> None:
            hold.wait_halfway(self.timeout)
            time.sleep(seconds)
            hold.resume(self.timeout)
            service.spec_before_hold = before

        return dataclasses.replace(self, edit=hold.begin(seconds + self.timeout)).apply(disturbance, hold_then_resume)

    def _request(self) -> str:
        """Submit the change, and return the image that the service had."""
        self.goal.service.spec_before_hold = None
        return pinned_image_of(submit_change(self.goal.service, self.edit, self.timeout))

    def _ended(self, started: float, old_image: str, *, has_failed: bool) -> Operation:
        finished = clock.now()
        return Operation.of(
            self.kind,
            started,
            finished,
            subject=self.subject,
            has_failed=has_failed,
            replacements=replacements(self.goal.service.transitions, started, finished),
            images=() if self.goal.image is None else version_names(old_image, self.goal.image),
            service=self.goal.service.name,
        )


def submit_change(service: ServiceAccess, edit: Callable[[Spec], Spec] | None, timeout: float) -> Spec:
    """Send a changed specification, or the API's rollback for None. Return the specification that the service had."""
    old: Spec = {}

    def attempt() -> bool:
        nonlocal old
        current = service.inspect()
        # An attempt that failed may still have taken effect, and `edit` may modify its argument.
        old = old or copy.deepcopy(current["Spec"])
        if edit is None:
            send_spec(
                service.cluster.api, service.id, current["Spec"], current["Version"]["Index"], rollback="previous"
            )
            return True
        new = edit(current["Spec"])
        service._send(current, new)
        return service_spec.replaces_tasks(old, new)

    if service._submit(attempt, "change", timeout):
        service.rollouts_sent += 1
    return old
