"""Adds and removes voters of the Raft group: one at a time, by the leader.

PySyncObj implements Raft's single-server change. A change takes effect as soon as it is appended, and is refused while
another one is not committed. The new manager counts toward the quorum immediately, so the second manager must itself
acknowledge that it was added. Therefore a joining manager first starts its store, which waits for the leader
(`StartMode.JOINING`), and is then added.
"""

import asyncio
from collections.abc import Callable, Collection
from typing import Any

from orchestrator.model.docker import LAST_MANAGER, LOSS_OF_QUORUM
from orchestrator.model.errors import FailedPrecondition, NoLeader, Unavailable
from orchestrator.raft.node import RaftStore
from orchestrator.raft.proposals import ChangeDenied
from orchestrator.raft.replica import Replica

CHANGE_TIMEOUT = 10.0
"""Seconds for a configuration change, including its commit."""
_CONNECT_TIMEOUT = 5.0
_RETRY_PERIOD = 0.05


class Voters:
    def __init__(self, store: RaftStore) -> None:
        self._store = store

    def voters(self) -> Collection[str]:
        """Addresses of the other managers."""
        return self._store.peers.keys()

    async def add_manager(self, address: str) -> None:
        """Make the node at `address`, whose store has started, a manager. Idempotent.

        Raises `Unavailable` when this manager does not lead, when the node cannot be reached (nothing is changed then:
        adding a dead manager could lose the quorum), or when the change is not committed in `CHANGE_TIMEOUT`.
        """
        if address == self._store.address or address in self._store.peers:
            return
        node_id = self._store.node_id(address)
        await self._check_reachable(address)
        await self._change(
            lambda replica, callback: replica.addNodeToCluster(node_id, callback),
            lambda: address in self._store.peers,
        )

    async def remove_manager(self, address: str) -> None:
        """Remove the manager at `address`, which may be dead. Idempotent.

        Raises `Unavailable` as `add_manager` does. A leader cannot remove itself: it transfers leadership and raises
        `Unavailable`, for the new leader to do it. `FailedPrecondition` when it is the only manager, or when the
        remaining active managers would not form a quorum.
        """
        if address == self._store.address:
            if not self._store.peers:
                raise FailedPrecondition(LAST_MANAGER)
            await self.transfer_leadership()
            raise Unavailable("this manager was the leader; the new leader can remove it")
        if address not in self._store.peers:
            return
        self._check_quorum(address)
        node_id = self._store.node_id(address)
        await self._change(
            lambda replica, callback: replica.removeNodeFromCluster(node_id, callback),
            lambda: address not in self._store.peers,
        )

    def _check_quorum(self, leaving: str) -> None:
        remaining = [peer for peer in self._store.peers if peer != leaving]
        active = set(self._store.active_peers) & set(remaining)
        if 2 * (1 + len(active)) <= 1 + len(remaining):
            raise FailedPrecondition(LOSS_OF_QUORUM)

    async def transfer_leadership(self, *, timeout: float = CHANGE_TIMEOUT) -> None:
        """Transfer leadership to the most up-to-date follower; returns once this manager is no longer the leader.

        Raises `Unavailable` when no follower took over within `CHANGE_TIMEOUT`. The follower needs the whole log, so
        writes delay this.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        while self._store.is_leader:
            if loop.time() >= deadline:
                raise Unavailable("no other manager took over the leadership")
            self._store.request_leadership_transfer()
            await asyncio.sleep(_RETRY_PERIOD)

    async def _change(
        self,
        submit: Callable[[Replica, Callable[[Any, int], None]], None],
        done: Callable[[], bool],
    ) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + CHANGE_TIMEOUT
        while True:
            try:
                await self._store.commit(submit, max(deadline - loop.time(), 0.0))
            except ChangeDenied as error:
                # Possible causes: another change is uncommitted, the leader's first entry is uncommitted, or the change
                # is already in effect.
                if done():
                    return
                if loop.time() >= deadline:
                    raise NoLeader from error
                await asyncio.sleep(_RETRY_PERIOD)
            else:
                return

    async def _check_reachable(self, address: str) -> None:
        host, _, port = self._store.node_id(address).rpartition(":")
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT):
                _, writer = await asyncio.open_connection(host, int(port))
        except (OSError, TimeoutError) as error:
            raise Unavailable(f"could not connect to the prospective manager at {host}:{port}") from error
        writer.close()
