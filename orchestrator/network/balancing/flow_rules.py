"""What to do with a tracked connection to a withdrawn endpoint: count it as open, delete its entry, or ignore it.

`DataPlane.flows` promises this: once it is zero for a withdrawn endpoint, this node sends no new connection there, and
the task's own node counts every response that still passes through this node. The reasons:

1. *No new entry.* `apply` commits rules without the endpoint, and then waits until every packet that may have seen the
   old rules has left the network stack (`ingress.wait_for_in_flight_packets`). After that, every connection that can
   still reach the endpoint is in the conntrack table. So a later dump lists all of them.
2. *The set of entries only shrinks.* One dump at the withdrawal finds all of them, and after that each is looked up by
   itself, until the task exits. A lookup takes 20 us. A dump reads the table of the whole machine, and keeps its
   CPU from processing packets for some 10 ms, which shows in the latency of requests. An entry is watched until its
   last byte is acknowledged or it is reset. A SYN repeated for a connection in SYN_SENT or a later state belongs to
   that connection, so it is counted. But an entry in SYN_SENT is deleted if the task does not respond, as when its
   listen backlog is full. A client that gives up sends nothing, so its entry would stay for two minutes. One that is
   still connecting is balanced to another task with its next SYN.
3. *A reused source port.* Linux itself rebalances a SYN that meets an entry in TIME_WAIT, or one that the client
   reset: it deletes the entry and looks again (nf_conntrack_proto_tcp.c, "Attempt to reopen a closed/aborted
   connection"). It does not after a server reset: there the SYN would follow the old entry to the old endpoint. Such
   entries, in state CLOSE, are deleted before zero is reported.
4. *No mistaken deletion.* A client may use its port again, so that its next connection, to another endpoint, replaces
   the entry. The kernel's id does not always distinguish them: it is derived from the connection's original tuple and
   from the entry's memory address, which the next may reuse (nf_conntrack_core.c, `nf_ct_get_id`). So entries are
   looked up and deleted by the reply tuple, which names the endpoint.

TIME_WAIT is left alone for a second: the state means that an acknowledgement was seen after both FINs, not that it was
the last one. A segment lost between here and the client is sent again through that entry. Later, the task's own node
deletes the entry, while the task is still running. Otherwise the node's engine would do so when the container exits,
entry by entry. The engine matches them by original tuple, and that may by then be a new connection from the same port,
to another task: a busy client uses its ports again after some 3,000 connections. Its response would be lost. On other
nodes no engine does that. There the entries stay, as deleting thousands would only delay a withdrawal, or the clients
that are still connecting to an unreachable node.

If the server closed first and its FIN was acknowledged (CLOSE_WAIT, initiated by the server), the client has its
response, and a pooling client may keep its half open for long. So this does not count as open. Whether the last bytes
arrived shows best in the task's own sockets (`connections_rules`).

Idle keep-alive connections do not delay a stop. The task's own node knows from the sockets which of them have an
in-flight request (`connections_rules`), and reports these. Other nodes only see whether packets pass. So they count
flows with recent packets, which the task's node may not have seen when it last checked.

A connection that its client has closed (CLOSE_WAIT, LAST_ACK) carries no further request. Only the task's sockets show
whether that client still receives its response, or is gone: each retransmission renews the entry. So the entry counts
only until the task's node has had time to see the connection.

When a task has exited, all its entries are deleted (`FlowTable.sync`). Otherwise a connection that was aborted would
stay for half a minute in LAST_ACK, waiting for an acknowledgement that never comes. A client that uses the same address
and port in that time would be sent to the dead task. Without the entry, the client's next packet on the old connection
gets a reset (`ingress_rules`).

UDP connections have no end. The entry of a flow with a reply is deleted immediately, so that the next datagram goes to
a live endpoint. One without a reply counts as open for a few seconds.

Pure.
"""

from collections.abc import Iterable, Sequence
from enum import Enum, IntEnum, auto

from msgspec import Struct

PROTOCOL_TCP = 6

IDLE_TIMEOUT_S = 2
"""After this many seconds without packets, only the task's own node counts an established connection, and a closed one
is deleted. The kernel rounds, so it reports two seconds after one."""
UNACKNOWLEDGED_TIMEOUT_S = 300
"""The kernel lowers an entry's timeout to this value while either side has unacknowledged data."""

SYN_REPLY_TIMEOUT_S = 0.5
"""How long after the withdrawal a SYN may wait for its response. Clients retransmit it after a second."""
UDP_REPLY_TIMEOUT_S = 5.0
"""How long after the withdrawal a datagram may wait for its reply."""


class TcpState(IntEnum):
    """Connection tracking's TCP states (include/uapi/linux/netfilter/nf_conntrack_tcp.h)."""

    NONE = 0
    SYN_SENT = 1
    SYN_RECV = 2
    ESTABLISHED = 3
    FIN_WAIT = 4
    """One side has sent its FIN."""
    CLOSE_WAIT = 5
    """The FIN was acknowledged. A client that has half-closed and waits for the response stays in this state."""
    LAST_ACK = 6
    """Both sides have sent their FIN."""
    TIME_WAIT = 7
    CLOSE = 8
    """The connection was reset."""
    SYN_SENT2 = 9


