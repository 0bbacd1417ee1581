"""The `Store` of a manager: reads and proposes through a `Replica` that `driver.py` runs.

This module decides nothing about the cluster.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from pysyncobj import FAIL_REASON

from orchestrator.interfaces import Store
from orchestrator.model.consensus import ConsensusStatus
from orchestrator.model.errors import InvalidArgument, LostLeadership, NoLeader, Unavailable
from orchestrator.raft.cluster_clock import ClusterClock
from orchestrator.raft.driver import Driver
from orchestrator.raft.entry_cipher import EntryCipher, NoCipher
from orchestrator.raft.options import BATCH_SIZE_MAX, Beginning, RaftTiming, ReplicaOptions
from orchestrator.raft.proposals import Proposals, Reads, checked
from orchestrator.raft.replica import BARRIER, Replica
from orchestrator.raft.snapshots import StoreFiles
from orchestrator.raft.tls_socket import PeerTls
from orchestrator.raft.transport import ManagerTransport
from orchestrator.state.actions import Action, Batch
from orchestrator.state.cluster_state import ClusterState
from orchestrator.state.codec import encode_batch

logger = logging.getLogger(__name__)

RAFT_PORT = 2378
PROPOSE_TIMEOUT = 20.0
"""Seconds; the Docker CLI itself waits without limit."""

TOO_LARGE = "raft: raft message is too large and can't be sent"
"""swarmkit's text."""

NO_ROOM = "raft: no space left on device: the managers cannot store more changes"

_FATE_PATIENCE_S = 2.0
"""How long a proposal waits for its result after its leader was deposed."""


