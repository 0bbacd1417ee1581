"""Changes several services at once, as one operation."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Callable, Collection, Iterator, Sequence

from pytest_swarm.analysis.load_settings.settings import MAX_LOAD_SECONDS
from pytest_swarm.analysis.operation_kinds import OperationKind, OperationOutcome
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.access import Goal, SwarmAccess
from pytest_swarm.cluster.image_names import version_names
from pytest_swarm.cluster.services.disturbance import Disturbance
from pytest_swarm.cluster.services.drains import reporting_drains
from pytest_swarm.cluster.services.hold import Hold
from pytest_swarm.cluster.services.observer import replacements
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.errors import is_expected

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class ServiceStep:
    """The change of one service. `superseded` are the tasks to replace although they run `image`."""

    service: Service
    change: Callable[[Spec], Spec]
    image: str
    superseded: Collection[str] = ()


@contextlib.contextmanager
def recorded(
    swarm: SwarmAccess, kind: OperationKind, steps: Sequence[ServiceStep], main: Service, disturbance: Disturbance
) -> Iterator[list[Operation]]:
    """Record the block as one operation, also if it fails, and add that to the yielded list.

    A load compares the versions of one service, so only the `main` service provides the images. It also provides the
    slots, unless only other services change.
    """
    own = next((step for step in steps if step.service is main), None)
    images = version_names(pinned_image_of(main.inspect()["Spec"]), own.image) if own else ()
    followed = main if own or not steps else steps[0].service
    result: list[Operation] = []
    has_failed = True
    with followed.observer.follow(), reporting_drains([step.service for step in steps]):
        started = clock.now()
        try:
            yield result
            has_failed = disturbance.has_failed
        finally:
            finished = clock.now()
            replaced = replacements(followed.transitions, started, finished)
            ended = Operation.of(
                kind, started, finished, has_failed=has_failed, replacements=replaced, images=images, service=main.name
            )
            result.append(disturbance.noted_in(ended))
            swarm.operations += result
    if result[0].outcome is OperationOutcome.COMPLETED:
        for step in steps:
            swarm._verify_image(Goal(step.service, step.image, is_rollback=kind is OperationKind.ROLLBACK))


def update_timeout(service: Service) -> float:
    """Return how many seconds an update may take. No load lasts longer than MAX_LOAD_SECONDS."""
    return min(service.longest_update(), MAX_LOAD_SECONDS)


def roll_out(steps: Sequence[ServiceStep], hold: float, timeout: float, disturbance: Disturbance) -> None:
    """Submit all changes, as `docker stack deploy` does, and wait until every service has converged.

    With `hold`, half of each service's tasks are replaced first; a single task keeps the old version until the hold
    ends. Raises DeadlineExceeded if a service needs more than `timeout` seconds, and OperationFailed.
    """
    holds = [Hold(step.service, step.change, step.image, step.superseded) for step in steps] if hold else []
    held = {step.service: held for step, held in zip(steps, holds, strict=False) if held.half}
    before = {service: service.inspect()["Spec"] for service in held}
    for step in steps:
        step.service.spec_before_hold = None
    for service, step_hold in held.items():
        # A service's pause must outlast the wait for all the others.
        service.reconfigure(step_hold.begin(hold + timeout * len(held)), timeout=timeout)
    for step_hold in held.values():
        step_hold.wait_halfway(timeout)
    time.sleep(hold)
    for step in steps:
        if step.service in held:
            held[step.service].resume(timeout)
            step.service.spec_before_hold = before[step.service]
        else:
            step.service.reconfigure(step.change, timeout=timeout)
    disturbance.wait_for([Goal(step.service, step.image, step.superseded) for step in steps], timeout)
