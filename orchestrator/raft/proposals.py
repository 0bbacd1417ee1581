"""Proposals and reads that wait on the event loop until this manager has applied the log far enough."""

import asyncio
import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from pysyncobj import FAIL_REASON

from orchestrator.model.errors import ClusterError, LostLeadership, NoLeader
from orchestrator.model.replacing import replace
from orchestrator.raft.replica import Replica
from orchestrator.state.actions import Batch
from orchestrator.state.apply import dry_run
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import decode_batch, encode_batch
from orchestrator.state.levels import MAX_FEATURE_LEVEL, reject_unsupported

logger = logging.getLogger(__name__)

DRY_RUN_ACTIONS_MAX = 50
"""How many actions of a batch are dry-run before it is proposed. No user request has more."""
READ_TIMEOUT = 4.0
"""Seconds that a read waits for a quorum. Without one, a client must get the error within 5 s."""


class ChangeDenied(Exception):
    """PySyncObj rejected a configuration change: another one is in progress, or there is nothing to change."""


def validate_and_encode(batch: Batch, state: ClusterState) -> bytes:
    """Encode the batch as a log entry, after checking that every manager can apply it.

    Once the batch is committed, a bug in a handler would halt all managers at that entry. So it is dry-run here first,
    limited to a few milliseconds of work. Raises `FailedPrecondition` if some manager does not yet support one of its
    actions, enum values or fields.
    """
    if state.level < MAX_FEATURE_LEVEL:
        reject_unsupported(batch.actions, state.level)
    try:
        dry_run(state, decode_batch(encode_batch(replace(batch, actions=batch.actions[:DRY_RUN_ACTIONS_MAX]))))
    except ClusterError:
        # Earlier uncommitted entries may still make the batch valid.
        pass
    except Exception as error:
        logger.exception("a change that cannot be applied was refused")
        raise ClusterError(f"internal error: {error}") from error
    return encode_batch(batch)


class _Waiters:
    """The callers that wait on one manager; falsy without any."""

    def __init__(self) -> None:
        self._waiting: dict[asyncio.Future[None], int | None] = {}
        """For a read, the index that must be applied, once it is known."""

    def __bool__(self) -> bool:
        return bool(self._waiting)

    async def _wait(self, submit: Callable[[asyncio.Future[None]], None], timeout: float) -> None:
        """Submit a request, and return once its future is done. Raises `NoLeader` after `timeout` seconds."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting[future] = None
        try:
            submit(future)
            async with asyncio.timeout(timeout):
                await future
        except TimeoutError as error:
            raise NoLeader from error
        finally:
            del self._waiting[future]


class Proposals(_Waiters):
    """The in-flight proposals."""

    async def commit(self, submit: Callable[[Callable[[Any, int], None]], None], timeout: float) -> None:
        """Submit an entry, with the callback for PySyncObj, and return once it is applied; `timeout` in seconds.

        Raises `NoLeader` after the timeout, `ChangeDenied`, the `ClusterError` that applying the entry returned, or the
        error given to `fail`.
        """
        await self._wait(lambda future: submit(partial(_resolve, future)), timeout)

    @property
    def in_flight(self) -> tuple[asyncio.Future[None], ...]:
        """The futures of the current proposals, for `fail`."""
        return tuple(self._waiting)

    def fail(self, error: ClusterError, futures: Iterable[asyncio.Future[None]] | None = None) -> None:
        """Fail the given proposals, or by default all. Their entries may still be applied."""
        for future in self.in_flight if futures is None else futures:
            if not future.done():
                future.set_exception(error)


class Reads(_Waiters):
    """The in-flight reads. `read_index` finds the index that each needs."""

    _leader_view: object = None

    async def read(self, replica: Replica) -> None:
        """Wait until every write acknowledged before the call is applied. Raises `NoLeader`.

        This needs no tick: responses are handled when they arrive.
        """
        await self._wait(
            lambda future: replica.reads.request(partial(self._on_read_index, replica, future)), READ_TIMEOUT
        )

    def observe(self, replica: Replica) -> None:
        """After a tick: complete the reads whose index is applied, and fail all reads if the leader has changed."""
        leader_view = (replica.leader_id, replica.term, replica.leader_id is None or replica.is_connected_to_leader)
        if leader_view != self._leader_view:
            self._leader_view = leader_view
            replica.reads.fail_all()
        self._finish(replica)

    def _on_read_index(self, replica: Replica, future: asyncio.Future[None], index: int | None) -> None:
        if future.done() or future not in self._waiting:
            return
        if index is None:
            future.set_exception(NoLeader())
            return
        self._waiting[future] = index
        self._finish(replica)

    def _finish(self, replica: Replica) -> None:
        for future, index in self._waiting.items():
            if index is not None and index <= replica.raftLastApplied and not future.done():
                future.set_result(None)


def _resolve(future: asyncio.Future[None], result: ClusterError | None, reason: int) -> None:
    """PySyncObj's callback for a submitted entry: what applying it returned, and a FAIL_REASON."""
    if future.done():
        return
    if reason == FAIL_REASON.REQUEST_DENIED:
        future.set_exception(ChangeDenied())
    elif reason != FAIL_REASON.SUCCESS:
        future.set_exception(NoLeader() if reason == FAIL_REASON.MISSING_LEADER else LostLeadership())
    elif result is not None:
        future.set_exception(result)
    else:
        future.set_result(None)
