"""Drives a `Replica` on the event loop: its files, threads, sockets and timer.

Everything except writing files happens on the loop's thread. Messages and proposals are handled immediately.

The replica must tick while work is in progress. When idle, it ticks only for heartbeats, keepalives and elections. Most
messages on an idle cluster are heartbeats and their responses, which change nothing and so need no tick.
"""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

from pysyncobj import SyncObjException

from orchestrator.model.replacing import replace
from orchestrator.raft.background_journal import BackgroundJournal, Job
from orchestrator.raft.journal import DurableJournal
from orchestrator.raft.options import ReplicaOptions, StartMode
from orchestrator.raft.poller import EpollPoller
from orchestrator.raft.replica import Replica
from orchestrator.raft.snapshots import StoreFiles
from orchestrator.raft.transport import ManagerTransport

logger = logging.getLogger(__name__)

_FAILED_TICKS_MAX = 10
_CLOSE_TIMEOUT_S = 30.0
"""How long a closing store waits for its disk, which may be busy."""
_CLOSE_POLL_S = 0.01
_SINGLE_NODE_TICK_S = 1.0
"""Tick period of a single manager, which sends no heartbeats but must still check whether to compact its log."""
_TIMER_MARGIN_S = 0.001
"""PySyncObj's timers expire strictly after their deadline."""


class Driver:
    def __init__(
        self,
        options: ReplicaOptions,
        files: StoreFiles,
        *,
        observe: Callable[[Replica], None],
        fail: Callable[[Exception], None],
    ) -> None:
        """`options` apply to the first start; state persisted by an earlier run takes precedence.

        `observe` is called after every tick, and `fail` after too many consecutive failed ticks.
        """
        self.replica: Replica | None = None
        """None before `start` and after `close`."""
        self._options = options
        self._files = files
        self._observe = observe
        self._fail = fail
        self._poller: EpollPoller | None = None
        self._writers: tuple[Executor, ...] = ()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        """When the timer fires, on the replica's clock."""
        self._tick_requested = False
        self._failed_ticks = 0

    def start(self) -> None:
        """Listen and start the replica. Raises `CorruptData` and `OSError`: see `RaftStore.start`."""
        file, known_peers = self._files.open()
        options = self._options
        if known_peers is not None:
            start_mode = StartMode.RESTARTING if known_peers else StartMode.SINGLE
            options = replace(options, peers=known_peers, start_mode=start_mode)
        poller = EpollPoller()
        self.replica = self._make_replica(options, file, poller)
        self._poller = poller
        asyncio.get_running_loop().add_reader(poller.fileno(), lambda: self._tick(force=False))
        self._tick()
        context = {"address": options.node_id, "peers": options.peers, "start_mode": options.start_mode.value}
        logger.info("raft started", extra=context)

    def _make_replica(self, options: ReplicaOptions, file: DurableJournal, poller: EpollPoller) -> Replica:
        transports: list[ManagerTransport] = []

        def transport(*arguments: Any) -> ManagerTransport:
            transports.append(options.transport(*arguments, poller=poller))
            return transports[-1]

        # The log and snapshots have one thread each: a snapshot may take long, and must not delay the log.
        self._writers = tuple(ThreadPoolExecutor(1, f"raft-{name}") for name in ("log", "snapshot"))
        write_log, write_snapshot = (partial(self._run_in_background, writer) for writer in self._writers)
        try:
            return Replica(
                replace(
                    options,
                    transport=transport,
                    journal=BackgroundJournal(file, write_log),
                    snapshot_path=self._files.snapshot_path,
                    run_in_background=write_snapshot,
                    # A manager that acknowledged a configuration change must not restart with the old members.
                    before_flush=lambda replica: self._files.save_members(replica.peer_ids, replica.journal.enqueue),
                )
            )
        except SyncObjException as error:
            for unused in transports:
                unused.destroy()
            poller.close()
            file._destroy()
            raise OSError(f"cannot listen on {options.node_id}") from error

    async def close(self) -> None:
        """Stop the replica and wait for pending writes: the files must be complete before they are reopened."""
        replica, poller = self.replica, self._poller
        if replica is None or poller is None:
            return
        self.replica = None
        if self._timer is not None:
            self._timer.cancel()
        asyncio.get_running_loop().remove_reader(poller.fileno())
        replica.close()
        poller.close()
        with suppress(TimeoutError):
            async with asyncio.timeout(_CLOSE_TIMEOUT_S):
                while replica.journal.is_writing or (replica.snapshots is not None and replica.snapshots.is_writing):
                    await asyncio.sleep(_CLOSE_POLL_S)
        for writer in self._writers:
            writer.shutdown(wait=False)

    def request_tick(self) -> None:
        """Schedule a tick for the next iteration of the event loop."""
        if not self._tick_requested:
            self._tick_requested = True
            asyncio.get_running_loop().call_soon(self._tick)

    def _run_in_background(self, writer: Executor, job: Job) -> None:
        """Run the job in a thread, then request a tick to process its result."""
        loop = asyncio.get_running_loop()

        def work() -> None:
            job()
            # The loop may have been closed meanwhile.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(self.request_tick)

        writer.submit(work)

    def _on_timer(self) -> None:
        self._timer = None
        self._tick()

    def _tick(self, *, force: bool = True) -> None:
        """Handle received messages and expired timers, then schedule the next tick.

        Without `force`, the tick is skipped if the received messages changed nothing.
        """
        if force:
            self._tick_requested = False
        replica, poller = self.replica, self._poller
        if replica is None or poller is None:
            return
        try:
            poller.dispatch()
            if not force:
                replica.flush()
                if _is_idle(replica) and _due_at(replica) > replica.now:
                    # A tick would change nothing, and nothing is due before the timer fires.
                    self._observe(replica)
                    return
            replica.doTick(0.0)
            self._failed_ticks = 0
        except Exception as error:  # noqa: BLE001 - every error is logged, and counted
            self._schedule_tick(replica, replica.now + self._options.timing.tick_period)
            self._on_failed_tick(error)
            return
        try:
            self._observe(replica)
        finally:
            self._schedule_tick(replica, next_tick_at(replica))

    def _schedule_tick(self, replica: Replica, at: float) -> None:
        """Make the timer fire at `at` or slightly earlier: under load, every tick postpones the deadline slightly."""
        if self._timer is not None:
            if self._timer_at <= at < self._timer_at + self._options.timing.tick_period:
                return
            self._timer.cancel()
        self._timer_at = at
        self._timer = asyncio.get_running_loop().call_later(at - replica.now, self._on_timer)

    def _on_failed_tick(self, error: Exception) -> None:
        # PySyncObj's own thread would log the error and continue, which helps when file descriptors run out. But a
        # manager whose journal fails acknowledges entries that it does not store, so it must stop soon.
        self._failed_ticks += 1
        context = {"address": self._options.node_id, "consecutive_failures": self._failed_ticks}
        logger.exception("raft tick failed", extra=context)
        if self._failed_ticks >= _FAILED_TICKS_MAX:
            self._fail(error)


