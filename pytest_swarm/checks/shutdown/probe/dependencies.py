"""Keeps what a task sends to other services, such as a query to its database, in the task's own sockets.

A rule in the task's network namespace refuses the packets, so the other services and their other clients go on.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import struct
import subprocess
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.checks.shutdown.probe.processes import copy_socket, processes_of
from pytest_swarm.checks.shutdown.probe.sockets import Address, listening_ports, waiting_clients

_TABLE = "inet swarm_rollout_suspension"
# Only packets with data are refused, so connections still open and reset.
_RULES = """
table {table} {{
    set ports {{ type inet_service; flags interval, timeout; timeout {seconds}s; }}
    chain output {{
        type filter hook output priority -300;
        oifname != "lo" {selection} tcp sport @ports tcp flags & psh != 0 drop
    }}
}}
"""
_ALL_PORTS = "1-65535"
_NFT_SECONDS = 10.0
_RESET_ON_CLOSE = struct.pack("ii", 1, 0)


def has_own_network(pid: int) -> bool:
    """Whether the task has its own network namespace. In the node's, the rule would suspend the node's connections."""
    try:
        return not os.path.samefile(f"/proc/{pid}/ns/net", "/proc/1/ns/net")
    except OSError:
        return False


class Destinations(NamedTuple):
    """The addresses with one of these ports, on any host but the excluded ones."""

    ports: Sequence[int]
    excluded: Sequence[str]

    def has(self, address: Address) -> bool:
        return address[1] in self.ports and address[0] not in self.excluded

    def as_rule(self) -> str:
        hosts = "".join(f"ip daddr != {host} " for host in self.excluded)
        return f"{hosts}tcp dport {{ {_listed(self.ports)} }}"


class Dependencies:
    """The connections that a task opens. A suspension expires after `seconds`, even if the probe is killed.

    The methods raise OSError.
    """

    def __init__(self, pid: int, seconds: float, only: Destinations | None = None) -> None:
        self._only = only
        self._pid = pid
        self._seconds = math.ceil(seconds)
        self._listening = listening_ports(pid)
        self._lingers: dict[int, bytes] = {}
        """The earlier SO_LINGER of each suspended socket, by inode."""
        self.is_suspending = False

    def suspend_all(self) -> None:
        selection = self._only.as_rule() if self._only else f"tcp sport != {{ {_listed(self._listening)} }}"
        rules = _RULES.format(table=_TABLE, seconds=self._seconds, selection=selection)
        _nft(f"add table {_TABLE}", f"flush table {_TABLE}", rules, f"add element {_TABLE} ports {{ {_ALL_PORTS} }}")
        self.is_suspending = True

    def waiting(self) -> dict[int, int]:
        """Return the local port of each connection that has data to send, by inode."""
        return waiting_clients(self._pid, self._listening, self._only.has if self._only else None)

    def suspend_only(self, waiting: dict[int, int]) -> None:
        """Suspend only these connections and let all others pass, as if one query were slow."""
        for inode in waiting:
            if (connection := self._copy(inode)) is None:
                continue
            with connection:
                self._lingers[inode] = connection.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, len(_RESET_ON_CLOSE))
                # If the task exits, a FIN would wait behind the data, and the database would keep the session.
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        _nft(f"flush set {_TABLE} ports", f"add element {_TABLE} ports {{ {_listed(waiting.values())} }}")

    def release(self) -> None:
        if not self.is_suspending:
            return
        _nft(f"flush set {_TABLE} ports")
        self.is_suspending = False
        for inode in {*self._lingers, *self.waiting()}:
            # TCP's own timer sends the data too, only later.
            with contextlib.suppress(OSError):
                self._resume(inode)

    def _resume(self, inode: int) -> None:
        linger = self._lingers.pop(inode, None)
        if (connection := self._copy(inode)) is None:
            return
        with connection:
            if linger is not None:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            # Setting TCP_NODELAY sends pending data at once; see tcp(7).
            earlier = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, earlier)

    def _copy(self, inode: int) -> socket.socket | None:
        return copy_socket(processes_of(self._pid), inode)


def _listed(ports: Iterable[int]) -> str:
    return ", ".join(map(str, sorted(set(ports))))


def _nft(*commands: str) -> None:
    """Apply the commands in one transaction."""
    script = "\n".join([*commands, ""])
    try:
        subprocess.run(
            ["nft", "-f", "-"], input=script, capture_output=True, text=True, timeout=_NFT_SECONDS, check=True
        )
    except subprocess.CalledProcessError as error:
        reason = error.stderr.partition("\n")[0].rpartition("Error: ")[2]
        raise OSError(f"nft: {reason}") from None
    except subprocess.TimeoutExpired:
        raise OSError(f"nft did not end within {_NFT_SECONDS:g} s") from None
