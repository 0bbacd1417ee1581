"""Dumps, looks up and deletes entries of the kernel's conntrack table, over netlink."""

import struct
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from pathlib import Path

from orchestrator.network import netlink
from orchestrator.network.balancing import flow_rules
from orchestrator.network.balancing.flow_rules import Flow, TcpState
from orchestrator.network.netlink import attribute, attributes, dump_request, message, open_socket, transact

# The required subset of ctnetlink messages (include/uapi/linux/netfilter/nfnetlink_conntrack.h). No I/O.

_SUBSYSTEM = 1 << 8
_GET = _SUBSYSTEM | 1
_DELETE = _SUBSYSTEM | 2
_FAMILY_IPV4 = 2

_TUPLE_ORIGINAL = 1
_TUPLE_REPLY = 2
_STATUS = 3
_PROTOCOL_INFO = 4
_EXPIRES = 7
_MARK = 8
_ID = 12
_MARK_MASK = 21
_TUPLE_IP = 1
_TUPLE_PROTOCOL = 2
_IP_SOURCE = 1
_PROTOCOL_NUMBER = 1
_INFO_TCP = 1
_TCP_STATE = 1
_TCP_FLAGS_REPLY = 5

_STATUS_SEEN_REPLY = 1 << 1
_TCP_FLAG_CLOSE_INIT = 0x04

_TIMEOUT_SYSCTLS = {
    TcpState.ESTABLISHED: Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established"),
    TcpState.TIME_WAIT: Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait"),
}
"""The sysctls with the conntrack timeout of each state. Every packet resets an entry's timeout to that value."""

_U32 = struct.Struct(">I")
_NETFILTER_HEADER = struct.pack(">BBH", _FAMILY_IPV4, 0, 0)


def flow_dump_request(mark: int, mask: int) -> bytes:
    """Encode a dump request for all IPv4 entries whose masked connection mark equals `mark`."""
    body = attribute(_MARK, _U32.pack(mark)) + attribute(_MARK_MASK, _U32.pack(mask))
    return dump_request(_GET, _NETFILTER_HEADER + body)


def get_request(flow: Flow) -> bytes:
    """Encode a request for the entry with the flow's tuple. It may be a newer entry, but has the same endpoint."""
    return message(_GET, netlink.REQUEST, _NETFILTER_HEADER + attribute(_TUPLE_REPLY, flow.reply_tuple))


def delete_request(flow: Flow) -> bytes:
    """Encode a request to delete exactly this entry. The kernel returns ENOENT if another entry has the tuple."""
    body = attribute(_TUPLE_REPLY, flow.reply_tuple) + attribute(_ID, _U32.pack(flow.conntrack_id))
    return message(_DELETE, netlink.REQUEST | netlink.ACK, _NETFILTER_HEADER + body)


def parse_flow(body: bytes, timeouts: Mapping[int, int] | None = None) -> Flow:
    """Parse one message of a dump. `timeouts` has the conntrack timeout by TCP state, where known."""
    entry = attributes(body[len(_NETFILTER_HEADER) :])
    original = attributes(entry[_TUPLE_ORIGINAL])
    reply = attributes(entry[_TUPLE_REPLY])
    tcp = attributes(attributes(entry.get(_PROTOCOL_INFO, b"")).get(_INFO_TCP, b""))
    state = tcp.get(_TCP_STATE, b"\0")[0]
    full_timeout = (timeouts or {}).get(state, 0)
    expires_in = _U32.unpack(entry[_EXPIRES])[0] if _EXPIRES in entry else full_timeout
    return Flow(
        protocol=attributes(original[_TUPLE_PROTOCOL])[_PROTOCOL_NUMBER][0],
        endpoint=str(IPv4Address(attributes(reply[_TUPLE_IP])[_IP_SOURCE])),
        state=state,
        seen_reply=bool(_U32.unpack(entry[_STATUS])[0] & _STATUS_SEEN_REPLY),
        server_closed_first=bool(tcp.get(_TCP_FLAGS_REPLY, b"\0")[0] & _TCP_FLAG_CLOSE_INIT),
        reply_tuple=entry[_TUPLE_REPLY],
        conntrack_id=_U32.unpack(entry[_ID])[0],
        idle_s=flow_rules.idle_time(state, expires_in, full_timeout),
    )


class Conntrack:
    """The conntrack table of the calling thread's network namespace. Blocking: call it in a thread."""

    def flows(self, mark: int, mask: int) -> list[Flow]:
        """Dump the IPv4 entries whose masked connection mark equals `mark`. Raises `OSError`."""
        # A table in use changes constantly, and the kernel does not flag its dumps as interrupted.
        timeouts = _read_timeouts()
        found, _ = netlink.dump(netlink.NETFILTER, flow_dump_request(mark, mask))
        return [parse_flow(body, timeouts) for body in found]

    def refresh(self, flows: Sequence[Flow]) -> list[Flow]:
        """Return the entries that still exist, in their current state. Raises `OSError`."""
        with open_socket(netlink.NETFILTER) as sock:
            responses = [(flow, transact(sock, get_request(flow))) for flow in flows]
        timeouts = _read_timeouts()
        present = [(flow, parse_flow(body, timeouts)) for flow, (kind, body) in responses if kind != netlink.ERROR]
        return [now for before, now in present if now.conntrack_id == before.conntrack_id]

    def delete(self, flows: Sequence[Flow]) -> None:
        """Delete these entries, unless newer entries have replaced them. Raises `OSError`."""
        with open_socket(netlink.NETFILTER) as sock:
            for flow in flows:
                transact(sock, delete_request(flow))


def _read_timeouts() -> Mapping[int, int]:
    return {state: int(setting.read_text()) for state, setting in _TIMEOUT_SYSCTLS.items()}
