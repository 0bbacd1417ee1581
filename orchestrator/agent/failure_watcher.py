"""Excludes nodes that gossip considers dead, long before the managers mark them down.

The data plane stops routing to those nodes, and the session disconnects from a leader among them. Reports to the
managers are unaffected: `network_reconciler` reports revisions and flows as if all nodes were alive.
"""

import asyncio
import logging
from collections.abc import Callable

from orchestrator.interfaces import DataPlane, FailureDetector

logger = logging.getLogger(__name__)

RETRY_INTERVAL_S = 0.5
"""Delay before retrying after a kernel error."""


class FailureWatcher:
    """Passes the failure detector's set of dead nodes to the data plane and to `on_dead_changed` when it changes."""

    def __init__(
        self, detector: FailureDetector, data_plane: DataPlane, *, on_dead_changed: Callable[[frozenset[str]], None]
    ) -> None:
        self._detector = detector
        self._data_plane = data_plane
        self._on_dead_changed = on_dead_changed

    async def run(self) -> None:
        excluded: frozenset[str] = frozenset()
        # The data plane may still exclude nodes from an earlier run that are alive by now.
        is_synced = False
        while True:
            dead = self._detector.dead
            if is_synced and dead == excluded:
                await self._detector.wait_changed()
                continue
            self._on_dead_changed(dead)
            try:
                await self._data_plane.exclude_nodes(dead)
            except OSError as error:
                logger.error("could not update the load balancers: %s", error)
                await asyncio.sleep(RETRY_INTERVAL_S)
                continue
            if dead != excluded:
                logger.info("nodes excluded from load balancing: %s", ", ".join(sorted(dead)) or "none")
            excluded, is_synced = dead, True
