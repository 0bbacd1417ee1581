"""Tracks managers that peers have reported but this manager's log does not contain yet.

A manager that was offline during membership changes knows only the old members. If a new member is the leader, this
manager would never catch up: it accepts no entries from an unknown manager, and no known one is the leader. So managers
that reject its pre-vote because they have a leader also send it the member list. It then accepts entries from those
members, and the log eventually adds them. Until then it neither counts them toward the quorum nor requests their votes.
"""

from collections.abc import Iterable

from orchestrator.raft.replica_base import Message, ReplicaBase
from orchestrator.raft.stable_node import StableNode

MEMBERS = "members"
"""Message type: `members` has the "address:port" of all managers that the sender knows."""


class PeerDiscovery:
    def __init__(self, replica: ReplicaBase) -> None:
        self._replica = replica
        self._discovered: dict[StableNode, None] = {}

    def intercept(self, node: StableNode, message: Message) -> bool:
        """Whether to accept a message from this manager. Discovered peers may send only AppendEntries."""
        if node not in self._replica.otherNodes:
            return node in self._discovered and message["type"] == "append_entries"
        if message["type"] == MEMBERS:
            self._discover(message["members"])
            return False
        return True

    def before_tick(self) -> None:
        """Forget the discovered peers once the leader is in this manager's configuration."""
        leader = self._replica.leader_node
        if self._discovered and leader is not None and leader in self._replica.otherNodes:
            non_members = [node for node in self._discovered if node not in self._replica.otherNodes]
            self._discovered.clear()
            for node in non_members:
                self._replica.transport.dropNode(node)

    def _discover(self, members: Iterable[str]) -> None:
        replica = self._replica
        for node in map(StableNode, members):
            if node.id != replica.own_id and node not in replica.otherNodes and node not in self._discovered:
                self._discovered[node] = None
                replica.transport.addNode(node)
