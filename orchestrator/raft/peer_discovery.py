"""Tracks managers that peers have reported but this manager's log does not contain yet.

A manager that was offline while managers were replaced knows only the old ones. If a new one leads, this manager would
never get a log: it accepts none from an unknown manager, and the known ones do not lead. So managers that refuse it
their vote, because they have a leader, also send it the manager list. It then accepts a log from these, and the log
names them. Until then it neither counts them nor requests their votes.
"""

from collections.abc import Iterable

from orchestrator.raft.named_sync_obj import Message, NamedSyncObj
from orchestrator.raft.stable_node import StableNode

MEMBERS = "members"
"""The type of the message. Its `members` are "address:port" of all managers that the sender knows."""


class PeerDiscovery:
    def __init__(self, replica: NamedSyncObj) -> None:
        self._replica = replica
        self._discovered: dict[StableNode, None] = {}

    def admit(self, node: StableNode, message: Message) -> bool:
        """Whether to accept a message from this manager. Discovered peers are heard only if they lead."""
        if node not in self._replica.otherNodes:
            return node in self._discovered and message["type"] == "append_entries"
        if message["type"] == MEMBERS:
            self._discover(message["members"])
            return False
        return True

    def before_tick(self) -> None:
        """Forget the discovered peers once the log names the leader."""
        leader = self._replica.leader_node
        if self._discovered and leader is not None and leader in self._replica.otherNodes:
            strangers = [node for node in self._discovered if node not in self._replica.otherNodes]
            self._discovered.clear()
            for node in strangers:
                self._replica.transport.dropNode(node)

    def _discover(self, members: Iterable[str]) -> None:
        own = self._replica
        for node in map(StableNode, members):
            if node.id != own.own_id and node not in own.otherNodes and node not in self._discovered:
                self._discovered[node] = None
                own.transport.addNode(node)
