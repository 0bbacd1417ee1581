"""Keeps the kernel's connection tracking table in sync with the balancers, over netlink.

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
from orchestrator.network.balancing.flow_rules import Fate, Flow, TcpState
from orchestrator.network.balancing.ingress_rules import MARK, MARK_MASK, endpoint_mark
from orchestrator.network.netlink import ask, attribute, attributes, dump_request, message, open_socket

# The few messages of connection tracking that are needed (include/uapi/linux/netfilter/nfnetlink_conntrack.h). No I/O.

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

ANSWER_S = 0.2
"""A machine that runs has answered a client by then. One that did not hear an answer tries again after a second."""
_LIVES = {
    TcpState.ESTABLISHED: Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established"),
    TcpState.TIME_WAIT: Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait"),
}
"""Each packet gives an entry in this state so many seconds more, anew."""

_NUMBER = struct.Struct(">I")
_NETFILTER_HEADER = struct.pack(">BBH", _FAMILY_IPV4, 0, 0)


def list_request(mark: int, mask: int) -> bytes:
    """Ask for all IPv4 entries whose connection mark, under the mask, is that one."""
    body = attribute(_MARK, _NUMBER.pack(mark)) + attribute(_MARK_MASK, _NUMBER.pack(mask))
    return dump_request(_GET, _NETFILTER_HEADER + body)


def get_request(flow: Flow) -> bytes:
    """Ask for the entry with the flow's tuple. It may be another entry by now, but one for the same endpoint."""
    return message(_GET, netlink.REQUEST, _NETFILTER_HEADER + attribute(_TUPLE_REPLY, flow.reply_tuple))


def delete_request(flow: Flow) -> bytes:
    """Delete exactly this entry. The kernel answers ENOENT if another entry has the tuple by now."""
    body = attribute(_TUPLE_REPLY, flow.reply_tuple) + attribute(_ID, _NUMBER.pack(flow.identity))
    return message(_DELETE, netlink.REQUEST | netlink.ACKNOWLEDGE, _NETFILTER_HEADER + body)


def parse_flow(body: bytes, lives: Mapping[int, int] | None = None) -> Flow:
    """The entry that one message of a dump describes. `lives`: see `_LIVES`; missing = unknown."""
    entry = attributes(body[len(_NETFILTER_HEADER) :])
    original = attributes(entry[_TUPLE_ORIGINAL])
    reply = attributes(entry[_TUPLE_REPLY])
    tcp = attributes(attributes(entry.get(_PROTOCOL_INFO, b"")).get(_INFO_TCP, b""))
    state = tcp.get(_TCP_STATE, b"\0")[0]
    longest_life = (lives or {}).get(state, 0)
    expires_in = _NUMBER.unpack(entry[_EXPIRES])[0] if _EXPIRES in entry else longest_life
    return Flow(
        protocol=attributes(original[_TUPLE_PROTOCOL])[_PROTOCOL_NUMBER][0],
        endpoint=str(IPv4Address(attributes(reply[_TUPLE_IP])[_IP_SOURCE])),
        state=state,
        is_answered=bool(_NUMBER.unpack(entry[_STATUS])[0] & _STATUS_SEEN_REPLY),
        server_closed_first=bool(tcp.get(_TCP_FLAGS_REPLY, b"\0")[0] & _TCP_FLAG_CLOSE_INIT),
        reply_tuple=entry[_TUPLE_REPLY],
        identity=_NUMBER.unpack(entry[_ID])[0],
        silent_for=flow_rules.silence(state, expires_in, longest_life),
    )


class Conntrack:
    """The tracking table of the network namespace that the calling thread is in. Blocking: call it in a thread."""

    def flows(self, mark: int, mask: int) -> list[Flow]:
        """IPv4 entries whose connection mark, under the mask, is that one. Raises `OSError`."""
        # A table in use changes all the time: the kernel does not mark its lists as interrupted.
        lives = _lives()
        found, _ = netlink.listed(netlink.NETFILTER, list_request(mark, mask))
        return [parse_flow(body, lives) for body in found]

    def refresh(self, flows: Sequence[Flow]) -> list[Flow]:
        """The entries that still exist, in their present state. Raises `OSError`."""
        with open_socket(netlink.NETFILTER) as link:
            answers = [(flow, ask(link, get_request(flow))) for flow in flows]
        lives = _lives()
        present = [(flow, parse_flow(body, lives)) for flow, (kind, body) in answers if kind != netlink.ERROR]
        return [now for before, now in present if now.identity == before.identity]

    def forget(self, flows: Sequence[Flow]) -> None:
        """Delete these entries, unless others have replaced them. Raises `OSError`."""
        with open_socket(netlink.NETFILTER) as link:
            for flow in flows:
                ask(link, delete_request(flow))


def _lives() -> Mapping[int, int]:
    return {state: int(setting.read_text()) for state, setting in _LIVES.items()}


class _Withdrawn(Struct):
    since: float
    flows: list[Flow]
    """All flows that are open or may become so. They only get fewer."""


