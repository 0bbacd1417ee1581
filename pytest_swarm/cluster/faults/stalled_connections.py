"""Closes the connections between managers that a healed fault has left stalled.

Docker's managers keep a connection whose packets are lost. TCP doubles its pause after each retransmission, so the
connection can stay silent for up to two minutes after the network is back, and its node stays Down.
"""

from __future__ import annotations

import re

from pytest_swarm.cluster.lifecycle.boot import MANAGEMENT_PORT
from pytest_swarm.cluster.node import Node

LONGEST_STALL_SECONDS = 120.0
"""Linux's longest pause between retransmissions."""
_MIN_RETRANSMISSIONS = 4  # the next one is then up to 3 s away
_RETRANSMITTING = re.compile(r"^ESTAB +\d+ +\d+ +(\S+) +(\S+) +timer:\(on,[^,]*,(\d+)\)", re.MULTILINE)


def stalled_connections(listing: str) -> list[tuple[str, str]]:
    """Return the local and the remote address of each stalled connection in the output of `ss -tno`."""
    found = _RETRANSMITTING.findall(listing)
    return [(local, remote) for local, remote, count in found if int(count) >= _MIN_RETRANSMISSIONS]


def close_stalled_connections(node: Node) -> bool:
    """Return whether the node had any. They stay open on a kernel without CONFIG_INET_DIAG_DESTROY."""
    listing = node.run_command(["ss", "-tno", f"sport = :{MANAGEMENT_PORT} or dport = :{MANAGEMENT_PORT}"])
    stalled = stalled_connections(listing)
    for local, remote in stalled:
        node.try_command(["ss", "--tcp", "--kill", "src", local, "dst", remote])
    return bool(stalled)
