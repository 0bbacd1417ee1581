"""Applies Docker's endpoint table whenever the engine logs a change. The node's entrypoint restarts it after a crash.

python3 -m pytest_swarm.cluster.balancer DIAGNOSTIC_PORT API_SOCKET
"""

from __future__ import annotations

import re
import sys
import time
from pathlib import Path

from pytest_swarm.cluster.balancer.engine import Diagnostics, EngineLog
from pytest_swarm.cluster.balancer.kernel import Nftables
from pytest_swarm.cluster.balancer.log_lines import APPLIED, DECISION, ENGINE_LOG, ENGINE_START, NETWORK
from pytest_swarm.cluster.balancer.namespaces import Namespaces, namespace_of

_RETRY_SECONDS = 0.02
_RECHECK_SECONDS = 5.0
_FORGET_SECONDS = 60.0


class Balancer:
    """Copies the engine's endpoints to the kernel, for each network that the engine's log has named."""

    def __init__(self, diagnostics: Diagnostics, namespaces: Namespaces) -> None:
        self._diagnostics = diagnostics
        self._namespaces = namespaces
        self._last_seen: dict[str, float] = {}

    def learn_networks(self, lines: str) -> None:
        """Remember the networks in these lines. The API would list them, but it waits while there is no leader."""
        for network in re.findall(NETWORK, lines):
            self._last_seen[network] = time.monotonic()

    def synchronize(self) -> bool:
        """Apply the current endpoints of all networks, and return whether each has its namespace. Raises OSError."""
        self._diagnostics.connect()
        by_namespace = {}
        for network, last_seen in list(self._last_seen.items()):
            if endpoints := self._diagnostics.endpoints(network):
                by_namespace[namespace_of(network, endpoints)] = endpoints
            elif time.monotonic() - last_seen > _FORGET_SECONDS:
                del self._last_seen[network]
        return self._namespaces.apply(by_namespace)


def main(port: int, api_socket: str) -> None:
    log = EngineLog(Path(ENGINE_LOG))
    nftables = Nftables()
    balancer = Balancer(Diagnostics(port, api_socket), Namespaces(nftables))
    triggers = re.compile(f"{DECISION}|{ENGINE_START}")
    due = time.monotonic()
    last_error = ""
    while True:
        lines = log.read(max(due - time.monotonic(), 0.0))
        balancer.learn_networks(lines)
        if time.monotonic() < due and not triggers.search(lines):
            continue
        began = time.time()
        try:
            is_complete = balancer.synchronize()
        except OSError as error:
            if str(error) != last_error:
                _write(f"balancer retries: {error}")
            last_error = str(error)
            due = time.monotonic() + _RETRY_SECONDS
        else:
            _write(f"{APPLIED} {began:.6f} {time.time():.6f}")
            last_error = ""
            due = time.monotonic() + (_RECHECK_SECONDS if is_complete else _RETRY_SECONDS)
        nftables.close_sockets()


def _write(line: str) -> None:
    """Write a line at once, because the engine appends to the same file."""
    sys.stdout.write(f"{line}\n")


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
