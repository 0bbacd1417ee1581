"""What to do with a tracked connection to a withdrawn endpoint: count it as open, delete its entry, or ignore it.

`DataPlane.flows` promises this: once it is zero for a withdrawn endpoint, this node sends no new connection there, and
no response that passes through this node is cut off. The reasons:

1. *No new entry.* `apply` commits rules without the endpoint, and then waits until every packet that may have seen the
   old rules has left the network stack (`ingress.wait_for_packets_under_way`). After that, every connection that can
   still reach the endpoint is in the tracking table. So a later dump lists all of them.
2. *The set of entries only shrinks.* One dump at the withdrawal finds all of them, and after that each is looked up by
   itself, until the task has ended. A look-up takes 20 us. A dump reads the table of the whole machine, and keeps its
   CPU from processing packets for some 10 ms, which shows in the latency of requests. An entry counts until its last
   byte is acknowledged or it is reset. A SYN repeated for a connection in SYN_SENT or a later state belongs to that
   connection, so it is counted. But an entry in SYN_SENT is deleted if the task does not respond, as when its listen
   backlog is full. A client that gives up sends nothing, so its entry would stay for two minutes. One that is still
   connecting is balanced to another task with its next SYN.
3. *A reused source port.* Linux itself balances a SYN afresh that meets an entry in TIME_WAIT, or one that the client
   reset: it deletes the entry and looks again (nf_conntrack_proto_tcp.c, "Attempt to reopen a closed/aborted
   connection"). It does not after a server reset: there the SYN would follow the old entry to the old endpoint. Such
   entries, in state CLOSE, are deleted before zero is reported.
4. *No mistaken deletion.* A client may use its port again, so that its next connection, to another endpoint, replaces
   the entry. The kernel's id does not always tell the two apart: it comes from the client's side of the connection and
   from the entry's place in memory, which the next one may get (nf_conntrack_core.c, `nf_ct_get_id`). So entries are
   looked up and deleted by the reply tuple, which names the endpoint.

TIME_WAIT is left alone for a second: the state means that an acknowledgement was seen after both FINs, not that it was
the last one. A segment lost between here and the client is sent again through that entry. Later, the task's own node
deletes the entry, and for that the task still runs. Otherwise the node's engine would do so when the container ends,
entry by entry. The engine finds them by the client's side, and that may by then be a new connection from the same port,
to another task: a busy client uses its ports again after some 3,000 connections. Its response would be lost. On other
nodes no engine does that. There the entries stay, as deleting thousands would only delay a withdrawal, or the clients
that are still connecting to a node that has fallen silent.

If the server closed first and its FIN was acknowledged (CLOSE_WAIT, begun by the responding side), the client has its
response, and a pooling client may keep its half open for long. So this does not count as open. Whether the last bytes
arrived shows best in the task's own sockets (`connections_rules`).

Idle keep-alive connections do not delay a stop. The task's own node knows from the sockets which of them have an
in-flight request (`connections_rules`), and reports these. The others only see whether packets pass. So they count what
passed packets a moment ago, which the task's node may not have seen when it last checked.

When a task has ended, all its entries are deleted (`FlowTable.follow`). Otherwise a connection that was cut off would
stay for half a minute in LAST_ACK, waiting for an acknowledgement that never comes. A client that uses the same address
and port in that time would be sent to the dead task. Without the entry, the client's next packet on the old connection
gets a reset (`ingress_rules`).

UDP connections have no end. The entry of a flow with a reply is deleted immediately, so that the next datagram goes to
a live endpoint. One without a reply counts as open for a few seconds.

Pure.
"""

from collections.abc import Collection, Sequence
from enum import Enum, IntEnum, auto

from msgspec import Struct

PROTOCOL_TCP = 6

SILENCE_S = 2
"""From then on, only the task's own node counts an established connection, and an ended one is forgotten. The
kernel rounds: it says two seconds after one."""
LIFE_WITH_UNACKNOWLEDGED_S = 300
"""The kernel shortens an entry's life to this while one side has not acknowledged data."""

SYN_ANSWER_WAIT_S = 0.5
"""How long after the withdrawal a SYN may wait for its response. Clients retransmit it after a second."""
UDP_ANSWER_WAIT_S = 5.0
"""How long after the withdrawal a datagram may wait for its answer."""


