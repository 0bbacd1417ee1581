"""Keeps the kernel's conntrack table in sync with the load balancers, over netlink.

This module counts open connections to withdrawn endpoints, and deletes the rest. `flow_rules` decides which are open
and which to delete.
"""

import asyncio
import logging
import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from ipaddress import IPv4Address
from pathlib import Path

from msgspec import Struct

from orchestrator.model.network import Endpoint, NetworkConfiguration
from orchestrator.model.session import Flows
from orchestrator.network import netlink
from orchestrator.network.balancing import flow_rules
from orchestrator.network.balancing.flow_rules import Flow, FlowAction, TcpState
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK, endpoint_mark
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

logger = logging.getLogger(__name__)

SYN_ACK_TIMEOUT_S = 0.2
"""A live machine responds to a SYN within this time. A client without a response retransmits after a second."""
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
    body = attribute(_TUPLE_REPLY, flow.reply_tuple) + attribute(_ID, _U32.pack(flow.identity))
    return message(_DELETE, netlink.REQUEST | netlink.ACKNOWLEDGE, _NETFILTER_HEADER + body)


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
        identity=_U32.unpack(entry[_ID])[0],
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
        return [now for before, now in present if now.identity == before.identity]

    def delete(self, flows: Sequence[Flow]) -> None:
        """Delete these entries, unless newer entries have replaced them. Raises `OSError`."""
        with open_socket(netlink.NETFILTER) as sock:
            for flow in flows:
                transact(sock, delete_request(flow))


def _read_timeouts() -> Mapping[int, int]:
    return {state: int(setting.read_text()) for state, setting in _TIMEOUT_SYSCTLS.items()}


class _Withdrawn(Struct):
    since: float
    flows: list[Flow]
    """All flows that are open or may become open. The list only shrinks."""


