"""Commits the changes of a request, with a timeout."""

import asyncio
import logging
from collections.abc import Sequence

from orchestrator.api.backend import ClusterBackend
from orchestrator.model.errors import InvalidTransition, Unavailable
from orchestrator.state.actions import Action

TIMEOUT_S = 20.0
"""moby's `swarmRequestTimeout`."""
MAX_ATTEMPTS = 3

_logger = logging.getLogger(__name__)


async def propose(cluster: ClusterBackend, actions: Sequence[Action]) -> None:
    """Commit the actions as one batch.

    If a concurrent task transition invalidates the batch, it is retried, for at most `MAX_ATTEMPTS` attempts. Raises
    the `ClusterError` of a rejected batch, and `Unavailable` on timeout.
    """
    try:
        async with asyncio.timeout(TIMEOUT_S):
            for attempt in range(1, MAX_ATTEMPTS + 1):
                try:
                    return await cluster.propose(actions)
                except InvalidTransition as error:
                    _logger.warning("proposal conflicted with a task transition: %s", error, extra={"attempt": attempt})
    except TimeoutError as error:
        raise Unavailable("rpc error: code = DeadlineExceeded desc = context deadline exceeded") from error
    raise Unavailable("the cluster changed at the same time: please try again")
