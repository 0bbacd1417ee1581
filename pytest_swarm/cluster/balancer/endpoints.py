"""Decodes the records of Docker's endpoint table, which are Protocol Buffers messages. Pure."""

from __future__ import annotations

import dataclasses
from collections import defaultdict
from collections.abc import Iterator

# The field numbers of EndpointRecord and PortConfig, in libnetwork/agent.proto of Docker 26 and 28.
_VIRTUAL_IP = 4
_ADDRESS = 5
_INGRESS_PORTS = 6
_IS_DISABLED = 9
_PROTOCOL = 2
_PUBLISHED_PORT = 4
_PROTOCOLS = ("tcp", "udp", "sctp")
_NO_ADDRESS = ("", "<nil>")
_LENGTH_DELIMITED = 2


@dataclasses.dataclass(frozen=True, order=True)
class Port:
    protocol: str
    number: int


@dataclasses.dataclass(frozen=True, order=True)
class Endpoint:
    """A task on one network, behind its service's virtual IP."""

    virtual_ip: str
    address: str
    ports: tuple[Port, ...] = ()
    """The published ports. Only endpoints on the ingress network have any."""
    is_withdrawn: bool = False
    """Whether the task is about to stop: it keeps its connections, and gets no new ones."""


def decode_endpoint(record: bytes) -> Endpoint | None:
    """Return the record's endpoint, or None if it has no virtual IP, as with DNS round robin."""
    numbers, values = _fields(record)
    virtual_ip = b"".join(values[_VIRTUAL_IP]).decode()
    if virtual_ip in _NO_ADDRESS:
        return None
    return Endpoint(
        virtual_ip=virtual_ip,
        address=b"".join(values[_ADDRESS]).decode(),
        ports=tuple(_decode_port(port) for port in values[_INGRESS_PORTS]),
        is_withdrawn=bool(numbers[_IS_DISABLED]),
    )


def _decode_port(message: bytes) -> Port:
    numbers, _ = _fields(message)
    return Port(_PROTOCOLS[numbers[_PROTOCOL]], numbers[_PUBLISHED_PORT])


def _fields(message: bytes) -> tuple[dict[int, int], dict[int, list[bytes]]]:
    """Return a message's integer fields, and its other fields, by number. An absent field has its default."""
    numbers: dict[int, int] = defaultdict(int)
    values: dict[int, list[bytes]] = defaultdict(list)
    stream = iter(message)
    while tag := _varint(stream):
        field, wire_type = divmod(tag, 8)
        number = _varint(stream)
        if wire_type == _LENGTH_DELIMITED:
            values[field].append(bytes([next(stream) for _ in range(number)]))
        else:
            numbers[field] = number
    return numbers, values


def _varint(stream: Iterator[int]) -> int:
    """Read one integer; 0 at the end of the stream."""
    number = 0
    for index, byte in enumerate(stream):
        number |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            break
    return number
