"""Finds out which ports speak HTTP, with or without TLS. It runs beside a load, so it has the standard library alone:

python3 -c SOURCE '{"addresses": ["10.0.0.2"], "ports": [80, 22], "path": "/", "seconds": 10}'
"""

from __future__ import annotations

import contextlib
import itertools
import json
import socket
import ssl
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import IO

ANSWER_SECONDS = 3.0
_PAUSE_SECONDS = 0.5
_STATUS_LINE = 12  # HTTP/1.1 200
_INTERIM_MOST = 10
_HEADERS_MOST = 100
_LINE_MOST = 65536
_THREADS_MOST = 32


def ask(address: str, port: int, path: str, scheme: str, host: str = "") -> int:
    """Return the status with which a port answers a GET, 0 if it speaks no HTTP."""
    with contextlib.suppress(OSError, ValueError), contextlib.ExitStack() as stack:
        connection = stack.enter_context(socket.create_connection((address, port), timeout=ANSWER_SECONDS))
        if scheme == "https":
            context = ssl.create_default_context()
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
            name = host.rpartition("]")[0].lstrip("[") or host.partition(":")[0] or address
            connection = stack.enter_context(context.wrap_socket(connection, server_hostname=name))
        headers = f"Host: {host or f'{address}:{port}'}\r\nUser-Agent: swarm-rollout\r\nConnection: close"
        connection.sendall(f"GET {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        return _status(stack.enter_context(connection.makefile("rb")))
    return 0


def _status(answer: IO[bytes]) -> int:
    """The status of the answer itself: others, such as 103, may come before it."""
    for _ in range(_INTERIM_MOST):
        protocol, _, status = answer.read(_STATUS_LINE).partition(b" ")
        if not protocol.startswith(b"HTTP/"):
            return 0
        if int(status) >= 200 or int(status) == 101:
            return int(status)
        answer.readline(_LINE_MOST)
        for _ in range(_HEADERS_MOST):
            if not answer.readline(_LINE_MOST).strip():
                break
    return 0


def scheme_of(address: str, port: int, path: str, host: str = "") -> tuple[str, int]:
    """Return what a port speaks at this address, and the status; no scheme if it speaks no HTTP.

    A server that expects TLS may answer 400 to a plain question, and Traefik 404.
    """
    status = ask(address, port, path, "http", host)
    if status not in (0, 400, 404):
        return "http", status
    encrypted = ask(address, port, path, "https", host)
    if encrypted and (status, encrypted) != (404, 404):
        return "https", encrypted
    return ("http", status) if status else ("", 0)


def probe(
    addresses: Sequence[str],
    ports: Sequence[int],
    path: str,
    seconds: float,
    host: str = "",
    not_yet: Sequence[int] = (),
) -> dict[int, tuple[str, int]]:
    """Ask all ports until one speaks HTTP, for so many seconds at most.

    `not_yet` are the statuses of a site that is still to come. It is there when no address answers with them.
    """
    places = list(itertools.product(ports, addresses))
    deadline = time.monotonic() + seconds
    with ThreadPoolExecutor(_THREADS_MOST) as pool:
        while True:
            found = list(pool.map(lambda place: (place[0], scheme_of(place[1], place[0], path, host)), places))
            answers = {port: _least([answer for each, answer in found if each == port], not_yet) for port in ports}
            is_there = any(scheme and status not in not_yet for scheme, status in answers.values())
            if is_there or time.monotonic() >= deadline:
                return answers
            time.sleep(_PAUSE_SECONDS)


def _least(answers: Sequence[tuple[str, int]], not_yet: Sequence[int]) -> tuple[str, int]:
    """Of the answers of several addresses, one that is still to get better if there is any."""
    spoken = [(scheme, status) for scheme, status in answers if scheme]
    return next((answer for answer in spoken if answer[1] in not_yet), spoken[0] if spoken else ("", 0))


if __name__ == "__main__":
    # The engine follows a log by lines: one without its end can be missing.
    sys.stdout.write(f"{json.dumps(list(probe(**json.loads(sys.argv[1])).items()))}\n")
