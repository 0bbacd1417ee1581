"""Commits concurrent agent reports as one batch.

A single report is proposed immediately. While `UNDER_WAY_MAX` batches are in flight, further reports accumulate.
"""

import asyncio
import logging
from collections.abc import Sequence

from msgspec import Struct, field

from orchestrator.interfaces import Store
from orchestrator.model.errors import ClusterError, Unavailable
from orchestrator.state.actions import Action

logger = logging.getLogger(__name__)

UNDER_WAY_MAX = 4
TOGETHER_MAX = 500
"""Proposals in one batch: far below what the log takes, and applied in some 20 ms."""


class _Wish(Struct, eq=False):
    actions: Sequence[Action]
    done: asyncio.Future[None] = field(default_factory=lambda: asyncio.get_running_loop().create_future())


class GroupCommit:
    """Of one leader. The order is kept only for a caller that waits for one proposal before it makes the next."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._waiting: list[_Wish] = []
        self._under_way: set[asyncio.Task[None]] = set()

    async def propose(self, actions: Sequence[Action]) -> None:
        """Commit the actions, without those that the state refuses. Raises `Unavailable`."""
        wish = _Wish(actions)
        self._waiting.append(wish)
        self._begin()
        await wish.done

    def _begin(self) -> None:
        while self._waiting and len(self._under_way) < UNDER_WAY_MAX:
            together, self._waiting = self._waiting[:TOGETHER_MAX], self._waiting[TOGETHER_MAX:]
            task = asyncio.create_task(self._grant(together))
            self._under_way.add(task)
            task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._under_way.discard(task)
        self._begin()

    async def _grant(self, together: Sequence[_Wish]) -> None:
        error: Unavailable | None = None
        try:
            await self._commit([action for wish in together for action in wish.actions])
        except Unavailable as problem:
            error = problem
        for wish in together:
            if wish.done.done():
                continue  # the caller was cancelled
            if error is None:
                wish.done.set_result(None)
            else:
                wish.done.set_exception(error)

    async def _commit(self, actions: Sequence[Action]) -> None:
        """Commit the actions as one batch. If it is refused, commit each half: one that is too late stops no other."""
        try:
            await self._store.propose(actions)
        except Unavailable:
            raise
        except ClusterError as refusal:
            if len(actions) == 1:
                logger.info("dropped an outdated report: %s", refusal)
                return
            middle = len(actions) // 2
            await self._commit(actions[:middle])
            await self._commit(actions[middle:])
