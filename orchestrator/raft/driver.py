"""Drives a `Replica` on the event loop: its files, threads, sockets and timer.

Everything except writing files happens on the loop's thread. Messages and proposals are handled immediately.

The replica has to tick while something is in progress, and when idle only for heartbeats, keepalives and elections.
Most messages on an idle cluster are heartbeats and their responses. They change nothing, so there is nothing to do
after them.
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
from orchestrator.raft.options import Beginning, ReplicaOptions
from orchestrator.raft.poller import EpollPoller
from orchestrator.raft.replica import Replica
from orchestrator.raft.snapshots import StoreFiles
from orchestrator.raft.transport import ManagerTransport

logger = logging.getLogger(__name__)

_FAILED_TICKS_MAX = 10
_CLOSE_DEADLINE_S = 30.0
"""How long a closing store waits for its disk, which may be busy."""
_CLOSE_POLL_S = 0.01
_ALONE_S = 1.0
"""A sole manager has nobody to write to. It still looks whether the log is to be replaced by a snapshot."""
_LATER_S = 0.001
"""Timers are over when their time has passed, not when it has come."""


class Driver:
    def __init__(
        self,
        options: ReplicaOptions,
        files: StoreFiles,
        *,
        observe: Callable[[Replica], None],
        fail: Callable[[Exception], None],
    ) -> None:
        """`options` are for the first start. What the files know of an earlier run takes precedence.

        `observe` is called after every tick, and `fail` when too many have failed in a row.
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
        """When the timer runs, in seconds of the replica's clock."""
        self._tick_requested = False
        self._failed_ticks = 0

    def start(self) -> None:
        """Listen and take part. Raises `DamagedData` and `OSError`: see `RaftStore.start`."""
        file, known_peers = self._files.open()
        options = self._options
        if known_peers is not None:
            beginning = Beginning.RETURNING if known_peers else Beginning.ALONE
            options = replace(options, peers=known_peers, beginning=beginning)
        poller = EpollPoller()
        self.replica = self._make_replica(options, file, poller)
        self._poller = poller
        asyncio.get_running_loop().add_reader(poller.fileno(), lambda: self._tick(is_needed=False))
        self._tick()
        begun = {"address": options.node_id, "peers": options.peers, "beginning": options.beginning.value}
        logger.info("raft started", extra=begun)

    def _make_replica(self, options: ReplicaOptions, file: DurableJournal, poller: EpollPoller) -> Replica:
        transports: list[ManagerTransport] = []

        def transport(*arguments: Any) -> ManagerTransport:
            transports.append(options.transport(*arguments, poller=poller))
            return transports[-1]

        # Each has its own thread: a snapshot may take long, and the log must not wait for it.
        self._writers = tuple(ThreadPoolExecutor(1, f"raft-{name}") for name in ("log", "snapshot"))
        write_log, write_snapshot = (partial(self._write_beside, writer) for writer in self._writers)
        try:
            return Replica(
                replace(
                    options,
                    transport=transport,
                    journal=BackgroundJournal(file, write_log),
                    dump=self._files.dump,
                    write_beside=write_snapshot,
                    # A manager that acknowledged a change of the managers must not restart with the old list.
                    before_release=lambda replica: self._files.keep_members(replica.peer_ids, replica.journal.also),
                )
            )
        except SyncObjException as error:
            for unused in transports:
                unused.destroy()
            poller.close()
            file._destroy()
            raise OSError(f"cannot listen on {options.node_id}") from error

    async def close(self) -> None:
        """Stop taking part, and wait for the disk: the files must be complete before anybody opens them again."""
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
            async with asyncio.timeout(_CLOSE_DEADLINE_S):
                while replica.journal.is_writing or (replica.snapshots is not None and replica.snapshots.is_writing):
                    await asyncio.sleep(_CLOSE_POLL_S)
        for writer in self._writers:
            writer.shutdown(wait=False)

    def request_tick(self) -> None:
        """Tick soon, because there is something to do."""
        if not self._tick_requested:
            self._tick_requested = True
            asyncio.get_running_loop().call_soon(self._tick)

    def _write_beside(self, writer: Executor, job: Job) -> None:
        """Run the job in a thread. A tick then sees the result."""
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

    def _tick(self, *, is_needed: bool = True) -> None:
        """Handle what has come and what is due, and set the timer for what is due next.

        `is_needed`: also if what has come changes nothing.
        """
        if is_needed:
            self._tick_requested = False
        replica, poller = self.replica, self._poller
        if replica is None or poller is None:
            return
        try:
            poller.dispatch()
            if not is_needed:
                replica.write_out()
                if _is_at_rest(replica) and _due_at(replica) > replica.now:
                    # A tick would change nothing, nor is anything due before the timer runs.
                    self._observe(replica)
                    return
            replica.doTick(0.0)
            self._failed_ticks = 0
        except Exception as error:  # noqa: BLE001 - whatever it is, it is logged, and counted against the store
            self._tick_by(replica, replica.now + self._options.timing.tick_period)
            self._on_failed_tick(error)
            return
        try:
            self._observe(replica)
        finally:
            self._tick_by(replica, next_tick_at(replica))

    def _tick_by(self, replica: Replica, at: float) -> None:
        """Let the timer run at that time, or a little earlier: under load, each tick moves the time away a little."""
        if self._timer is not None:
            if self._timer_at <= at < self._timer_at + self._options.timing.tick_period:
                return
            self._timer.cancel()
        self._timer_at = at
        self._timer = asyncio.get_running_loop().call_later(at - replica.now, self._on_timer)

    def _on_failed_tick(self, error: Exception) -> None:
        # PySyncObj's own thread would log the error and go on. That helps when file descriptors are short. But a
        # manager whose journal fails acknowledges entries that it does not store, so it must stop soon.
        self._failed_ticks += 1
        context = {"address": self._options.node_id, "in_a_row": self._failed_ticks}
        logger.exception("raft tick failed", extra=context)
        if self._failed_ticks >= _FAILED_TICKS_MAX:
            self._fail(error)


def next_tick_at(replica: Replica) -> float:
    """When to tick if nothing comes until then, in seconds of `replica.now`, which is before it."""
    timing, now = replica.options.timing, replica.now
    soon = now + timing.tick_period
    # A keepalive waits for a moment, to go out with the answer to a heartbeat.
    due = _due_at(replica, patience=timing.heartbeat_period / 2)
    # What is overdue after a tick waits for something that is not known here.
    return due if due > now and (due < soon or _is_at_rest(replica)) else soon


def _due_at(replica: Replica, *, patience: float = 0.0) -> float:
    if not replica.transport.has_peers:
        return replica.now + _ALONE_S
    if replica.leads:
        return replica.next_heartbeat() + _LATER_S
    return min(replica.election_deadline + _LATER_S, float(replica.transport.keepalive_due) + patience)


def _is_at_rest(replica: Replica) -> bool:
    """Whether it has a leader, all connections, and everything that it knows of on its disk and applied."""
    snapshots = replica.snapshots
    return (
        replica.raftLastApplied == replica.commit_index == replica.last_entry[1]
        and replica.leader_node is not None
        and not replica.durable_transport.is_holding
        and replica.journal.is_settled
        and replica.transport.is_complete
        and not replica.reads.is_asking
        and not replica.corruption.damage
        and not replica.wants_snapshot()
        and (snapshots is None or not (snapshots.is_writing or snapshots.is_written or snapshots.is_exchanging))
    )
