"""Encodes and decodes netlink messages, and exchanges them with the kernel.

Handwritten, because a node requests these dumps frequently. pyroute2 takes 150 us per conntrack entry and 1 ms per
interface, and reads every interface to return two; this module takes 10 us.

Blocking: call it in a thread. Everything happens in the network namespace of that thread.
"""

import contextlib
import errno
import os
import socket
import struct
import time
from collections.abc import Iterator

from orchestrator.supervision import Backoff

ROUTE = 0
"""NETLINK_ROUTE: interfaces, addresses and neighbours."""
NETFILTER = 12
"""NETLINK_NETFILTER: conntrack and nftables."""
SOCK_DIAG = 4
"""NETLINK_SOCK_DIAG: sockets."""

REQUEST = 0x001
ACK = 0x004
DUMP = 0x300
INTERRUPTED = 0x010
"""NLM_F_DUMP_INTR: the table changed during a multipart dump, so entries may be missing."""
ERROR = 2
DONE = 3

ATTEMPTS = 30
FIRST_BACKOFF_S, MAX_BACKOFF_S = 0.002, 0.1

_TIMEOUT_S = 5.0
"""Timeout for one response. The kernel normally responds immediately."""
_BUFFER_BYTES = 1 << 16
"""The kernel fills at most 32 KiB per message of a dump."""
_TYPE_MASK = 0x3FFF
"""The two high bits of an attribute's type are flags: nested, and network byte order."""

_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
_ERROR = struct.Struct("=i")


class MissingKernelOption(OSError):
    """The kernel was built without a required option."""


@contextlib.contextmanager
def requires_kernel_option(option: str) -> Iterator[None]:
    """Convert ENOENT (no sock_diag handler exists) into `MissingKernelOption` with the option's name."""
    try:
        yield
    except OSError as error:
        if error.errno != errno.ENOENT:
            raise
        raise MissingKernelOption(errno.EOPNOTSUPP, f"this kernel lacks {option}") from None


def message(kind: int, flags: int, body: bytes) -> bytes:
    """Encode a message. `body` begins with the protocol's own header."""
    return _HEADER.pack(_HEADER.size + len(body), kind, flags, 1, 0) + body


def dump_request(kind: int, body: bytes) -> bytes:
    """Encode a dump request."""
    return message(kind, REQUEST | DUMP, body)


def attribute(kind: int, payload: bytes) -> bytes:
    """Encode one attribute, which may be nested in another."""
    length = _ATTRIBUTE.size + len(payload)
    return _ATTRIBUTE.pack(length, kind) + payload.ljust(_aligned(length) - _ATTRIBUTE.size, b"\0")


def attributes(data: bytes) -> dict[int, bytes]:
    """Decode attributes into a map from type to payload."""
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
    """(type, flags, body start, end) of each message."""
    position = 0
    while position + _HEADER.size <= len(received):
        length, kind, flags, *_ = _HEADER.unpack_from(received, position)
        yield kind, flags, position + _HEADER.size, position + length
        position += _aligned(length)


def parse_errno(body: bytes) -> int:
    """The positive errno in an NLMSG_ERROR or NLMSG_DONE body; 0 is an acknowledgement."""
    error_code: int = _ERROR.unpack_from(body)[0]
    return -error_code


def open_socket(protocol: int) -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    sock.settimeout(_TIMEOUT_S)
    sock.bind((0, 0))
    sock.connect((0, 0))
    return sock


def transact(sock: socket.socket, request: bytes) -> tuple[int, bytes]:
    """Send a request, and return (type, body) of its response. Raises `OSError` for errors other than ENOENT."""
    sock.send(request)
    kind, body = next(split_messages(_receive(sock)))
    if kind == ERROR and parse_errno(body) not in (0, errno.ENOENT):
        raise _os_error(body)
    return kind, body


def transact_once(protocol: int, kind: int, body: bytes, flags: int = 0) -> tuple[int, bytes]:
    """Like `transact`, on a new socket."""
    with open_socket(protocol) as sock:
        return transact(sock, message(kind, REQUEST | flags, body))


def change(protocol: int, kind: int, body: bytes, flags: int = 0) -> int:
    """Send a change request, and return the kernel's errno, or 0 on success. Raises `OSError`."""
    try:
        return parse_errno(transact_once(protocol, kind, body, ACK | flags)[1])
    except OSError as error:
        if not error.errno:
            raise
        return error.errno


def dump(protocol: int, request: bytes) -> tuple[list[bytes], bool]:
    """Return the bodies of a dump's entries, and whether the dump is consistent. Raises `OSError`."""
    found: list[bytes] = []
    is_consistent = True
    with open_socket(protocol) as sock:
        sock.send(request)
        while True:
            received = _receive(sock)
            is_consistent = is_consistent and not any(flags & INTERRUPTED for _, flags, _, _ in _messages(received))
            for kind, body in split_messages(received):
                if kind == ERROR or (kind == DONE and parse_errno(body)):
                    raise _os_error(body)
                if kind == DONE:
                    return found, is_consistent
                found.append(body)


def consistent_dump(protocol: int, request: bytes) -> list[bytes]:
    """Like `dump`, but retry interrupted dumps. Raises `OSError` if every attempt is interrupted."""
    backoff = Backoff(FIRST_BACKOFF_S, MAX_BACKOFF_S)
    for _ in range(ATTEMPTS):
        found, is_consistent = dump(protocol, request)
        if is_consistent:
            return found
        time.sleep(backoff.next())
    raise OSError(errno.EAGAIN, f"netlink: the kernel's list changed during each of {ATTEMPTS} listings")


def _receive(sock: socket.socket) -> bytes:
    data, _, flags, _ = sock.recvmsg(_BUFFER_BYTES)
    if flags & socket.MSG_TRUNC:
        raise OSError(errno.EMSGSIZE, "netlink: the kernel's response was truncated")
    return data


def _os_error(body: bytes) -> OSError:
    error_code = parse_errno(body)
    return OSError(error_code, f"netlink: {os.strerror(error_code)}")


def _aligned(length: int) -> int:
    return (length + 3) & ~3
