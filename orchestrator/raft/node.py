"""The `Store` of a manager: reads and proposes through a `Replica` that `driver.py` runs.

This module makes no orchestration decisions.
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
from orchestrator.raft.options import BATCH_SIZE_MAX, RaftTiming, ReplicaOptions, StartMode
from orchestrator.raft.proposals import Proposals, Reads, validate_and_encode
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
"""swarmkit's error message."""

NO_SPACE = "raft: no space left on device: the managers cannot store more changes"

_DEPOSED_PROPOSAL_TIMEOUT_S = 2.0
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
        """`address` is the IPv4 address to listen on, which also identifies this manager. `tls` authenticates managers.

        `log_key`, in hex, encrypts the log. Without it the log is plaintext.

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
            start_mode=StartMode.JOINING if first_peers else StartMode.SINGLE,
            transport=partial(ManagerTransport, timing=self._timing, tls=tls, has_address=self._has_address),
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
        self._leader_term: int | None = None
        self._has_caught_up = False
        self._last_observed: object = None
        self.failure: BaseException | None = None
        """The error that stopped the store, if any."""

    # Reading -----------------------------------------------------------------------------------------------

    @property
    def state(self) -> ClusterState:
        """This manager's state. Read it again after every `await`: installing a snapshot replaces the object."""
        return self._last_state if self._replica is None else self._replica.state

    @property
    def is_leader(self) -> bool:
        """Whether this manager is the leader and has applied all entries of earlier terms."""
        return self._has_caught_up

    @property
    def has_recent_quorum(self) -> bool:
        return self.is_leader and self._replica is not None and self._replica.has_recent_quorum

    @property
    def leader_address(self) -> str | None:
        """The leader's IPv4 address; None if it is unknown, or if this manager is the leader but has not caught up."""
        replica = self._replica
        if replica is None or replica.leader_id is None or (replica.is_leader and not self.is_leader):
            return None
        return replica.leader_id.rpartition(":")[0]

    @property
    def term(self) -> int:
        return 0 if self._replica is None else self._replica.term

    @property
    def leader_term(self) -> int | None:
        return self._leader_term if self._has_caught_up else None

    def now(self) -> float:
        return self._clock.now()

    @property
    def is_ready(self) -> bool:
        """Whether this manager has caught up with a leader since it started."""
        return self._replica is not None and bool(self._replica.isReady())

    @property
    def corruption_reason(self) -> str:
        """Why this manager's copy of the state cannot be used, in one line; empty if it is intact."""
        return "" if self._replica is None else self._replica.corruption.corruption_reason

    @property
    def has_foreign_log(self) -> bool:
        """Whether this manager's files belong to another swarm, so that no snapshot from a leader can repair them."""
        replica = self._replica
        return (
            replica is not None and replica.corruption.has_key_mismatch and replica.leader_id in (None, replica.own_id)
        )

    @property
    def peers(self) -> Mapping[str, bool]:
        """The other managers' addresses, and whether each is connected."""
        replica = self._replica
        if replica is None:
            return {}
        return {peer.rpartition(":")[0]: replica.is_connected(peer) for peer in replica.peer_ids}

    @property
    def active_peers(self) -> tuple[str, ...]:
        """On the leader: the addresses of the peers that responded recently enough to count toward its quorum."""
        replica = self._replica
        if replica is None:
            return ()
        since = replica.now - self._timing.check_quorum_timeout
        return tuple(peer.rpartition(":")[0] for peer in replica.peer_ids if replica.has_responded(peer, since))

    @property
    def status(self) -> ConsensusStatus | None:
        """The Raft status, for troubleshooting; None before `start` and after `close`."""
        replica = self._replica
        return None if replica is None else status_of(replica, replica.now - self._timing.check_quorum_timeout)

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        token = object()
        self._subscribers[token] = callback

        def unsubscribe() -> None:
            self._subscribers.pop(token, None)

        return unsubscribe

    # Writing -----------------------------------------------------------------------------------------------

    async def propose(
        self, actions: Sequence[Action], *, at: float | None = None, timeout: float = PROPOSE_TIMEOUT
    ) -> None:
        """After `Unavailable` the batch may still take effect. `timeout` is in seconds."""
        batch = Batch(self.now() if at is None else at, tuple(actions))
        encoded = self._cipher.seal(validate_and_encode(batch, self.state) if self.is_leader else encode_batch(batch))
        if len(encoded) > BATCH_SIZE_MAX:
            raise InvalidArgument(TOO_LARGE)
        replica = self._replica
        if replica is not None and self._leader_term is not None and not replica.disk_space.can_store(len(encoded)):
            replica.disk_space.transfer_leadership_if_full(len(encoded))
            self._driver.request_tick()  # the tick checks for freed space
            raise Unavailable(NO_SPACE)
        await self.commit(lambda replica, callback: replica.apply_batch(encoded, callback=callback), timeout)

    async def read_barrier(self) -> None:
        if self._replica is None:
            raise NoLeader
        if self.corruption_reason:
            raise Unavailable(self.corruption_reason)
        await self._reads.read(self._replica)

    async def commit(self, submit: Callable[[Replica, Callable[[Any, int], None]], None], timeout: float) -> None:
        """Submit a log entry on the leader, and wait until it is applied. Internal to this package.

        Raises `Unavailable`, `ChangeDenied` when PySyncObj rejected a configuration change, or the `ClusterError` that
        applying the entry returned.
        """
        replica = self._replica
        if replica is None or self._leader_term is None:
            raise NoLeader if self.leader_address is None else LostLeadership

        def submit_and_tick(callback: Callable[[Any, int], None]) -> None:
            submit(replica, callback)
            self._driver.request_tick()

        await self._proposals.commit(submit_and_tick, timeout)

    # Lifecycle ---------------------------------------------------------------------------------------------

    def node_id(self, address: str) -> str:
        """The Raft id of the manager at `address`: "address:port"."""
        return f"{address}:{self._port}"

    def request_leadership_transfer(self) -> None:
        """Make an up-to-date follower start an election now. Used by `voters.py`."""
        if self._replica is not None:
            self._replica.transferLeadership()

    def start(self) -> None:
        """Listen and start the replica. Call this once, on the event loop.

        Raises `CorruptData` when the files of an earlier run are corrupt, and `OSError` when the address is not
        available or the directory not writable.
        """
        self._driver.start()

    async def close(self) -> None:
        """Stop the replica. Pending proposals raise `Unavailable`. Idempotent."""
        replica = self._replica
        if replica is None:
            return
        self._last_state = replica.state
        self._set_leader_term(None)
        self._proposals.fail(LostLeadership())
        replica.reads.fail_all()
        self._notify()
        await self._driver.close()

    @property
    def _replica(self) -> Replica | None:
        return self._driver.replica

    def _has_address(self, node_id: str, address: str, is_request_source: bool) -> bool:
        return self.state.may_use_address(node_id, address, is_request_source=is_request_source)

    # Driver callbacks --------------------------------------------------------------------------------------

    def _fail(self, error: Exception) -> None:
        self.failure = error
        self._closing = asyncio.get_running_loop().create_task(self.close())

    def _observe(self, replica: Replica) -> None:
        leader_term = replica.term if replica.is_leader else None
        if leader_term != self._leader_term:
            self._set_leader_term(leader_term)
            if leader_term is not None:
                replica.apply_batch(BARRIER, callback=partial(self._on_caught_up, leader_term))
                self._driver.request_tick()
        self._reads.observe(replica)
        if self._proposals and not replica.disk_space.can_store(0):
            self._proposals.fail(Unavailable(NO_SPACE))
        leadership = (self._leader_term, self._has_caught_up, replica.leader_id)
        observed = (replica.state.index, self.corruption_reason, *leadership, self._files.members)
        if observed != self._last_observed:
            self._last_observed = observed
            self._notify()

    def _set_leader_term(self, term: int | None) -> None:
        """Record that this manager is the leader in `term`, or no longer the leader if `term` is None.

        In-flight proposals of an earlier term wait briefly for their result: the next leader may commit them.
        """
        if self._leader_term is not None or term is not None:
            logger.info("raft leadership", extra={"address": self.address, "leading_term": term})
        self._leader_term = term
        self._has_caught_up = False
        if in_flight := self._proposals.in_flight:
            loop = asyncio.get_running_loop()
            loop.call_later(_DEPOSED_PROPOSAL_TIMEOUT_S, self._proposals.fail, LostLeadership(), in_flight)

    def _on_caught_up(self, term: int, _result: None, reason: int) -> None:
        if reason == FAIL_REASON.SUCCESS and term == self._leader_term:
            self._has_caught_up = True

    def _notify(self) -> None:
        if self._notification is None and self._subscribers:
            self._notification = asyncio.get_running_loop().call_soon(self._call_subscribers)

    def _call_subscribers(self) -> None:
        self._notification = None
        for callback in list(self._subscribers.values()):
            callback()


def status_of(replica: Replica, since: float) -> ConsensusStatus:
    """The replica's status, for troubleshooting. Only responses after `since`, on the replica's clock, count."""
    return ConsensusStatus(
        address=replica.own_id,
        is_leader=replica.is_leader,
        leader=replica.leader_id or "",
        term=replica.term,
        commit_index=replica.commit_index,
        applied_index=int(replica.raftLastApplied),
        first_index=replica.journal[0][1],
        last_index=replica.last_entry[1],
        state_index=replica.state.index,
        state_digest=replica.state.digest,
        state_level=replica.state.level,
        state_corruption=replica.corruption.corruption_reason,
        is_ready=bool(replica.isReady()),
        election_timeout_remaining=round(replica.election_deadline - replica.now, 3),
        peers=tuple(replica.peer_status(peer, since) for peer in replica.peer_ids),
    )
