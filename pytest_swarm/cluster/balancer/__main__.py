"""Applies Docker's endpoints whenever the engine logs a change. The node's entrypoint restarts it after a crash.

python3 -m pytest_swarm.cluster.balancer DIAGNOSTIC_PORT API_SOCKET
"""

from __future__ import annotations

import re
import sys
import time
from collections import defaultdict
from pathlib import Path

from pytest_swarm.cluster.balancer import log_lines
from pytest_swarm.cluster.balancer.endpoints import Endpoint
from pytest_swarm.cluster.balancer.engine import Diagnostics, EngineLog
from pytest_swarm.cluster.balancer.kernel import Nftables
from pytest_swarm.cluster.balancer.namespaces import Namespaces, namespace_of

_RETRY_SECONDS = 0.02
_RECHECK_SECONDS = 5.0


class Balancer:
    """Copies the engine's endpoints to the kernel, and reads only those that the engine's log says have changed."""

    def __init__(self, diagnostics: Diagnostics, namespaces: Namespaces) -> None:
        self._diagnostics = diagnostics
        self._namespaces = namespaces
        self._network_of: dict[str, str] = {}
        self._endpoints: dict[str, dict[str, Endpoint]] = defaultdict(dict)
        self._changed: set[str] = set()

    def learn(self, lines: str) -> bool:
        """Return whether the lines have a change. The API would list the tasks, but waits while there is no leader."""
        self._network_of.update(re.findall(log_lines.ENDPOINT_AND_NETWORK, lines))
        self._changed.update(self._network_of.keys() & re.findall(log_lines.CHANGED_ENDPOINT, lines))
        if log_lines.ENGINE_START in lines:
            self._changed.update(*self._endpoints.values())
        return bool(re.search(f"{log_lines.DECISION}|{log_lines.ENGINE_START}", lines))

    def synchronize(self) -> bool:
        """Apply the current endpoints of all networks, and return whether each has its namespace. Raises OSError."""
        self._diagnostics.connect()
        for key in list(self._changed):
            network = self._network_of[key]
            if endpoint := self._diagnostics.endpoint(network, key):
                self._endpoints[network][key] = endpoint
            else:
                self._endpoints[network].pop(key, None)
            self._changed.remove(key)
        in_use = {network: sorted(known.values()) for network, known in self._endpoints.items() if known}
        return self._namespaces.apply({namespace_of(network, own): own for network, own in in_use.items()})


def main(port: int, api_socket: str) -> None:
    log = EngineLog(Path(log_lines.ENGINE_LOG))
    nftables = Nftables()
    balancer = Balancer(Diagnostics(port, api_socket), Namespaces(nftables))
    if (rotated := Path(f"{log_lines.ENGINE_LOG}.1")).exists():
        balancer.learn(rotated.read_text(errors="replace"))
    due = time.monotonic()
    last_error = ""
    while True:
        log.wait(max(due - time.monotonic(), 0.0))
        began = time.time()
        has_changed = balancer.learn(log.read())
        if not has_changed and time.monotonic() < due:
            continue
        try:
            is_complete = balancer.synchronize()
        except OSError as error:
            if str(error) != last_error:
                _write(f"balancer retries: {error}")
            last_error = str(error)
            due = time.monotonic() + _RETRY_SECONDS
        else:
            _write(f"{log_lines.APPLIED} {began:.6f} {time.time():.6f}")
            last_error = ""
            # A decision that was logged after `began` counts as applied only with the next line.
            due = time.monotonic() + (_RECHECK_SECONDS if is_complete and not has_changed else _RETRY_SECONDS)
        nftables.close_sockets()


def _write(line: str) -> None:
    """Write a line at once, because the engine appends to the same file."""
    sys.stdout.write(f"{line}\n")


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
