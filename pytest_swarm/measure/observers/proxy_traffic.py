"""Checks whether a proxy forwards requests to the service, and whether it still uses stale upstreams.

Most services do not log their requests, and a proxy may respond by itself, so the tasks' packet counters are read.

Our orchestrator keeps serving the addresses of stopped tasks for 30 s, for proxies that poll for tasks. A proxy
that never refreshes its upstreams loses every request after that, which a shorter load would not detect.
"""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterable, Mapping, Set
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.connection_tracking import parse_track
from pytest_swarm.analysis.reachability import PacketCount
from pytest_swarm.cluster.inspection_errors import inspection_errors
from pytest_swarm.cluster.services.conditions import is_running, task_addresses
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.service_inspection import read_proc
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from swarm_loadgen.record import ANSWERED, LOST_CLASSES, ClientRecord

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.load.generator import LoadGenerator

STALE_TIMEOUT = 35.0
"""After this many seconds a stale address is no longer served, so requests to it are lost."""
_PAUSE_SECONDS = 2.0
"""The time between samples. It is short, because a keep-alive probe on an idle connection looks like traffic."""
_MIN_REQUESTS = 5
"""How many requests must avoid the stale addresses before they count as unused: a proxy may have other upstreams."""
_OUTAGE_SECONDS = 12.0
"""How long to wait while all requests fail. nginx skips failed upstreams for 10 s, and then tries them again."""

Connections = Mapping[tuple[str, int, str, int], int]
"""The remaining conntrack timeout of each connection, by addresses and ports."""


@dataclasses.dataclass(frozen=True)
class TrafficSample:
    """The numbers of successful and of lost requests, and the connections to stale addresses, at one moment."""

    moment: float
    successes: int
    losses: int
    connections: Connections


def wait_for_stale_upstreams(cluster: Swarm, service: Service, traffic: LoadGenerator) -> bool | None:
    """Wait until no proxy sends requests to the service's stopped tasks; return whether one still does at the timeout.

    Returns None if that is unknown: a node could not be read, too few requests succeeded, or the load ended.
    """
    if cluster.engine.name == "docker":
        return False  # Docker does not serve stale addresses, so requests to them are already lost
    try:
        stale = stale_addresses(service.tasks())
        if not stale:
            return False
        if has_local_network(cluster):
            return _wait_until_unused(cluster, stale, traffic)
    except inspection_errors():
        return None
    # These nodes cannot be inspected. After the timeout, stale upstreams show as lost requests.
    with contextlib.suppress(DeadlineExceeded):
        return wait_until(
            lambda: Done(None) if traffic.has_ended() else NotYet("still running"),
            what="the end of the load",
            timeout=STALE_TIMEOUT,
            interval=_PAUSE_SECONDS,
            clock=time.monotonic,
            sleep=time.sleep,
        )
    return False


def _wait_until_unused(cluster: Cluster, stale: Set[str], traffic: LoadGenerator) -> bool | None:
    nodes = [node for node in cluster.nodes if not node.is_down]

    def sample() -> TrafficSample:
        moment = time.monotonic()
        counts = traffic.reader.counts()
        tables = pool.map(lambda node: node.run_command(["conntrack", "-L", "-p", "tcp"]), nodes)
        losses = sum(counts[name] for name in LOST_CLASSES)
        return TrafficSample(moment, counts[ANSWERED], losses, stale_connections("\n".join(tables), stale))

    with ThreadPoolExecutor(len(nodes)) as pool:
        first = sample()
        deadline = first.moment + STALE_TIMEOUT
        was_used = False
        while True:
            time.sleep(_PAUSE_SECONDS)
            last = sample()
            if traffic.has_ended():
                return None  # the load may have been over for the whole pause
            is_used = is_used_between(first, last)
            if is_used is False:
                return False
            if last.moment >= deadline or is_lasting_outage(first, last):
                # Requests to an address that is no longer served fail, and leave no redirected connection.
                has_failed_since_use = was_used and last.losses > first.losses
                return True if is_used or has_failed_since_use else None
            if is_used:
                was_used = True
                first = last


def stale_addresses(tasks: Iterable[Mapping[str, Any]]) -> Set[str]:
    """Return the addresses of stopped tasks that no running task has reused."""
    running: set[str] = set()
    stopped: set[str] = set()
    for task in tasks:
        (running if is_running(task) else stopped).update(task_addresses(task))
    return stopped - running


def stale_connections(table: str, stale: Set[str]) -> Connections:
    """Parse `conntrack -L` for connections to stale addresses that are redirected to other tasks."""
    return {
        (track.client, track.client_port, track.asked, track.asked_port): track.seconds
        for track in map(parse_track, table.splitlines())
        if track and track.asked in stale and track.endpoint != track.asked
    }


def is_used_between(first: TrafficSample, last: TrafficSample) -> bool | None:
    """Whether any connection is new or carried data between the samples; None if there were too few requests.

    An idle connection's conntrack timeout falls by exactly the elapsed time. Traffic resets the timeout, and an
    in-flight request cuts it from days to minutes.
    """
    elapsed = last.moment - first.moment
    for key, seconds in last.connections.items():
        before = first.connections.get(key)
        if before is None or abs(before - elapsed - seconds) > elapsed / 2:
            return True
    return False if last.successes - first.successes >= _MIN_REQUESTS else None


def is_lasting_outage(first: TrafficSample, last: TrafficSample) -> bool:
    """Whether all requests have failed for so long that further samples would show nothing."""
    is_outage = last.successes == first.successes and last.losses > first.losses
    return is_outage and last.moment >= first.moment + _OUTAGE_SECONDS


class ArrivalCounter:
    """Counts the packets that a service's tasks receive between `start` and `finish`. Works on local clusters only."""

    def __init__(self, cluster: Swarm, service: Service) -> None:
        self._cluster = cluster
        self._service = service
        self._began = 0.0
        self._before: Mapping[str, int] | None = None

    def start(self) -> None:
        self._before = self._packets()
        self._began = clock.now()

    def finish(self, records: Iterable[ClientRecord]) -> PacketCount | None:
        """Return the successes and the packets received since `start`; None if the counters cannot be read."""
        ended = clock.now()
        if self._before is None or (after := self._packets()) is None:
            return None
        # A request that timed out in a busy caller says nothing about where that forwards.
        requests = sum(
            record.request_class == ANSWERED and self._began <= record.scheduled < ended for record in records
        )
        packets = sum(count - self._before.get(task, 0) for task, count in after.items())
        return PacketCount(requests, packets, self._listens())

    def _listens(self) -> bool:
        """Return False only if it is certain that no task accepts connections."""
        with contextlib.suppress(*inspection_errors()):
            running = list(filter(is_running, self._service.tasks()))
            tables = (socket_tables(self._cluster, task) for task in running)
            return not running or any(not table or listening_ports(table) for table in tables)
        return True

    def _packets(self) -> Mapping[str, int] | None:
        if has_local_network(self._cluster):
            with contextlib.suppress(*inspection_errors()):
                running = filter(is_running, self._service.tasks())
                return {task["ID"]: packets_in(read_proc(self._cluster, task, "net/dev")) for task in running}
        return None


def packets_in(table: str) -> int:
    """Parse /proc/net/dev for the number of packets received, excluding loopback."""
    rows = [line.partition(":") for line in table.splitlines()]
    return sum(int(counts.split()[1]) for name, colon, counts in rows if colon and name.strip() != "lo")
