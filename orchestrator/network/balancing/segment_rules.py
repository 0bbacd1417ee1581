"""The TCP segments of a draining task: which reach the daemon, where their data belongs, and how it is changed.

Pure.
"""

import struct
from collections.abc import Iterable
from ipaddress import IPv4Address

from msgspec import Struct

from orchestrator.network.balancing.connections_rules import WITHOUT_DATA, ConnectionKey

QUEUE = 0x5344
_MARK = "0x40000000"
QUEUE_RULE = f"-m mark --mark {_MARK}/{_MARK} -j NFQUEUE --queue-num {QUEUE} --queue-bypass"
"""An `iptables` rule, because more kernels have its target than that of nftables. Without a daemon, packets pass."""
QUEUE_SCRIPT = f"*mangle\n-A INPUT {QUEUE_RULE}\n-A OUTPUT {QUEUE_RULE}\nCOMMIT\n"
_SEQUENCE_SPACE = 1 << 32
_CHECKSUM_AT, _PROTOCOL_TCP = 16, 6


def mark_script(keys: Iterable[ConnectionKey]) -> str:
    """The nftables script that selects the data of these connections for `QUEUE_RULE`, in the task's namespace."""
    elements = (f"{IPv4Address(address)} . {client} . {server}" for address, client, server in sorted(keys))
    additions = "".join(f"add element ip swarmd_drain inspected {{ {element} }}\n" for element in elements)
    # The chains stay, because the kernel drops the queued packets when one is deleted.
    return f"""\
table ip swarmd_drain
flush table ip swarmd_drain
table ip swarmd_drain {{
  set inspected {{ type ipv4_addr . inet_service . inet_service; }}
  chain requests {{
    type filter hook input priority mangle - 1
    {WITHOUT_DATA} accept
    ip saddr . tcp sport . tcp dport @inspected meta mark set meta mark | {_MARK}
  }}
  chain responses {{
    type filter hook output priority mangle - 1
    {WITHOUT_DATA} accept
    ip daddr . tcp dport . tcp sport @inspected meta mark set meta mark | {_MARK}
  }}
}}
flush set ip swarmd_drain inspected
{additions}"""


class Segment(Struct, frozen=True):
    """A TCP segment with data."""

    key: ConnectionKey
    is_from_client: bool
    sequence: int
    acknowledged: int
    data: bytes
    at: float


def parse_segment(packet: bytes, at: float, *, is_from_client: bool) -> Segment:
    """Parse an IPv4 packet that the rules of `mark_script` have selected."""
    tcp = 4 * (packet[0] & 0xF)
    source, destination, sequence, acknowledged, offset = struct.unpack_from(">HHIIB", packet, tcp)
    key = (packet[12:16], source, destination) if is_from_client else (packet[16:20], destination, source)
    return Segment(key, is_from_client, sequence, acknowledged, packet[tcp + 4 * (offset >> 4) :], at)


def with_data(packet: bytes, data: bytes) -> bytes:
    """Return the packet with other data of the same length, and the TCP checksum for it (RFC 1071)."""
    tcp = 4 * (packet[0] & 0xF)
    checksum_at = tcp + _CHECKSUM_AT
    before, after = packet[:checksum_at], packet[checksum_at + 2 : -len(data)] + data
    pseudo_header = packet[12:20] + struct.pack(">HH", _PROTOCOL_TCP, len(packet) - tcp)
    words = pseudo_header + before[tcp:] + after + bytes(len(after) % 2)
    # The ones' complement sum of 16-bit words is the remainder of the number that they form.
    return before + (-int.from_bytes(words) % 0xFFFF).to_bytes(2) + after


class Stream(Struct):
    """One direction of a connection. Its positions are sequence numbers that do not wrap around."""

    end: int | None = None
    """The position behind the latest data; None until that is known."""
    patches: dict[int, bytes] = {}
    """The changed data, by position. The sender's kernel has the original, and retransmits that."""

    def advance(self, segment: Segment) -> tuple[bytes, bool]:
        """Return the segment's data without what is retransmitted, and whether data before it was missed."""
        start = self._position(segment.sequence)
        end = start if self.end is None else self.end
        self.end = max(end, start + len(segment.data))
        return segment.data[max(end - start, 0) :], start > end

    def acknowledge(self, sequence: int) -> bool:
        """Record the receiver's acknowledgement, and return whether it covers all data."""
        position = self._position(sequence)
        if self.end is not None and position < self.end:
            return False
        self.end, self.patches = position, {}
        return True

    def patch(self, segment: Segment, data: bytes) -> None:
        """Replace the end of this segment's data, in every segment that carries a part of it."""
        self.patches[self._position(segment.sequence) + len(segment.data) - len(data)] = data

    def patched(self, segment: Segment) -> bytes:
        data, start = segment.data, self._position(segment.sequence)
        for position, patch in self.patches.items():
            first, last = max(position, start), min(position + len(patch), start + len(data))
            if first < last:
                data = data[: first - start] + patch[first - position : last - position] + data[last - start :]
        return data

    def _position(self, sequence: int) -> int:
        """The position with this sequence number that is nearest to the end."""
        lowest = 0 if self.end is None else self.end - _SEQUENCE_SPACE // 2
        return lowest + (sequence - lowest) % _SEQUENCE_SPACE
