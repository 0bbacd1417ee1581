"""A Raft group of real stores in one event loop. All traffic stays on 127.0.0.x."""

import asyncio
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path

from orchestrator import clock
from orchestrator.model.cluster import Cluster, ClusterSpec
from orchestrator.model.node import NodeRole
from orchestrator.pki import authority
from orchestrator.raft.node import RaftStore
from orchestrator.raft.options import RaftTiming
from orchestrator.raft.tls_socket import PeerTls
from orchestrator.raft.voters import Voters
from orchestrator.state.actions import CreateCluster
from tests.support.reserved_port import reserved_port

DEFAULT_TIMING = RaftTiming()
"""The production timeouts."""
TIMING = RaftTiming(
    tick_period=0.01,
    heartbeat_period=0.04,
    election_timeout_min=0.2,
    election_timeout_max=0.4,
    check_quorum_timeout=0.5,
    connection_timeout=0.6,
    connection_retry=0.1,
    keepalive_period=0.15,
)
CREATE_CLUSTER = CreateCluster(Cluster(id="c"))


@cache
def _authority() -> Cluster:
    return authority.bootstrap_cluster("c", ClusterSpec(), clock.now())


@cache
def peer_tls(number: int, role: NodeRole = NodeRole.MANAGER) -> PeerTls:
    """The TLS settings of a node with a certificate from the group's root CA."""
    own = authority.issue(_authority(), f"node-{number}", role, clock.now())
    accepting, connecting = authority.raft_server_context(own), authority.client_context(own)
    return PeerTls(lambda: accepting, lambda: connecting, authority.peer_manager_id)


def force_snapshot(store: RaftStore) -> None:
    """Make the store take a snapshot in the next tick, regardless of the log's length."""
    assert store._replica is not None
    store._replica.forceLogCompaction()


class Group:
    """Stores in one loop, closed at the end.

    They share the loop's thread, so a machine stall keeps every follower from responding. That causes no election,
    because their clocks skip stalls: see `tests/support/steady_time.py`.
    """

    def __init__(self, directory: Path, timing: RaftTiming = TIMING) -> None:
        self.directory = directory
        self.timing = timing
        self.stores: list[RaftStore] = []
        self._held_port = reserved_port()

    async def __aenter__(self) -> "Group":
        self.port = self._held_port.__enter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        for store in self.stores:
            await store.close()
        self._held_port.__exit__(None, None, None)

    def start(self, number: int, peers: Sequence[int] = ()) -> RaftStore:
        store = RaftStore(
            f"127.0.0.{number}",
            self.directory / str(number),
            peer_tls(number),
            peers=[f"127.0.0.{peer}" for peer in peers],
            port=self.port,
            timing=self.timing,
        )
        store.start()
        self.stores.append(store)
        return store

    async def bootstrap(self) -> RaftStore:
        store = self.start(1)
        await until(store, lambda: store.is_leader)
        await store.propose([CREATE_CLUSTER])
        return store

    async def start_three(self) -> tuple[RaftStore, RaftStore, RaftStore]:
        first = await self.bootstrap()
        second, third = self.start(2, [1]), self.start(3, [1, 2])
        await Voters(first).add_manager(second.address)
        await Voters(first).add_manager(third.address)
        for store in (second, third):
            await wait_caught_up(store)
        return first, second, third


async def until(store: RaftStore, condition: Callable[[], bool], timeout: float = 5.0) -> None:
    """Wait until the condition holds; it is checked after each change of the store."""
    changed = asyncio.Event()
    unsubscribe = store.subscribe(changed.set)
    try:
        async with asyncio.timeout(timeout):
            while not condition():
                changed.clear()
                await changed.wait()
    finally:
        unsubscribe()


def token(store: RaftStore) -> str:
    assert store.state.cluster is not None
    return store.state.cluster.worker_token


async def wait_caught_up(store: RaftStore) -> None:
    """Wait until the store has what the leader had when it joined."""
    await until(store, lambda: store.is_ready and store.state.cluster is not None)


async def wait_for_token(store: RaftStore, worker_token: str) -> None:
    """Wait until the store's replica has this token."""
    await until(store, lambda: store.state.cluster is not None and token(store) == worker_token)


async def wait_for_leader(*stores: RaftStore) -> RaftStore:
    """Wait until one of the stores leads."""

    def leading(store: RaftStore) -> Callable[[], bool]:
        return lambda: store.is_leader

    waits = [asyncio.create_task(until(store, leading(store))) for store in stores]
    _, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for wait in pending:
        wait.cancel()
    return next(store for store in stores if store.is_leader)
