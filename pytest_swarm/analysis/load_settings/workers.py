"""Validates the settings that distribute a load over Locust's workers. Raises ValueError with a Message. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any

from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.values import invalid, unexpected
from swarm_loadgen.config import LOOPBACK, Workers

MAX_WORKERS = 64
DEFAULT_PORT = 5557
"""Locust's own."""
KEYWORDS = ("workers", "remote_workers", "master_address")
NOT_ON_LOCAL_CLUSTER = Message(
    "{name.remote_workers} cannot reach a cluster in local containers: use {use.workers}, or an existing swarm"
)
_NEEDS_ONE_PROCESS = {
    "assets": "simulates a single visitor",
    "read_back": "tracks all writes in one process",
    "first_source_port": "numbers the users of one process",
}


def read_workers(local: int, remote: int, address: str | None) -> Workers | None:
    """Return the workers of a load; None for a load in one process."""
    if not (local or remote):
        raise unexpected("workers", local, f"1 to {MAX_WORKERS}")
    if remote:
        return Workers(local, remote, *_read_address(LOOPBACK if address is None else address))
    if address is not None:
        raise invalid(
            "master_address", "is only for workers on other machines: add {use.remote_workers:1}, or remove it"
        )
    return Workers(local) if local > 1 else None


def check_settings(settings: Mapping[str, Any]) -> None:
    """Refuse what workers cannot do. `settings` has every field of LoadSettings."""
    workers = read_workers(*(settings[name] for name in KEYWORDS))
    if workers is None:
        return
    remove = "{name.remote_workers}" if workers.remote else "{name.workers}"
    for name, reason in _NEEDS_ONE_PROCESS.items():
        if settings[name]:
            raise invalid(name, f"{reason}, and cannot be distributed: remove it, or {remove}")
    if settings["rate"] is None and settings["users"] < workers.count:
        problem = "is {users}: expected at least one for each of the {count} workers"
        raise invalid("users", problem, users=settings["users"], count=workers.count)
    if workers.remote and settings["env"]:
        raise invalid("env", "does not reach remote workers: remove it, and set the variables on each machine")


def split_address(text: str) -> tuple[str, int]:
    """Parse HOST[:PORT]. Raises ValueError."""
    host, colon, port = text.partition(":")
    number = int(port) if colon else DEFAULT_PORT
    if not host or not 0 < number < 2**16:
        raise ValueError(text)
    return host, number


def check_url_host(settings: Mapping[str, Any], host: str) -> None:
    """Refuse a loopback address, which is another server on each machine, unless the workers join through one, too."""
    workers = read_workers(*(settings[name] for name in KEYWORDS))
    if workers is not None and _is_loopback(host) and not _is_loopback(workers.host):
        problem = "would send requests to {host} on their own machines: use an address of the server that they reach"
        raise invalid("remote_workers", problem, host=host)


def _is_loopback(host: str) -> bool:
    return host in ("localhost", "[::1]") or host.startswith("127.")


def _read_address(address: object) -> tuple[str, int]:
    try:
        host, port = split_address(str(address))
        return str(ipaddress.IPv4Address(host)), port
    except ValueError:
        expected = f"an IPv4 address of this machine with an optional port, such as '10.0.0.5:{DEFAULT_PORT}'"
        raise unexpected("master_address", address, expected) from None