class TcpState(IntEnum):
    """Connection tracking's TCP states (include/uapi/linux/netfilter/nf_conntrack_tcp.h)."""

    NONE = 0
    SYN_SENT = 1
    SYN_RECV = 2
    ESTABLISHED = 3
    FIN_WAIT = 4
    """One of the sides has sent its FIN."""
    CLOSE_WAIT = 5
    """The FIN was acknowledged. A client that has closed its half and waits for the answer stays in this state."""
    LAST_ACK = 6
    """Both have sent their FIN."""
    TIME_WAIT = 7
    CLOSE = 8
    """Reset."""
    SYN_SENT2 = 9


class Fate(Enum):
    """What to do with a flow to an endpoint that gets no new connections."""

    OPEN = auto()
    """It keeps its task running."""
    WATCH = auto()
    """It does not keep its task running now, but may do so later."""
    LEAVE = auto()
    """It will not matter any more, and the kernel removes it in time."""
    FORGET = auto()
    """Delete it, or it would lead new packets to the old endpoint."""
    UNANSWERED = auto()
    """Delete it, too, unless the answer arrives in a moment: deleting it then would cut the client off."""


class Flow(Struct, frozen=True):
    """The relevant part of one entry of the tracking table."""

    protocol: int
    """IP protocol number."""
    endpoint: str
    """The address that it was balanced to."""
    state: int
    """A `TcpState` for TCP; meaningless for others."""
    is_answered: bool
    """Whether a packet came back."""
    server_closed_first: bool
    reply_tuple: bytes
    """The netlink attribute that identifies the entry: the addresses and ports of the answers."""
    identity: int
    """The kernel's id of the entry. A later entry with the same tuple mostly has another one."""
    silent_for: int = 0
    """Seconds since the latest packet, if it is established or in TIME_WAIT; 0 = unknown."""


def silence(state: int, expires_in: int, longest_life: int) -> int:
    """`Flow.silent_for` of a flow in that state whose entry expires in so many seconds."""
    if state == TcpState.ESTABLISHED and expires_in <= LIFE_WITH_UNACKNOWLEDGED_S:
        return 0
    return max(longest_life - expires_in, 0)


def fate_of_withdrawn(flow: Flow, withdrawn_for: float) -> Fate:
    """The fate of a flow whose endpoint was withdrawn that many seconds ago but still runs."""
    if flow.protocol != PROTOCOL_TCP:
        return Fate.OPEN if not flow.is_answered and withdrawn_for < UDP_ANSWER_WAIT_S else Fate.FORGET
    if flow.state == TcpState.CLOSE:
        return Fate.FORGET
    if flow.state == TcpState.SYN_SENT and withdrawn_for >= SYN_ANSWER_WAIT_S:
        return Fate.FORGET
    if flow.state == TcpState.TIME_WAIT:
        return Fate.LEAVE
    if flow.state == TcpState.CLOSE_WAIT and flow.server_closed_first:
        return Fate.WATCH
    if flow.state == TcpState.ESTABLISHED and flow.silent_for >= SILENCE_S:
        return Fate.WATCH
    return Fate.OPEN


def fate_of_lingering(flow: Flow) -> Fate:
    """The fate of a flow whose endpoint has been told to stop, or whose node is silent.

    The next SYN of a client that is still connecting is balanced again. Established connections stay: a stopping server
    may be finishing its answers.
    """
    if flow.protocol != PROTOCOL_TCP or flow.state == TcpState.CLOSE:
        return Fate.FORGET
    return Fate.UNANSWERED if flow.state == TcpState.SYN_SENT else Fate.LEAVE


def fate_of_found(flow: Flow, current: Collection[str], here: Collection[str]) -> Fate:
    """The fate of a flow that was found when endpoints were withdrawn. To watch it means to look at it again.

    Of a busy task, nearly all have long ended. To look at each of them again would take longer than all the rest.
    `current`: the addresses that belong to a service; `here`: those of this node's own leaving tasks.
    """
    if flow.endpoint not in current:
        return Fate.FORGET
    if flow.state == TcpState.TIME_WAIT and flow.silent_for >= SILENCE_S:
        return Fate.FORGET if flow.endpoint in here else Fate.LEAVE
    return Fate.WATCH


def covering_mark(marks: Sequence[int]) -> tuple[int, int]:
    """A (mark, mask) that selects all of these connection marks, and as few others as possible.

    `marks` is not empty.
    """
    mask = 0xFFFFFFFF
    for mark in marks:
        mask &= ~(mark ^ marks[0])
    return marks[0] & mask, mask
