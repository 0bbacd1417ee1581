"""Polls the leader during a load, so that the report can show when the swarm had none."""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING

from pytest_swarm.cluster.leader import poll_leader
from pytest_swarm.runtime.background import in_background, raise_if_failed

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster

_POLL_SECONDS = 0.2


@contextlib.contextmanager
def watching_leader(swarm: Cluster) -> Iterator[None]:
    """Poll once, and from the first fault on until the end. A load without a fault then costs the managers nothing."""
    healed = sum(operation.is_fault and operation.seconds < math.inf for operation in swarm.operations)
    has_ended = threading.Event()

    def poll() -> None:
        poll_leader(swarm.faults, swarm.orchestration)
        while not has_ended.wait(_POLL_SECONDS):
            if sum(operation.is_fault for operation in swarm.operations) > healed:
                poll_leader(swarm.faults, swarm.orchestration)

    polling = in_background(poll, "leader")
    try:
        yield
    finally:
        has_ended.set()  # without waiting: managers without a quorum take long to respond
    raise_if_failed(polling)