class Phase(Enum):
    """The stage of an endpoint's life cycle, as the lists of a `LoadBalancedService` define it."""

    SERVING = auto()
    DRAINING = auto()
    TERMINATING = auto()
    TERMINATED = auto()


class FlowAction(Enum):
    """What to do with a flow to an endpoint that gets no new connections."""

    OPEN = auto()
    """The flow delays its task's stop."""
    WATCH = auto()
    """The flow does not delay its task's stop now, but may later."""
    IGNORE = auto()
    """The flow no longer matters, and its entry will expire."""
    DELETE = auto()
    """Delete the entry, or it would route new packets to the old endpoint."""
    UNREPLIED = auto()
    """Delete the entry unless the SYN-ACK arrives shortly: after that, deleting it would break the connection."""


class Flow(Struct, frozen=True):
    """The relevant fields of one conntrack entry."""

    protocol: int
    """IP protocol number."""
    endpoint: str
    """The address that the flow was balanced to."""
    state: int
    """A `TcpState` for TCP; meaningless for others."""
    seen_reply: bool
    """Whether conntrack has seen a reply (IPS_SEEN_REPLY)."""
    server_closed_first: bool
    reply_tuple: bytes
    """The netlink attribute that identifies the entry: the addresses and ports of the reply direction."""
    conntrack_id: int
    """The kernel's id of the entry. A later entry with the same tuple usually has a different id."""
    idle_s: int = 0
    """Seconds since the latest packet, for flows in ESTABLISHED or TIME_WAIT; 0 = unknown."""

    @property
    def is_long_closed(self) -> bool:
        """Whether the entry can only expire. Nearly all of a busy task's are such, so they are not looked up again."""
        return self.state == TcpState.TIME_WAIT and self.idle_s >= IDLE_TIMEOUT_S


def idle_time(state: int, expires_in: int, full_timeout: int) -> int:
    """Compute `Flow.idle_s` from an entry's state, its remaining time and the state's full timeout."""
    if state == TcpState.ESTABLISHED and expires_in <= UNACKNOWLEDGED_TIMEOUT_S:
        return 0
    return max(full_timeout - expires_in, 0)


def action_for_withdrawn(flow: Flow, withdrawn_for: float) -> FlowAction:
    """The action for a flow whose endpoint was withdrawn `withdrawn_for` seconds ago but still runs."""
    if flow.protocol != PROTOCOL_TCP:
        return FlowAction.OPEN if not flow.seen_reply and withdrawn_for < UDP_REPLY_TIMEOUT_S else FlowAction.DELETE
    if flow.state == TcpState.CLOSE:
        return FlowAction.DELETE
    if flow.state == TcpState.SYN_SENT and withdrawn_for >= SYN_REPLY_TIMEOUT_S:
        return FlowAction.DELETE
    if flow.state == TcpState.TIME_WAIT:
        return FlowAction.IGNORE
    if flow.state == TcpState.CLOSE_WAIT and flow.server_closed_first:
        return FlowAction.WATCH
    if flow.state in (TcpState.CLOSE_WAIT, TcpState.LAST_ACK) and withdrawn_for >= IDLE_TIMEOUT_S:
        return FlowAction.WATCH
    if flow.state == TcpState.ESTABLISHED and flow.idle_s >= IDLE_TIMEOUT_S:
        return FlowAction.WATCH
    return FlowAction.OPEN


def action_for_terminating(flow: Flow) -> FlowAction:
    """The action for a flow whose endpoint is stopping, or whose node is unreachable.

    The next SYN of a client that is still connecting is balanced again. Established connections stay: a stopping server
    may be finishing its responses.
    """
    if flow.protocol != PROTOCOL_TCP or flow.state == TcpState.CLOSE:
        return FlowAction.DELETE
    return FlowAction.UNREPLIED if flow.state == TcpState.SYN_SENT else FlowAction.IGNORE


def classify(
    flows: Iterable[Flow], phase: Phase, withdrawn_for: float = 0.0, *, is_local: bool = False
) -> dict[FlowAction, list[Flow]]:
    """Group the flows to one endpoint by their actions. `is_local` is whether its task runs on this node."""
    groups: dict[FlowAction, list[Flow]] = {action: [] for action in FlowAction}
    for flow in flows:
        if phase is Phase.TERMINATED or (is_local and flow.is_long_closed):
            action = FlowAction.DELETE
        elif phase is Phase.TERMINATING:
            action = action_for_terminating(flow)
        else:
            action = action_for_withdrawn(flow, withdrawn_for)
        groups[action].append(flow)
    return groups


def covering_mark(marks: Sequence[int]) -> tuple[int, int]:
    """A (mark, mask) that selects all of these connection marks, and as few others as possible.

    `marks` is not empty.
    """
    mask = 0xFFFFFFFF
    for mark in marks:
        mask &= ~(mark ^ marks[0])
    return marks[0] & mask, mask
