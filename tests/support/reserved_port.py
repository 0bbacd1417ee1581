"""Reserve a port for a test's servers, so that no other process is assigned it."""

import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

_RESERVATION_ADDRESS = "127.7.46.98"
"""A loopback address on which no server listens."""


@contextmanager
def reserved_port() -> Iterator[int]:
    """Reserve a port that servers can bind explicitly and repeatedly; TCP needs `SO_REUSEADDR`, which asyncio sets.

    A port that was merely free a moment ago can become another program's ephemeral port. The kernel never assigns a
    port that a socket is bound to, and a TCP socket that does not listen blocks no listener. A UDP socket blocks all
    others at its address, so the reserving socket has a dedicated address. The kernel can therefore still assign the
    UDP port to a program that binds port 0 at a specific address. Many do so at 127.0.0.1, so UDP test servers should
    use another address.
    """
    if sys.platform != "linux":
        pytest.skip("this test needs Linux: it uses loopback addresses other than 127.0.0.1")
    while True:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            tcp.bind(("0.0.0.0", 0))
            port = int(tcp.getsockname()[1])
            try:
                udp.bind((_RESERVATION_ADDRESS, port))
            except OSError:
                # Another process uses the port for UDP.
                continue
            yield port
            return
