"""Commits concurrent agent reports as one batch.

A single report is proposed immediately. While `IN_FLIGHT_MAX` batches are in flight, further reports accumulate.
"""

import asyncio
import logging
from collections.abc import Sequence

from msgspec import Struct, field

from orchestrator.interfaces import Store
from orchestrator.model.errors import ClusterError, Unavailable
from orchestrator.state.actions import Action

logger = logging.getLogger(__name__)

IN_FLIGHT_MAX = 4
BATCH_MAX = 500
"""The maximum number of proposals per batch: far below the log's entry size limit, and applied in about 20 ms."""


class _Proposal(Struct, eq=False):
    actions: Sequence[Action]
    done: asyncio.Future[None] = field(default_factory=lambda: asyncio.get_running_loop().create_future())


class GroupCommit:
    """One leader's commit queue. Order is preserved only if the caller awaits each proposal before the next."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._queued: list[_Proposal] = []
        self._in_flight: set[asyncio.Task[None]] = set()

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit the actions, skipping those that the state rejects. Raises `Unavailable`."""
        proposal = _Proposal(actions)
        self._queued.append(proposal)
        self._flush()
        await proposal.done

    def _flush(self) -> None:
        while self._queued and len(self._in_flight) < IN_FLIGHT_MAX:
            batch, self._queued = self._queued[:BATCH_MAX], self._queued[BATCH_MAX:]
            task = asyncio.create_task(self._commit_batch(batch))
            self._in_flight.add(task)
            task.add_done_callback(self._on_batch_done)

    def _on_batch_done(self, task: asyncio.Task[None]) -> None:
        self._in_flight.discard(task)
        self._flush()

    async def _commit_batch(self, batch: Sequence[_Proposal]) -> None:
        error: Unavailable | None = None
        try:
            await self._commit([action for proposal in batch for action in proposal.actions])
        except Unavailable as problem:
            error = problem
        for proposal in batch:
            if proposal.done.done():
                continue  # the caller was cancelled
            if error is None:
                proposal.done.set_result(None)
            else:
                proposal.done.set_exception(error)

    async def _commit(self, actions: Sequence[Action]) -> None:
        """Commit the actions as one batch. On a rejection, bisect, so that a stale action blocks no other."""
        try:
            await self._store.propose(actions)
        except Unavailable:
            raise
        except ClusterError as rejection:
            if len(actions) == 1:
                logger.info("dropped an outdated report: %s", rejection)
                return
            middle = len(actions) // 2
            await self._commit(actions[:middle])
            await self._commit(actions[middle:])
