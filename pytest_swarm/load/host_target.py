"""The address that a watched URL leads to, and one of the other IP version to fall back on: the target of the load.

The name is looked up every few seconds, as callers with a cache do, and not for each request: that would test the name
server.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Sequence
from pathlib import Path
from urllib.request import getproxies_environment, proxy_bypass_environment  # type: ignore[attr-defined]

from pytest_swarm.host.writable import write_atomically
from pytest_swarm.load.node_targets import FILE_NAME
from swarm_loadgen.config import OR_ADDRESS

_LOOK_UP_SECONDS = 5.0
_TRIAL_SECONDS = 3.0


class NoSuchHost(Exception):
    """The URL's host has no address; the message is one line."""


def choose(found: Sequence[str], current: str) -> str:
    """The address to ask from now on: the same as long as the name has it. Without any, callers keep the last, too."""
    return current if current in found or not found else found[0]


def with_fallback(found: Sequence[str], address: str) -> list[str]:
    """Return the address, and the first one of the other IP version if the name has any."""
    return [address, *[each for each in found if (":" in each) != (":" in address)][:1]]


def unused_proxy(scheme: str, host: str) -> str:
    """Name the variable that would lead other programs to this host through a proxy; empty without one."""
    is_here = host == "localhost" or host.startswith(("127.", "[::1]"))
    is_set = scheme in getproxies_environment()
    return f"{scheme}_proxy" if is_set and not is_here and not proxy_bypass_environment(host) else ""


class HostTarget:
    """HOST:PORT in the file that the load reads, between `start` and `stop`. Raises NoSuchHost."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host.strip("[]")
        self._port = port
        addresses = self._look_up()
        if not addresses:
            raise NoSuchHost(f"there is no host {self._host}: expected a URL such as https://staging.example.com/")
        self._address = next(filter(self._accepts, addresses), addresses[0])
        self._addresses = with_fallback(addresses, self._address)
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def address(self) -> str:
        """Without the port."""
        return self._address

    @property
    def current(self) -> list[str]:
        return [f"{self._address}:{self._port}"]

    def start(self, directory: Path) -> None:
        self._write(directory)
        self._thread = threading.Thread(target=self._follow, args=(directory,), name="name of the URL", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(_LOOK_UP_SECONDS)

    def _follow(self, directory: Path) -> None:
        while not self._stopped.wait(_LOOK_UP_SECONDS):
            found = self._look_up()
            kept = [each for each in self._addresses if each in found]
            addresses = with_fallback([*kept, *found], choose(found, self._address))
            if found and addresses != self._addresses and not self._stopped.is_set():
                self._address, self._addresses = addresses[0], addresses
                self._write(directory)

    def _write(self, directory: Path) -> None:
        # As a whole: the load reads it at any time.
        write_atomically(directory / FILE_NAME, f"{OR_ADDRESS.join(self._addresses)}:{self._port}")

    def _look_up(self) -> list[str]:
        with contextlib.suppress(OSError, UnicodeError):
            found = socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM)
            return list(dict.fromkeys(str(address[0]) for *_, address in found))
        return []

    def _accepts(self, address: str) -> bool:
        """Whether a server listens there. A name may have addresses that are not served."""
        try:
            socket.create_connection((address, self._port), timeout=_TRIAL_SECONDS).close()
        except OSError:
            return False
        return True