class FlowTable:
    """The flows of this node to endpoints that get no new connections."""

    def __init__(self, tracking: Conntrack, monotonic: Callable[[], float]) -> None:
        self._tracking = tracking
        self._monotonic = monotonic
        self._known: frozenset[str] | None = None
        """Addresses that flows may go to; None = unknown, after a start."""
        self._lingering: frozenset[str] = frozenset()
        self._withdrawn: dict[str, _Withdrawn] = {}
        self._listed: dict[str, list[Flow]] = {}
        """By address, the entries that were left at its withdrawal. No later dump could find others."""

    async def follow(self, configuration: NetworkConfiguration) -> None:
        """Find the flows to endpoints that this configuration withdrew, and delete those that must not stay.

        The new balancers must be active, and no packet that has seen the old ones may be under way.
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
        here = _leaving_here(configuration)
        fates = [(flow, flow_rules.fate_of_found(flow, current, here)) for flow in found]
        await self._forget(flow for flow, fate in fates if fate is Fate.FORGET)
        left = [flow for flow, fate in fates if fate is not Fate.FORGET]
        found = [flow for flow, fate in fates if fate is Fate.WATCH]
        await self._forget_lingering([flow for flow in found if flow.endpoint in lingering])
        kept = {address: known for address, known in self._withdrawn.items() if address in draining}
        listed = {address: flows for address, flows in self._listed.items() if address in leaving}
        for address in withdrawn:
            kept[address] = _Withdrawn(now, [flow for flow in found if flow.endpoint == address])
            if address in leaving:
                listed[address] = [flow for flow in left if flow.endpoint == address]
        self._withdrawn, self._listed, self._lingering, self._known = kept, listed, lingering, current
        await self.open(configuration)

    async def open(self, configuration: NetworkConfiguration) -> Flows:
        """The number of open flows to each draining endpoint, by task id, without zeros. Deletes closed ones.

        `configuration` is the one that was followed last.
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
            found = await asyncio.to_thread(self._tracking.flows, MARK, MARK_MASK)
            return [flow for flow in found if flow.endpoint in fresh or flow.endpoint not in current]
        looked_for = fresh | (self._known - current)
        listed = [flow for address in looked_for for flow in self._listed.get(address, ())]
        return [*await self._updated(listed, current), *await self._dump(looked_for.difference(self._listed))]

    async def _updated(self, flows: Sequence[Flow], current: frozenset[str]) -> list[Flow]:
        """The flows, with the present state of those whose fate depends on it."""
        fates = [(flow, flow_rules.fate_of_found(flow, current, here=())) for flow in flows]
        watched = [flow for flow, fate in fates if fate is Fate.WATCH]
        present = await asyncio.to_thread(self._tracking.refresh, watched) if watched else []
        return [*present, *(flow for flow, fate in fates if fate is not Fate.WATCH)]

    async def _dump(self, addresses: frozenset[str]) -> list[Flow]:
        if not addresses:
            return []
        mark, mask = flow_rules.covering_mark([endpoint_mark(address) for address in sorted(addresses)])
        found = await asyncio.to_thread(self._tracking.flows, mark, mask)
        return [flow for flow in found if flow.endpoint in addresses]

    async def _forget_lingering(self, flows: Sequence[Flow]) -> None:
        """Delete what would lead new packets to a lingering endpoint. Wait only for clients that still connect."""
        await self._forget(flow for flow in flows if flow_rules.fate_of_lingering(flow) is Fate.FORGET)
        connecting = [flow for flow in flows if flow_rules.fate_of_lingering(flow) is Fate.UNANSWERED]
        if connecting:
            await asyncio.sleep(ANSWER_S)
            present = await asyncio.to_thread(self._tracking.refresh, connecting)
            await self._forget(flow for flow in present if flow_rules.fate_of_lingering(flow) is not Fate.LEAVE)

    async def _count_open(self, address: str) -> int:
        withdrawn = self._withdrawn.get(address)
        if withdrawn is None or not withdrawn.flows:
            return 0
        waited = self._monotonic() - withdrawn.since
        present = await asyncio.to_thread(self._tracking.refresh, withdrawn.flows)
        fates = [(flow, flow_rules.fate_of_withdrawn(flow, waited)) for flow in present]
        await self._forget(flow for flow, fate in fates if fate is Fate.FORGET)
        withdrawn.flows = [flow for flow, fate in fates if fate in (Fate.OPEN, Fate.WATCH)]
        return sum(fate is Fate.OPEN for _, fate in fates)

    async def _forget(self, flows: Iterable[Flow]) -> None:
        doomed = list(flows)
        if doomed:
            logger.debug("deleting conntrack entries", extra={"count": len(doomed)})
            await asyncio.to_thread(self._tracking.forget, doomed)


def _leaving_here(configuration: NetworkConfiguration) -> frozenset[str]:
    """Addresses of this node's own tasks that get no new connections."""
    others = {peer.node_id for peer in configuration.peers}
    leaving = (endpoint for service in configuration.services for endpoint in (*service.draining, *service.lingering))
    return _addresses(endpoint for endpoint in leaving if endpoint.node_id not in others)


def _addresses(endpoints: Iterable[Endpoint]) -> frozenset[str]:
    return frozenset(address for endpoint in endpoints for address in endpoint.all_addresses)
