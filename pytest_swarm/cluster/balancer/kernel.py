"""Changes the kernel's rules and addresses without starting a program, which takes seconds on a busy machine.

Each function acts on the current network namespace, and raises OSError.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import functools
import os
import re
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

_NODE_NAMESPACE = Path("/proc/1/ns/net")
_IN_MODIFY = 2
_SIOCGIFADDR = 0x8915
# From linux/netlink.h, linux/rtnetlink.h and linux/if_addr.h.
_RTM_NEWADDR = 20
_RTM_DELADDR = 21
_REQUEST_AND_ACK = 0x5
_IFA_LOCAL = 2
_ADDRESS_MESSAGE = struct.Struct("=IHHII BBBBI HH4s")
_ACKNOWLEDGEMENT = struct.Struct("=16xi")
_LOCAL_ROUTE = re.compile(r"\|-- (\S+)\n(?:\s+/.*\n)*?\s+/32 host LOCAL")


@functools.cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


@contextlib.contextmanager
def inside(namespace: Path) -> Iterator[None]:
    """Run the block in another network namespace, and then return to the node's."""
    _enter(namespace)
    try:
        yield
    finally:
        _enter(_NODE_NAMESPACE)


def _enter(namespace: Path) -> None:
    with namespace.open("rb") as file:
        _checked(_libc().setns(file.fileno(), 0))


def watch_file(path: Path) -> int:
    """Return a descriptor that becomes readable whenever the file is written."""
    descriptor = _checked(_libc().inotify_init1(os.O_CLOEXEC))
    _checked(_libc().inotify_add_watch(descriptor, bytes(path), _IN_MODIFY))
    return descriptor


class Nftables:
    """Runs nftables scripts with the library, which prints the reason for a failure."""

    def __init__(self) -> None:
        self._library = ctypes.CDLL("libnftables.so.1")
        self._library.nft_ctx_new.restype = ctypes.c_void_p
        self._contexts: list[ctypes.c_void_p] = []

    def load(self, script: str) -> None:
        # A context keeps the socket of the namespace in which it was created.
        context = ctypes.c_void_p(self._library.nft_ctx_new(0))
        self._contexts.append(context)
        if self._library.nft_run_cmd_from_buffer(context, script.encode()) != 0:
            raise OSError("nftables rejected the rules")

    def close_sockets(self) -> None:
        """Close the sockets of the scripts so far. The kernel takes 10 ms for that, ten times as long as a script."""
        while self._contexts:
            self._library.nft_ctx_free(self._contexts.pop())


def set_option(name: str, value: int) -> None:
    """Set one of the sysctls below net.ipv4, such as `conf/all/send_redirects`."""
    Path("/proc/sys/net/ipv4", name).write_text(str(value))


def local_addresses() -> set[str]:
    """Return the IPv4 addresses of all interfaces."""
    return set(_LOCAL_ROUTE.findall(Path("/proc/self/net/fib_trie").read_text()))


def primary_address(interface: str) -> str:
    """Return the interface's first IPv4 address."""
    with socket.socket() as any_socket:
        response = fcntl.ioctl(any_socket, _SIOCGIFADDR, interface.encode().ljust(40, b"\0"))
    return socket.inet_ntoa(response[20:24])


def add_address(interface: str, address: str) -> None:
    _change_address(_RTM_NEWADDR, interface, address)


def remove_address(interface: str, address: str) -> None:
    _change_address(_RTM_DELADDR, interface, address)


def _change_address(command: int, interface: str, address: str) -> None:
    header = (_ADDRESS_MESSAGE.size, command, _REQUEST_AND_ACK, 0, 0)
    description = (socket.AF_INET, 32, 0, 0, socket.if_nametoindex(interface))
    attribute = (8, _IFA_LOCAL, socket.inet_aton(address))
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as netlink:
        netlink.send(_ADDRESS_MESSAGE.pack(*header, *description, *attribute))
        (error,) = _ACKNOWLEDGEMENT.unpack_from(netlink.recv(4096))
    if error:
        raise OSError(-error, f"{address} on {interface}: {os.strerror(-error)}")