class RaftStore(Store):
    """This manager's copy of the replicated state.

    The constructor does not start it: call `start`, and `close` at the end. After `close`, or when its files fail,
    every proposal raises `Unavailable`.
    """

    def __init__(
        self,
        address: str,
        data_directory: Path,
        tls: PeerTls,
        *,
        peers: Sequence[str] = (),
        port: int = RAFT_PORT,
        timing: RaftTiming | None = None,
        log_key: str = "",
    ) -> None:
        """`address` is the IPv4 address to listen on, by which others know it. `tls` authenticates managers.

        `log_key`, in hex, seals the log. Without it the log is in clear.

        `peers` are the addresses of the managers to join; empty for the first manager of a cluster. They are ignored if
        the directory shows that this manager was a member before. A joining manager first starts its store, and is then
        added.
        """
        self.address = address
        self._port = port
        self._files = StoreFiles(data_directory)
        self._cipher = EntryCipher(log_key) if log_key else NoCipher()
        self._timing = timing or RaftTiming()
        self._last_state = ClusterState()
        self._clock = ClusterClock()
        first_peers = tuple(self.node_id(peer) for peer in sorted(peers) if peer != address)
        options = ReplicaOptions(
            node_id=self.node_id(address),
            peers=first_peers,
            beginning=Beginning.JOINING if first_peers else Beginning.ALONE,
            transport=partial(ManagerTransport, timing=self._timing, tls=tls, is_at=self._is_at),
            timing=self._timing,
            cipher=self._cipher,
            clock=self._clock,
        )
        self._driver = Driver(options, self._files, observe=self._observe, fail=self._fail)
        self._closing: asyncio.Task[None] | None = None
        self._proposals = Proposals()
        self._reads = Reads()
        self._subscribers: dict[object, Callable[[], None]] = {}
        self._notification: asyncio.Handle | None = None
        self._leading_term: int | None = None
        self._has_caught_up = False
        self._seen: object = None
        self.failure: BaseException | None = None
        """Why the store stopped by itself; None while all is well."""

    # Reading -----------------------------------------------------------------------------------------------

    @property
    def state(self) -> ClusterState:
        """This manager's replica. Ask again after every wait: a snapshot from the leader replaces the object."""
        return self._last_state if self._replica is None else self._replica.state

    @property
    def is_leader(self) -> bool:
        """Whether this manager leads and has applied all that earlier leaders committed."""
        return self._has_caught_up

    @property
    def is_followed(self) -> bool:
        return self.is_leader and self._replica is not None and self._replica.is_followed

    @property
    def leader_address(self) -> str | None:
        """IPv4 address of the leader, as far as known; also None while this manager is beginning to lead."""
        replica = self._replica
        if replica is None or replica.leader_id is None or (replica.leads and not self.is_leader):
            return None
        return replica.leader_id.rpartition(":")[0]

    @property
    def term(self) -> int:
        return 0 if self._replica is None else self._replica.term

    @property
    def leading_term(self) -> int | None:
        return self._leading_term if self._has_caught_up else None

    def now(self) -> float:
        return self._clock.now()

    @property
    def is_ready(self) -> bool:
        """Whether this manager has once caught up with a leader since it started."""
        return self._replica is not None and bool(self._replica.isReady())

    @property
    def damage(self) -> str:
        """Why this manager's copy of the state cannot be used, in one line; empty while all is well."""
        return "" if self._replica is None else self._replica.corruption.damage

    @property
    def has_foreign_log(self) -> bool:
        """Whether its files are those of another swarm, so that no leader's state can help."""
        replica = self._replica
        return replica is not None and replica.corruption.has_other_key and replica.leader_id in (None, replica.own_id)

    @property
    def peers(self) -> Mapping[str, bool]:
        """The other managers' addresses, and whether this one has a working connection with each."""
        replica = self._replica
        if replica is None:
            return {}
        return {peer.rpartition(":")[0]: replica.is_connected(peer) for peer in replica.peer_ids}

    @property
    def answering_peers(self) -> tuple[str, ...]:
        """As leader: addresses of the managers that have answered recently enough to count for its majority."""
        replica = self._replica
        if replica is None:
            return ()
        since = replica.now - self._timing.leader_fallback
        return tuple(peer.rpartition(":")[0] for peer in replica.peer_ids if replica.has_answered(peer, since))

    @property
    def status(self) -> ConsensusStatus | None:
        """The state of the consensus, for troubleshooting; None before `start` and after `close`."""
        replica = self._replica
        return None if replica is None else status_of(replica, replica.now - self._timing.leader_fallback)

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        token = object()
        self._subscribers[token] = callback

        def unsubscribe() -> None:
            self._subscribers.pop(token, None)

        return unsubscribe

    # Changing ----------------------------------------------------------------------------------------------

    async def propose(
        self, actions: Sequence[Action], *, at: float | None = None, timeout: float = PROPOSE_TIMEOUT
    ) -> None:
        """After `Unavailable` the batch may still take effect. `timeout` is in seconds."""
        batch = Batch(self.now() if at is None else at, tuple(actions))
        encoded = self._cipher.seal(checked(batch, self.state) if self.is_leader else encode_batch(batch))
        if len(encoded) > BATCH_SIZE_MAX:
            raise InvalidArgument(TOO_LARGE)
        replica = self._replica
        if replica is not None and self._leading_term is not None and not replica.disk_space.can_keep(len(encoded)):
            replica.disk_space.make_way(len(encoded))
            self._driver.request_tick()  # it looks whether there is room again
            raise Unavailable(NO_ROOM)
        await self.commit(lambda replica, callback: replica.apply_batch(encoded, callback=callback), timeout)

    async def catch_up(self) -> None:
        if self._replica is None:
            raise NoLeader
        if self.damage:
            raise Unavailable(self.damage)
        await self._reads.read(self._replica)

    async def commit(self, submit: Callable[[Replica, Callable[[Any, int], None]], None], timeout: float) -> None:
        """Submit a log entry as leader, and wait until it is applied. For this package.

        Raises `Unavailable`, `ChangeDenied` when PySyncObj refused a change of the managers, or the `ClusterError`
        that applying the entry returned.
        """
        replica = self._replica
        if replica is None or self._leading_term is None:
            raise NoLeader if self.leader_address is None else LostLeadership

        def submit_and_tick(callback: Callable[[Any, int], None]) -> None:
            submit(replica, callback)
            self._driver.request_tick()

        await self._proposals.commit(submit_and_tick, timeout)

    # Life --------------------------------------------------------------------------------------------------

    def node_id(self, address: str) -> str:
        """The consensus name of the manager at `address`: "address:port"."""
        return f"{address}:{self._port}"

    def ask_for_successor(self) -> None:
        """Ask a follower that has the whole log to stand for election now. For `voters.py`."""
        if self._replica is not None:
            self._replica.transferLeadership()

    def start(self) -> None:
        """Listen and take part. Call it once, on the event loop.

        Raises `DamagedData` when the files of an earlier run are damaged, and `OSError` when the address is not
        available or the directory not writable.
        """
        self._driver.start()

    async def close(self) -> None:
        """Stop taking part. Waiting proposals raise `Unavailable`. Idempotent."""
        replica = self._replica
        if replica is None:
            return
        self._last_state = replica.state
        self._lead(None)
        self._proposals.fail(LostLeadership())
        replica.reads.fail_all()
        self._notify()
        await self._driver.close()

    @property
    def _replica(self) -> Replica | None:
        return self._driver.replica

    def _is_at(self, node_id: str, address: str, is_there: bool) -> bool:
        return self.state.has_node_at(node_id, address, is_there=is_there)

    # What the driver calls ---------------------------------------------------------------------------------

    def _fail(self, error: Exception) -> None:
        self.failure = error
        self._closing = asyncio.get_running_loop().create_task(self.close())

    def _observe(self, replica: Replica) -> None:
        leading_term = replica.term if replica.leads else None
        if leading_term != self._leading_term:
            self._lead(leading_term)
            if leading_term is not None:
                replica.apply_batch(BARRIER, callback=partial(self._on_caught_up, leading_term))
                self._driver.request_tick()
        self._reads.observe(replica)
        if self._proposals and not replica.disk_space.can_keep(0):
            self._proposals.fail(Unavailable(NO_ROOM))
        leadership = (self._leading_term, self._has_caught_up, replica.leader_id)
        seen = (replica.state.index, self.damage, *leadership, self._files.members)
        if seen != self._seen:
            self._seen = seen
            self._notify()

    def _lead(self, term: int | None) -> None:
        """Note that this manager leads in `term`, or no longer leads.

        Proposals of another term wait a moment for their result: the next leader may have them in its log.
        """
        if self._leading_term is not None or term is not None:
            logger.info("raft leadership", extra={"address": self.address, "leading_term": term})
        self._leading_term = term
        self._has_caught_up = False
        if under_way := self._proposals.under_way:
            loop = asyncio.get_running_loop()
            loop.call_later(_FATE_PATIENCE_S, self._proposals.fail, LostLeadership(), under_way)

    def _on_caught_up(self, term: int, _result: None, reason: int) -> None:
        if reason == FAIL_REASON.SUCCESS and term == self._leading_term:
            self._has_caught_up = True

    def _notify(self) -> None:
        if self._notification is None and self._subscribers:
            self._notification = asyncio.get_running_loop().call_soon(self._call_subscribers)

    def _call_subscribers(self) -> None:
        self._notification = None
        for callback in list(self._subscribers.values()):
            callback()


def status_of(replica: Replica, since: float) -> ConsensusStatus:
    """The replica's state, for troubleshooting. Answers of peers count from `since` on, in seconds of its clock."""
    return ConsensusStatus(
        address=replica.own_id,
        leads=replica.leads,
        leader=replica.leader_id or "",
        term=replica.term,
        commit_index=replica.commit_index,
        applied_index=int(replica.raftLastApplied),
        first_index=replica.journal[0][1],
        last_index=replica.last_entry[1],
        state_index=replica.state.index,
        state_digest=replica.state.digest,
        state_level=replica.state.level,
        state_damage=replica.corruption.damage,
        is_ready=bool(replica.isReady()),
        election_in=round(replica.election_deadline - replica.now, 3),
        peers=tuple(replica.peer_status(peer, since) for peer in replica.peer_ids),
    )
