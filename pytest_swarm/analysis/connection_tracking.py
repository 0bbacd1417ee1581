"""Finds the task that handled each request from conntrack data, for services that do not log requests. Pure.

A connection is identified by its client port, its node and the time when it was opened. A port that is published in
host mode can only lead to a task on that node.
"""

from __future__ import annotations

import dataclasses
import math
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from swarm_loadgen.record import ClientRecord

_LINE = re.compile(
    r"(?:\[(?P<time>[0-9.]+)\].*?)?\btcp +6 +(?P<seconds>\d+) .*?"
    r"\bsrc=(?P<client>\S+) dst=(?P<asked>\S+) sport=(?P<port>\d+) dport=(?P<asked_port>\d+).*?"
    r"\bsrc=(?P<endpoint>\S+) dst=(?P<source>\S+) sport=\d+ dport=(?P<source_port>\d+)"
)
_MAX_SKEW_SECONDS = 2.0  # between the times that a node and a client record for one connection, on a busy machine
_UNANSWERED_SECONDS = 120  # the kernel's nf_conntrack_tcp_timeout_syn_sent
_POLL_LAG_SECONDS = 1.0  # the delay until the start or exit of a task is observed


@dataclasses.dataclass(frozen=True)
class ConntrackEntry:
    """One conntrack entry. `asked` is the original destination, and `endpoint` the destination after NAT."""

    client: str
    client_port: int
    asked: str
    asked_port: int
    endpoint: str
    seconds: int
    """The time until the entry expires if the connection stays idle."""
    time: float | None = None


@dataclasses.dataclass(frozen=True)
class Flow:
    """A new connection, as observed by the node that the client connected to."""

    time: float
    node: str
    client_port: int
    endpoint: str


@dataclasses.dataclass(frozen=True)
class TaskPlace:
    """A task as the managers report it, with the times when it was first and last seen running."""

    task: str
    """The task name, as in `docker service ps --no-trunc`."""
    node: str
    image: str
    addresses: frozenset[str]
    started: float
    finished: float = math.inf


def parse_track(line: str) -> ConntrackEntry | None:
    """Parse a line of `conntrack -L` or `conntrack -E -o timestamp`."""
    found = _LINE.search(line)
    return found and ConntrackEntry(
        client=found["client"],
        client_port=int(found["port"]),
        asked=found["asked"],
        asked_port=int(found["asked_port"]),
        endpoint=found["endpoint"],
        seconds=int(found["seconds"]),
        time=float(found["time"]) if found["time"] else None,
    )


def parse_flow(line: str, node: str) -> Flow | None:
    """Parse a line of `conntrack -E -o timestamp`."""
    track = parse_track(line)
    return Flow(track.time, node, track.client_port, track.endpoint) if track and track.time is not None else None


def origins_in(table: str, servers: Collection[str]) -> dict[str, str]:
    """Parse `conntrack -L`; return the address and port of these servers' clients, by those that they see after NAT.

    NAT keeps a port unique only for each server, so one that two of them see for different clients is left out.
    """
    origins = defaultdict(set)
    for entry in filter(None, map(_LINE.search, table.splitlines())):
        if entry["endpoint"] in servers:
            origins[f"{entry['source']}:{entry['source_port']}"].add(f"{entry['client']}:{entry['port']}")
    return {seen: clients.pop() for seen, clients in origins.items() if len(clients) == 1}


def last_attempts(table: str, now: float) -> dict[str, float]:
    """Parse `conntrack -L --state SYN_SENT`; return when each address last left a connection attempt unanswered."""
    attempts: dict[str, float] = {}
    for track in filter(None, map(parse_track, table.splitlines())):
        moment = now - (_UNANSWERED_SECONDS - track.seconds)
        attempts[track.asked] = max(moment, attempts.get(track.asked, moment))
    return attempts


def trace(
    records: Iterable[ClientRecord],
    flows: Iterable[Flow],
    tasks: Sequence[TaskPlace],
    nodes: Mapping[str, str],
    *,
    is_on_node: bool,
) -> dict[str, TaskPlace]:
    """Map request ids to tasks, omitting requests whose task is unknown.

    `nodes` maps addresses to node names. `is_on_node` is true for a port that is published in host mode.
    """
    by_client: dict[tuple[str, int], list[Flow]] = defaultdict(list)
    for flow in sorted(flows, key=lambda flow: flow.time):
        by_client[flow.node, flow.client_port].append(flow)
    opened: dict[str, float] = {}
    found = {}
    for record in records:
        # The target of a user's Locust file is a URL.
        node = nodes.get(record.target.rpartition(":")[0].rpartition("/")[2])
        if node is None:
            continue
        moment = record.connected or record.scheduled + record.lateness
        if record.connection is not None:
            moment = opened.setdefault(record.connection, moment)
        if is_on_node:
            # Between two tasks, nothing listens on the port.
            reached = [task for task in tasks if task.node == node and task.finished + _POLL_LAG_SECONDS >= moment]
        else:
            nearest = _nearest(moment, by_client.get((node, record.local_port or 0), ()))
            reached = [task for task in tasks if nearest is not None and nearest.endpoint in task.addresses]
        if (place := _running_at(moment, reached)) is not None:
            found[record.request_id] = place
    return found


def _nearest(moment: float, flows: Sequence[Flow]) -> Flow | None:
    """Return the flow closest in time: clients reuse their ports, so a port alone does not identify one."""
    at = bisect_left(flows, moment, key=lambda flow: flow.time)
    near = [flow for flow in flows[max(0, at - 1) : at + 1] if abs(flow.time - moment) <= _MAX_SKEW_SECONDS]
    return min(near, key=lambda flow: abs(flow.time - moment), default=None)


def _running_at(moment: float, tasks: Iterable[TaskPlace]) -> TaskPlace | None:
    """Return the task that was running at the time, or else the last one before it: addresses are reused."""
    started = [task for task in tasks if task.started - _POLL_LAG_SECONDS <= moment]
    return max(started, key=lambda place: (place.finished >= moment, place.started), default=None)