class FlowTable:
    """Tracks this node's flows to endpoints that get no new connections."""

    def __init__(self, conntrack: Conntrack, monotonic: Callable[[], float]) -> None:
        self._conntrack = conntrack
        self._monotonic = monotonic
        self._known: frozenset[str] | None = None
        """Addresses that flows may go to; None = unknown, after a start."""
        self._lingering: frozenset[str] = frozenset()
        self._withdrawn: dict[str, _Withdrawn] = {}
        self._dumped: dict[str, list[Flow]] = {}
        """The entries that remained after each address's withdrawal. No later dump could find others."""

    async def sync(self, configuration: NetworkConfiguration) -> None:
        """Find the flows to endpoints that this configuration withdrew, and delete those that must not stay.

        The new load balancer rules must be active, and no packet that has seen the old rules may be in flight.
        """
        services = configuration.services
        serving = _addresses(endpoint for service in services for endpoint in service.endpoints)
        draining = _addresses(endpoint for service in services for endpoint in service.draining)
        lingering = _addresses(endpoint for service in services for endpoint in service.lingering)
        current = serving | draining | lingering
        leaving = current - serving
        withdrawn = draining - self._withdrawn.keys()
        found = await self._find(withdrawn | (lingering - self._lingering), current)
        now = self._monotonic()
        local = _local_leaving_addresses(configuration)
        actions = [(flow, flow_rules.action_for_dumped(flow, current, local)) for flow in found]
        await self._delete(flow for flow, action in actions if action is FlowAction.DELETE)
        remaining = [flow for flow, action in actions if action is not FlowAction.DELETE]
        found = [flow for flow, action in actions if action is FlowAction.WATCH]
        await self._delete_lingering([flow for flow in found if flow.endpoint in lingering])
        kept = {address: known for address, known in self._withdrawn.items() if address in draining}
        dumped = {address: flows for address, flows in self._dumped.items() if address in leaving}
        for address in withdrawn:
            kept[address] = _Withdrawn(now, [flow for flow in found if flow.endpoint == address])
            if address in leaving:
                dumped[address] = [flow for flow in remaining if flow.endpoint == address]
        self._withdrawn, self._dumped, self._lingering, self._known = kept, dumped, lingering, current
        await self.open(configuration)

    async def open(self, configuration: NetworkConfiguration) -> Flows:
        """Count the open flows to each draining endpoint, by task id, omitting zeros. Deletes closed flows.

        `configuration` must be the one last passed to `sync`.
        """
        draining = [endpoint for service in configuration.services for endpoint in service.draining]
        counts = [
            (endpoint.task_id, sum([await self._count_open(address) for address in endpoint.all_addresses]))
            for endpoint in draining
        ]
        return tuple(sorted((task_id, count) for task_id, count in counts if count))

    async def _find(self, fresh: frozenset[str], current: frozenset[str]) -> list[Flow]:
        """Flows to these addresses, and to addresses that no longer belong to any service."""
        if self._known is None:
            found = await asyncio.to_thread(self._conntrack.flows, MARK, MARK_MASK)
            return [flow for flow in found if flow.endpoint in fresh or flow.endpoint not in current]
        addresses = fresh | (self._known - current)
        dumped = [flow for address in addresses for flow in self._dumped.get(address, ())]
        return [*await self._refresh(dumped, current), *await self._dump(addresses.difference(self._dumped))]

    async def _refresh(self, flows: Sequence[Flow], current: frozenset[str]) -> list[Flow]:
        """Refresh the state of those flows whose handling depends on it."""
        actions = [(flow, flow_rules.action_for_dumped(flow, current, local=())) for flow in flows]
        watched = [flow for flow, action in actions if action is FlowAction.WATCH]
        present = await asyncio.to_thread(self._conntrack.refresh, watched) if watched else []
        return [*present, *(flow for flow, action in actions if action is not FlowAction.WATCH)]

    async def _dump(self, addresses: frozenset[str]) -> list[Flow]:
        if not addresses:
            return []
        mark, mask = flow_rules.covering_mark([endpoint_mark(address) for address in sorted(addresses)])
        found = await asyncio.to_thread(self._conntrack.flows, mark, mask)
        return [flow for flow in found if flow.endpoint in addresses]

    async def _delete_lingering(self, flows: Sequence[Flow]) -> None:
        """Delete entries that would route new packets to a lingering endpoint. Waits only for pending handshakes."""
        await self._delete(flow for flow in flows if flow_rules.action_for_lingering(flow) is FlowAction.DELETE)
        connecting = [flow for flow in flows if flow_rules.action_for_lingering(flow) is FlowAction.UNREPLIED]
        if connecting:
            await asyncio.sleep(SYN_ACK_TIMEOUT_S)
            present = await asyncio.to_thread(self._conntrack.refresh, connecting)
            await self._delete(
                flow for flow in present if flow_rules.action_for_lingering(flow) is not FlowAction.IGNORE
            )

    async def _count_open(self, address: str) -> int:
        withdrawn = self._withdrawn.get(address)
        if withdrawn is None or not withdrawn.flows:
            return 0
        waited = self._monotonic() - withdrawn.since
        present = await asyncio.to_thread(self._conntrack.refresh, withdrawn.flows)
        actions = [(flow, flow_rules.action_for_withdrawn(flow, waited)) for flow in present]
        await self._delete(flow for flow, action in actions if action is FlowAction.DELETE)
        withdrawn.flows = [flow for flow, action in actions if action in (FlowAction.OPEN, FlowAction.WATCH)]
        return sum(action is FlowAction.OPEN for _, action in actions)

    async def _delete(self, flows: Iterable[Flow]) -> None:
        stale = list(flows)
        if stale:
            logger.debug("deleting conntrack entries", extra={"count": len(stale)})
            await asyncio.to_thread(self._conntrack.delete, stale)


def _local_leaving_addresses(configuration: NetworkConfiguration) -> frozenset[str]:
    """Addresses of this node's own tasks that get no new connections."""
    others = {peer.node_id for peer in configuration.peers}
    leaving = (endpoint for service in configuration.services for endpoint in (*service.draining, *service.lingering))
    return _addresses(endpoint for endpoint in leaving if endpoint.node_id not in others)


def _addresses(endpoints: Iterable[Endpoint]) -> frozenset[str]:
    return frozenset(address for endpoint in endpoints for address in endpoint.all_addresses)
