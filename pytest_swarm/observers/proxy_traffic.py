"""What becomes of requests that go through a proxy: whether they come to the service, and whether to ended tasks.

Most services keep no log that would tell, and a proxy may answer by itself: the tasks' counters of packets tell.

Our nodes answer at the addresses of ended tasks for half a minute, for proxies that look for tasks now and then. One
that never looks again loses everything after that: a load that ended earlier would find no fault in it.
"""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Iterable, Mapping, Set
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.connection_tracking import parse_track
from pytest_swarm.analysis.reachability import Arrivals
from pytest_swarm.cluster.conditions import is_running
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.load.launcher import has_local_network
from swarm_loadgen.record import UNSENT, ClientRecord

if TYPE_CHECKING:
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.load.generator import LoadGenerator
    from pytest_swarm.providers.local import Cluster

_LOOPBACK = "lo"
LONGEST_SECONDS = 35.0
"""By then nobody answers at the addresses any more, and it shows in the losses."""
_PAUSE_SECONDS = 2.0
"""Not much longer: now and then a proxy asks whether a connection that it does not use is still there."""
_ENOUGH_REQUESTS = 5
"""So many without a sign of it show that a proxy asks no ended task. It may know other addresses, too."""

Connections = Mapping[tuple[str, int, str, int], int]
"""Each connection with its addresses and ports: how many seconds the kernel remembers it if nothing is sent."""


@dataclasses.dataclass(frozen=True)
class Look:
    """What was seen at a moment of a load that goes on."""

    moment: float
    requests: int
    """How many had ended by then."""
    connections: Connections
    """Those to ended tasks that others answer."""


def wait_while_sent_to_ended(cluster: Swarm, service: Service, traffic: LoadGenerator) -> bool | None:
    """Wait until nobody sends to ended tasks of the service; whether somebody still does after the longest wait.

    None: a node did not tell, too few requests have ended meanwhile, or the load is over, so that is not known.
    """
    if cluster.engine.name == "docker":
        return False  # it answers for no ended task, so what is sent there is lost already
    errors: tuple[type[Exception], ...] = (*engine_errors(), RuntimeError)
    try:
        ended = addresses_of_ended(service.tasks())
        if not ended:
            return False
        if has_local_network(cluster):
            return _wait_for_proof(cluster, ended, traffic)
    except errors:
        return None
    # Nobody can ask its nodes. After the longest wait the losses tell.
    deadline = time.monotonic() + LONGEST_SECONDS
    while time.monotonic() < deadline:
        if traffic.has_ended():
            return None
        time.sleep(_PAUSE_SECONDS)
    return False


def _wait_for_proof(cluster: Cluster, ended: Set[str], traffic: LoadGenerator) -> bool | None:
    nodes = [node for node in cluster.nodes if not node.is_down]

    def look() -> Look:
        moment, requests = time.monotonic(), traffic.reader.counts().total()
        tables = pool.map(lambda node: node.read_command(["conntrack", "-L", "-p", "tcp"]), nodes)
        return Look(moment, requests, {key: left for table in tables for key, left in taken_over(table, ended).items()})

    with ThreadPoolExecutor(len(nodes)) as pool:
        first = look()
        deadline = first.moment + LONGEST_SECONDS
        while True:
            time.sleep(_PAUSE_SECONDS)
            last = look()
            if traffic.has_ended():
                return None  # perhaps since the first moment of the pause
            is_used = is_used_between(first, last)
            if is_used is False or last.moment >= deadline:
                return is_used
            if is_used:
                first = last


def addresses_of_ended(tasks: Iterable[Mapping[str, Any]]) -> Set[str]:
    """The addresses that tasks had and no running one has."""
    running: set[str] = set()
    ended: set[str] = set()
    for task in tasks:
        addresses = (each for one in task.get("NetworksAttachments") or () for each in one.get("Addresses") or ())
        (running if is_running(task) else ended).update(each.partition("/")[0] for each in addresses)
    return ended - running


def taken_over(table: str, ended: Set[str]) -> Connections:
    """By `conntrack -L`: the connections to ended tasks that others answer."""
    tracks = (track for line in table.splitlines() if (track := parse_track(line)))
    return {
        (track.client, track.client_port, track.asked, track.asked_port): track.seconds
        for track in tracks
        if track.asked in ended and track.endpoint != track.asked
    }


def is_used_between(first: Look, last: Look) -> bool | None:
    """Whether any connection is new, or has carried something since; None if too few requests came to tell.

    Proxies also keep unused connections. The kernel remembers such a one for as much less time as has passed; one that
    waits for an answer, for minutes instead of days.
    """
    passed = last.moment - first.moment
    for key, seconds in last.connections.items():
        before = first.connections.get(key)
        if before is None or abs(before - passed - seconds) > passed / 2:
            return True
    return False if last.requests - first.requests >= _ENOUGH_REQUESTS else None


class ArrivalCounter:
    """Counts between `start` and `finish`, on nodes of the tests' own: others show no counters."""

    def __init__(self, cluster: Swarm, service: Service) -> None:
        self._cluster = cluster
        self._service = service
        self._began = 0.0
        self._before: Mapping[str, int] | None = None

    def start(self) -> None:
        """Read the counters for the first time."""
        self._before = self._packets()
        self._began = time.time()

    def finish(self, records: Iterable[ClientRecord]) -> Arrivals | None:
        """What has come in since `start`, beside what was sent; None where that cannot be read."""
        ended = time.time()
        after = self._packets() if self._before is not None else None
        if self._before is None or after is None:
            return None
        requests = sum(record.request_class != UNSENT and self._began <= record.scheduled < ended for record in records)
        return Arrivals(requests, sum(count - self._before.get(task, 0) for task, count in after.items()))

    def _packets(self) -> Mapping[str, int] | None:
        """How many packets each running task has had from the network; None where any of them cannot be read."""
        if not has_local_network(self._cluster):
            return None
        counts = {}
        errors: tuple[type[Exception], ...] = (*engine_errors(), RuntimeError, KeyError, ValueError)
        try:
            for task in self._service.tasks():
                if is_running(task):
                    process = int(task["Status"]["ContainerStatus"]["PID"])
                    table = self._cluster.node_of(task).read_command(["cat", f"/proc/{process}/net/dev"])
                    counts[str(task["ID"])] = packets_in(table)
        except errors:
            return None
        return counts


def packets_in(table: str) -> int:
    """How many packets came in from outside, by the kernel's table of interfaces."""
    rows = [line.partition(":") for line in table.splitlines()]
    return sum(int(counts.split()[1]) for name, colon, counts in rows if colon and name.strip() != _LOOPBACK)