def next_tick_at(replica: Replica) -> float:
    """The time of the next tick if no message arrives first; always later than `replica.now`."""
    timing, now = replica.options.timing, replica.now
    soon = now + timing.tick_period
    # Keepalives are delayed briefly, so that they are sent together with a heartbeat response.
    due = _due_at(replica, keepalive_delay=timing.heartbeat_period / 2)
    # A timer that is still overdue after a tick is blocked on something unknown here, so poll.
    return due if due > now and (due < soon or _is_idle(replica)) else soon


def _due_at(replica: Replica, *, keepalive_delay: float = 0.0) -> float:
    if not replica.transport.has_peers:
        return replica.now + _SINGLE_NODE_TICK_S
    if replica.is_leader:
        return replica.next_heartbeat() + _TIMER_MARGIN_S
    return min(replica.election_deadline + _TIMER_MARGIN_S, float(replica.transport.keepalive_due) + keepalive_delay)


def _is_idle(replica: Replica) -> bool:
    """Whether the replica has a leader and all its connections, and its whole log is durable and applied."""
    snapshots = replica.snapshots
    return (
        replica.raftLastApplied == replica.commit_index == replica.last_entry[1]
        and replica.leader_node is not None
        and not replica.durable_transport.has_queued_messages
        and replica.journal.is_idle
        and replica.transport.is_fully_connected
        and not replica.reads.has_pending_reads
        and not replica.corruption.corruption_reason
        and not replica.is_snapshot_forced()
        and (
            snapshots is None
            or not (snapshots.is_writing or snapshots.has_uncollected_result or snapshots.is_transferring)
        )
    )
