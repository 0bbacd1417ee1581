"""Netlink: messages as bytes, and the socket that carries them.

Written by hand, because a node reads these lists frequently. pyroute2 takes 150 us per tracked connection and 1 ms per
interface, and reads every interface to return two; this takes 10 us.

Blocking: call it in a thread. Everything happens in the network namespace of that thread.
"""

import contextlib
import errno
import os
import socket
import struct
import time
from collections.abc import Iterator

from orchestrator.duties import Backoff

ROUTE = 0
"""The protocol for interfaces, addresses and neighbours."""
NETFILTER = 12
"""The protocol for tracked connections and nftables."""
SOCKETS = 4
"""The protocol for sockets."""

REQUEST = 0x001
ACKNOWLEDGE = 0x004
DUMP = 0x300
INTERRUPTED = 0x010
"""Something changed while the kernel sent the list in parts: entries may be missing."""
ERROR = 2
DONE = 3

ATTEMPTS = 30
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.002, 0.1

_DEADLINE_S = 5.0
"""For one answer. The kernel normally answers at once."""
_BUFFER_BYTES = 1 << 16
"""The kernel fills at most 32 KiB per message of a dump."""
_TYPE_MASK = 0x3FFF
"""The two high bits of an attribute's type are flags: nested, and network byte order."""

_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
_ERROR = struct.Struct("=i")


class KernelLacks(OSError):
    """The kernel was built without what was asked of it."""


@contextlib.contextmanager
def naming_option(option: str) -> Iterator[None]:
    """Raise `KernelLacks`, with the option's name, where the kernel has nobody to answer a question about sockets."""
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOENT:
            raise
        raise KernelLacks(errno.EOPNOTSUPP, f"this kernel lacks {option}") from None


def message(kind: int, flags: int, body: bytes) -> bytes:
    """A whole message; the body begins with the protocol's own header."""
    return _HEADER.pack(_HEADER.size + len(body), kind, flags, 1, 0) + body


def dump_request(kind: int, body: bytes) -> bytes:
    """The message that asks for a whole list."""
    return message(kind, REQUEST | DUMP, body)


def attribute(kind: int, payload: bytes) -> bytes:
    """One attribute of a message, or of another attribute."""
    length = _ATTRIBUTE.size + len(payload)
    return _ATTRIBUTE.pack(length, kind) + payload.ljust(_aligned(length) - _ATTRIBUTE.size, b"\0")


def attributes(data: bytes) -> dict[int, bytes]:
    """Type -> payload of the attributes in these bytes."""
    found: dict[int, bytes] = {}
    position = 0
    while position + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, position)
        found[kind & _TYPE_MASK] = data[position + _ATTRIBUTE.size : position + length]
        position += _aligned(length)
    return found


def split_messages(received: bytes) -> Iterator[tuple[int, bytes]]:
    """(type, body) of each message in the result of one `recv`."""
    return ((kind, received[start:end]) for kind, _, start, end in _messages(received))


def _messages(received: bytes) -> Iterator[tuple[int, int, int, int]]:
    """(type, flags, begin of the body, end) of each message."""
    position = 0
    while position + _HEADER.size <= len(received):
        length, kind, flags, *_ = _HEADER.unpack_from(received, position)
        yield kind, flags, position + _HEADER.size, position + length
        position += _aligned(length)


def error_number(body: bytes) -> int:
    """The errno in the body of an error or of a list's end, positive; 0 is an acknowledgement."""
    number: int = _ERROR.unpack_from(body)[0]
    return -number


def open_socket(protocol: int) -> socket.socket:
    link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    link.settimeout(_DEADLINE_S)
    link.bind((0, 0))
    link.connect((0, 0))
    return link


def ask(link: socket.socket, request: bytes) -> tuple[int, bytes]:
    """The (type, body) of the only answer. Raises `OSError` for errors other than "no such entry"."""
    link.send(request)
    kind, body = next(split_messages(_receive(link)))
    if kind == ERROR and error_number(body) not in (0, errno.ENOENT):
        raise _refused(body)
    return kind, body


def ask_once(protocol: int, kind: int, body: bytes, flags: int = 0) -> tuple[int, bytes]:
    """As `ask`, over a socket of its own."""
    with open_socket(protocol) as link:
        return ask(link, message(kind, REQUEST | flags, body))


def change(protocol: int, kind: int, body: bytes, flags: int = 0) -> int:
    """Let the kernel change something. Returns the errno with which it refuses, 0 if it does not. Raises `OSError`."""
    try:
        return error_number(ask_once(protocol, kind, body, ACKNOWLEDGE | flags)[1])
    except OSError as error:
        if not error.errno:
            raise
        return error.errno


def listed(protocol: int, request: bytes) -> tuple[list[bytes], bool]:
    """The bodies of all entries of a list, and whether nothing changed meanwhile. Raises `OSError`."""
    found: list[bytes] = []
    is_whole = True
    with open_socket(protocol) as link:
        link.send(request)
        while True:
            received = _receive(link)
            is_whole = is_whole and not any(flags & INTERRUPTED for _, flags, _, _ in _messages(received))
            for kind, body in split_messages(received):
                if kind == ERROR or (kind == DONE and error_number(body)):
                    raise _refused(body)
                if kind == DONE:
                    return found, is_whole
                found.append(body)


def whole_list(protocol: int, request: bytes) -> list[bytes]:
    """As `listed`, repeated until nothing changed meanwhile. Raises `OSError` when the list keeps changing."""
    backoff = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S)
    for _ in range(ATTEMPTS):
        found, is_whole = listed(protocol, request)
        if is_whole:
            return found
        time.sleep(backoff.next())
    raise OSError(errno.EAGAIN, f"netlink: the kernel's list changed during each of {ATTEMPTS} listings")


def _receive(link: socket.socket) -> bytes:
    data, _, flags, _ = link.recvmsg(_BUFFER_BYTES)
    if flags & socket.MSG_TRUNC:
        raise OSError(errno.EMSGSIZE, "netlink: the kernel's response was truncated")
    return data


def _refused(body: bytes) -> OSError:
    number = error_number(body)
    return OSError(number, f"netlink: {os.strerror(number)}")


def _aligned(length: int) -> int:
    return (length + 3) & ~3
