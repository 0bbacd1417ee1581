"""Resolves the host of a watched URL to the load's target address, with a fallback of the other IP version.

The name is resolved every few seconds, as clients with a DNS cache do. A query per request would test the DNS server.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Sequence
from pathlib import Path
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]

from pytest_swarm.load.node_targets import FILE_NAME
from pytest_swarm.runtime.host.writable import write_atomically
from swarm_loadgen.config import OR_ADDRESS

_RESOLVE_SECONDS = 5.0
_CONNECT_TIMEOUT = 3.0


class NoSuchHost(Exception):
    """The URL's host cannot be resolved."""


def choose_address(found: Sequence[str], current: str) -> str:
    """Keep the current address, as other clients do, unless DNS returns only other addresses."""
    return current if current in found or not found else found[0]


def with_fallback(found: Sequence[str], address: str) -> list[str]:
    """Return the address, followed by the first one of the other IP version, if any."""
    return [address, *[other for other in found if (":" in other) != (":" in address)][:1]]


def unused_proxy(scheme: str, host: str) -> str:
    """Return the environment variable that makes other programs use a proxy for this host, or an empty string."""
    is_local = host == "localhost" or host.startswith(("127.", "[::1]"))
    is_set = scheme in getproxies_environment()
    return f"{scheme}_proxy" if is_set and not is_local and not proxy_bypass_environment(host) else ""


class HostTarget:
    """Maintains the targets file for a host between `start` and `stop`. Raises NoSuchHost."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host.strip("[]")
        self._port = port
        addresses = self._resolve()
        if not addresses:
            raise NoSuchHost(f"there is no host {self._host}: expected a URL such as https://staging.example.com/")
        # A name may have addresses at which no server listens.
        self.address = next(filter(self._accepts_connections, addresses), addresses[0])
        self._addresses = with_fallback(addresses, self.address)
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def current(self) -> list[str]:
        return [f"{self.address}:{self._port}"]

    def start(self, directory: Path) -> None:
        self._write(directory)
        self._thread = threading.Thread(target=self._refresh, args=(directory,), name="dns-refresh", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(_RESOLVE_SECONDS)

    def _refresh(self, directory: Path) -> None:
        while not self._stopped.wait(_RESOLVE_SECONDS):
            found = self._resolve()
            kept = [address for address in self._addresses if address in found]
            addresses = with_fallback([*kept, *found], choose_address(found, self.address))
            if found and addresses != self._addresses and not self._stopped.is_set():
                self.address = addresses[0]
                self._addresses = addresses
                self._write(directory)

    def _write(self, directory: Path) -> None:
        write_atomically(directory / FILE_NAME, f"{OR_ADDRESS.join(self._addresses)}:{self._port}")

    def _resolve(self) -> list[str]:
        with contextlib.suppress(OSError, UnicodeError):
            found = socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM)
            return list(dict.fromkeys(str(address[0]) for *_, address in found))
        return []

    def _accepts_connections(self, address: str) -> bool:
        with contextlib.suppress(OSError), socket.create_connection((address, self._port), timeout=_CONNECT_TIMEOUT):
            return True
        return False
