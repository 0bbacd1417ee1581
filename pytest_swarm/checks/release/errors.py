"""The errors that end one step of the sweeps."""

from __future__ import annotations

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.load.sweep_channel import SweepFailed
from pytest_swarm.runtime.errors import LimitReached
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.client.versions import CopyFailed

LIMIT_ERRORS = (LimitReached, DeadlineExceeded)
"""Those of `sweep_errors` that one of our own limits has caused."""


def sweep_errors() -> tuple[type[Exception], ...]:
    """Return the exceptions that may end a sweep. The release and its load continue after them."""
    return api_errors(SweepFailed, CopyFailed, DeadlineExceeded, OperationFailed, RuntimeError)
