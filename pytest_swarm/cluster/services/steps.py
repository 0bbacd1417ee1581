"""Several disturbances of one update, with the pauses between them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence

from pytest_swarm.cluster.access import ServiceAccess
from pytest_swarm.plans.plan import Moment
from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.values import Duration

__tracebackhide__ = is_expected


class Steps:
    """What happens during an update, for its argument `during`: functions to call in turn, and pauses between them.

    Each function is called once, in the test's thread. A fault that it returns is healed at its `limit`, or when the
    update has ended. Pass `wait=False` to a change, so that the next step can overlap it.

    Args:
        *steps: Functions without arguments, and durations such as `"2s"`. A duration at the start delays the first
            function after the update's moment.
        may_fail: Do not raise `OperationFailed` if the swarm pauses the update or rolls it back after the steps, and
            wait for the end of that rollback. The update's operation then `has_failed`.

    Examples:
        ```python
        from pytest_swarm import Steps


        def test_a_scaling_and_a_drain(swarm):
            web = swarm.deploy("app:1", replicas=2)
            steps = Steps("0.5s", lambda: web.scale(3, wait=False), "1s", lambda: swarm.drain("n4", wait=False))
            web.update(image="app:2", during=steps)
            assert "n4" not in web.nodes()
        ```
    """

    def __init__(self, *steps: Callable[[], object] | Duration, may_fail: bool = False) -> None:
        self._steps: list[Callable[[], object] | float] = [
            step if callable(step) else read("steps", step, Duration) for step in steps
        ]
        self._may_fail: bool = read("may_fail", may_fail, bool)

    def _for_update(self, services: Sequence[ServiceAccess], when: Moment | None) -> tuple[Steps, Moment]:
        """Return the steps for an update of these services that has been submitted, and their moment."""
        return self, when or "submitted"

    def _take(self) -> Iterator[object]:
        """Yield the result of each function as soon as it has returned."""
        for step in self._steps:
            if callable(step):
                yield step()
            else:
                time.sleep(step)
