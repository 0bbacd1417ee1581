"""Detects which ports serve HTTP or HTTPS."""

from __future__ import annotations

import contextlib
import itertools
import socket
import ssl
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import IO

Result = tuple[str, int]
"""A port's scheme and response status; an empty scheme and 0 if the port does not serve HTTP."""
Way = Callable[[str, int], tuple[str, int]]
"""Returns the host and the port at which this machine reaches an address and a port."""

_TIMEOUT = 3.0
_PAUSE_SECONDS = 0.5
_STATUS_PREFIX_BYTES = 12  # HTTP/1.1 200
_MAX_INTERIM_RESPONSES = 10
_HEADERS_MAX = 100
_LINE_MAX = 65536
_THREADS_MAX = 32


def directly(address: str, port: int) -> tuple[str, int]:
    return address, port


def request_status(address: str, port: int, path: str, scheme: str, host: str = "") -> int:
    """Return the status of a GET request, or 0 if the port does not respond in HTTP."""
    with contextlib.suppress(OSError, ValueError), contextlib.ExitStack() as stack:
        connection = stack.enter_context(socket.create_connection((address, port), timeout=_TIMEOUT))
        if scheme == "https":
            context = ssl.create_default_context()
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
            name = host.rpartition("]")[0].lstrip("[") or host.partition(":")[0] or address
            connection = stack.enter_context(context.wrap_socket(connection, server_hostname=name))
        headers = f"Host: {host or f'{address}:{port}'}\r\nUser-Agent: swarm-rollout\r\nConnection: close"
        connection.sendall(f"GET {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        return _final_status(stack.enter_context(connection.makefile("rb")))
    return 0


def _final_status(response: IO[bytes]) -> int:
    """Skip interim responses, such as 103."""
    for _ in range(_MAX_INTERIM_RESPONSES):
        protocol, _, status = response.read(_STATUS_PREFIX_BYTES).partition(b" ")
        if not protocol.startswith(b"HTTP/"):
            return 0
        if int(status) >= 200 or int(status) == 101:
            return int(status)
        response.readline(_LINE_MAX)
        for _ in range(_HEADERS_MAX):
            if not response.readline(_LINE_MAX).strip():
                break
    return 0


def scheme_of(address: str, port: int, path: str, host: str = "") -> Result:
    """Try HTTP, then HTTPS: a server that expects TLS may respond to plain HTTP with 400, and Traefik with 404."""
    status = request_status(address, port, path, "http", host)
    if status not in (0, 400, 404):
        return "http", status
    encrypted = request_status(address, port, path, "https", host)
    if encrypted and (status, encrypted) != (404, 404):
        return "https", encrypted
    return ("http", status) if status else ("", 0)


def probe(
    addresses: list[str],
    ports: list[int],
    path: str,
    seconds: float,
    host: str = "",
    retry_on: Sequence[int] = (),
    way: Way = directly,
) -> dict[int, Result]:
    """Probe for up to `seconds`, until one port serves HTTP and returns no `retry_on` status at any address."""

    def probe(endpoint: tuple[int, str]) -> Result:
        port, address = endpoint
        try:
            reachable = way(address, port)
        except OSError:
            return "", 0
        return scheme_of(*reachable, path, host or f"{address}:{port}")

    endpoints = list(itertools.product(ports, addresses))
    deadline = time.monotonic() + seconds
    with ThreadPoolExecutor(_THREADS_MAX) as pool:
        while True:
            found: dict[int, list[Result]] = {port: [] for port in ports}
            for (port, _), result in zip(endpoints, pool.map(probe, endpoints), strict=True):
                found[port].append(result)
            results = {port: _least_ready(found[port], retry_on) for port in ports}
            is_ready = any(scheme and status not in retry_on for scheme, status in results.values())
            if is_ready or time.monotonic() >= deadline:
                return results
            time.sleep(_PAUSE_SECONDS)


def _least_ready(results: Sequence[Result], retry_on: Sequence[int]) -> Result:
    served = [(scheme, status) for scheme, status in results if scheme]
    return min(served, key=lambda result: result[1] not in retry_on, default=("", 0))
