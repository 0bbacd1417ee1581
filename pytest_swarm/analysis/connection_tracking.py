"""Which task each request went to, by what the nodes know of its connection: for services that keep no log. Pure.

A connection is found by the client's port, the node that it asked and the moment at which it was opened. The node's
connection tracking knows where it was led to. A port that a task has on its own node leads to no other task.
"""

from __future__ import annotations

import dataclasses
import math
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from swarm_loadgen.record import ClientRecord

_LINE = re.compile(
    r"(?:\[(?P<time>[0-9.]+)\].*?)?\btcp +6 +(?P<seconds>\d+) .*?"
    r"\bsrc=(?P<client>\S+) dst=(?P<asked>\S+) sport=(?P<port>\d+) dport=(?P<asked_port>\d+).*?"
    r"\bsrc=(?P<endpoint>\S+) dst="
)
NEAR_SECONDS = 2.0
"""How far the node's and the client's moments of the same connection may lie apart on a busy machine."""
_SEEN_WITHIN_SECONDS = 1.0
"""How late the beginning and the end of a task are seen."""


@dataclasses.dataclass(frozen=True)
class Track:
    """A TCP connection as a node's connection tracking has it."""

    client: str
    client_port: int
    asked: str
    asked_port: int
    endpoint: str
    """Who answers: another one than was asked where the node leads the connection elsewhere."""
    seconds: int
    """For how long it is remembered if nothing more is sent."""
    time: float | None = None
    """When it was noted, if the line says so."""


@dataclasses.dataclass(frozen=True)
class Flow:
    """A connection as the node saw it that the client asked: from this port of the client, to this endpoint."""

    time: float
    node: str
    client_port: int
    endpoint: str


@dataclasses.dataclass(frozen=True)
class TaskPlace:
    """A task as the managers know it. The moments are when it was first and last seen to run."""

    task: str
    """Its name, as in `docker service ps --no-trunc`."""
    node: str
    image: str
    addresses: frozenset[str]
    started: float
    finished: float = math.inf


def parse_track(line: str) -> Track | None:
    """Read a line of `conntrack -L`, or of `conntrack -E -o timestamp`."""
    found = _LINE.search(line)
    return found and Track(
        client=found["client"],
        client_port=int(found["port"]),
        asked=found["asked"],
        asked_port=int(found["asked_port"]),
        endpoint=found["endpoint"],
        seconds=int(found["seconds"]),
        time=float(found["time"]) if found["time"] else None,
    )


def parse_flow(line: str, node: str) -> Flow | None:
    """Read a line of `conntrack -E -o timestamp`."""
    track = parse_track(line)
    if track is None or track.time is None:
        return None
    return Flow(track.time, node, track.client_port, track.endpoint)


def trace(
    records: Iterable[ClientRecord],
    flows: Iterable[Flow],
    tasks: Sequence[TaskPlace],
    nodes: Mapping[str, str],
    *,
    is_on_node: bool,
) -> dict[str, TaskPlace]:
    """Find the task of each request, by the request's id. Those that nothing tells of are left out.

    `nodes` are the names of the nodes by their addresses; `is_on_node` says that the port leads to a task on the node.
    """
    by_client: dict[tuple[str, int], list[Flow]] = defaultdict(list)
    for flow in sorted(flows, key=lambda each: each.time):
        by_client[flow.node, flow.client_port].append(flow)
    opened: dict[str, float] = {}
    found = {}
    for record in records:
        node = nodes.get(record.target.rpartition(":")[0])
        if node is None:
            continue
        moment = record.connected or record.scheduled + record.lateness
        if record.connection is not None:
            moment = opened.setdefault(record.connection, moment)
        if is_on_node:
            # Between two tasks nobody has the port.
            here = (task for task in tasks if task.node == node)
            reached = [task for task in here if task.finished + _SEEN_WITHIN_SECONDS >= moment]
        else:
            nearest = _nearest(moment, by_client.get((node, record.local_port or 0), ()))
            reached = [task for task in tasks if nearest is not None and nearest.endpoint in task.addresses]
        if (place := _at(moment, reached)) is not None:
            found[record.request_id] = place
    return found


def _nearest(moment: float, flows: Sequence[Flow]) -> Flow | None:
    """Clients use their ports again."""
    at = bisect_left(flows, moment, key=lambda each: each.time)
    near = [flow for flow in flows[max(0, at - 1) : at + 1] if abs(flow.time - moment) <= NEAR_SECONDS]
    return min(near, key=lambda each: abs(each.time - moment), default=None)


def _at(moment: float, tasks: Iterable[TaskPlace]) -> TaskPlace | None:
    """The one of these that ran at the moment, or the last one before it: addresses are used again."""
    begun = [task for task in tasks if task.started - _SEEN_WITHIN_SECONDS <= moment]
    return max(begun, key=lambda each: (each.finished >= moment, each.started), default=None)
