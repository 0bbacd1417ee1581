"""The scenarios of the benchmark: an event, the kind of service and the traffic. Pure."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterator, Mapping
from enum import StrEnum

from pytest_swarm.analysis.budget import AUDIT_KEYS
from pytest_swarm.cluster.services.service_options import Order

_QUORUM_AFTER_A_LOSS = 3


class Event(StrEnum):
    """What happens to the service while the load runs."""

    UPDATE = "update"
    SCALE = "scale up and back"
    SCALE_UP = "scale up"
    SCALE_DOWN = "scale down"
    DRAIN = "drain"
    NETWORK = "network change"
    FAILOVER = "leader without tasks killed, then scale up"
    TASK_KILLED = "task killed"
    WORKER_KILLED = "worker killed"
    LEADER_KILLED = "leader killed"
    ENGINE_KILLED = "engine killed"

    @property
    def kills_leader(self) -> bool:
        return self in (Event.FAILOVER, Event.LEADER_KILLED)


class TrafficKind(StrEnum):
    """The kind of requests that clients send."""

    FRESH = "connection per request"
    KEEP_ALIVE = "keep-alive"
    POST = "POST"
    STREAMING = "streaming"


@dataclasses.dataclass(frozen=True)
class Scenario:
    """The defaults are the article's service. Times are seconds; `grace` None is the orchestrator's default of 10."""

    event: Event = Event.UPDATE
    order: Order = "stop-first"
    parallelism: int = 1
    delay: float = 0.0
    grace: float | None = None
    healthcheck: bool = False
    graceful: bool = False
    listens_after: float = 0.0
    responds_after: float = 1.0
    traffic: TrafficKind = TrafficKind.FRESH
    replicas: int = 3
    uses_one_node: bool = False
    watches_dns: bool = False
    issue: str = ""
    """The upstream issue (moby/moby) that it reproduces."""

    @property
    def description(self) -> str:
        """The event, and what differs from the defaults."""
        return ", ".join([self.event, *(words for words, is_notable in self._notable() if is_notable)])

    def _notable(self) -> Iterator[tuple[str, bool]]:
        yield self.order, self.order != "stop-first"
        yield f"parallelism {self.parallelism}", self.parallelism != 1
        yield f"delay {self.delay:g} s", self.delay != 0
        yield f"grace {self.grace or 0:g} s", self.grace is not None
        yield "healthcheck", self.healthcheck
        yield "graceful shutdown", self.graceful
        yield f"listens after {self.listens_after:g} s", self.listens_after != 0
        yield f"responds after {self.responds_after:g} s", self.responds_after != 1
        yield str(self.traffic), self.traffic is not TrafficKind.FRESH
        yield f"drain timeout {self.drain_timeout or 0:g} s", self.drain_timeout is not None
        yield "1 replica" if self.replicas == 1 else f"{self.replicas} replicas", self.replicas != 3
        yield "all requests to one node", self.uses_one_node
        yield "DNS queries on every node", self.watches_dns

    @property
    def users(self) -> int:
        """More users for slow requests, because each user waits for a response before its next request."""
        return 10 if self.responds_after <= 1 else 30

    @property
    def drain_timeout(self) -> float | None:
        """How long open connections may delay a task's stop on `swarmd`; None is the default of 60.

        Keep-alive clients never close a busy connection, so every drain ends at this timeout. Services with such
        clients set it slightly above their longest request.
        """
        return 3.0 + math.ceil(self.responds_after) if self.traffic is TrafficKind.KEEP_ALIVE else None

    @property
    def peak_replicas(self) -> int:
        if self.event is Event.FAILOVER:
            return self.replicas + 1
        return self.replicas * (2 if self.event in (Event.SCALE, Event.SCALE_UP) else 1)

    def measures(self, key: str) -> bool:
        """Whether a run of this scenario has a value for this budget key."""
        if key == "failover":
            return self.event.kills_leader
        if key.startswith("dns_"):
            return self.watches_dns
        return key not in AUDIT_KEYS and not key.startswith(("websocket", "stream", "downtime."))


DEFAULT: Mapping[str, Scenario] = {
    "article": Scenario(uses_one_node=True),
    "graceful": Scenario(healthcheck=True, graceful=True, listens_after=1.0),
    "scaling": Scenario(event=Event.SCALE, listens_after=1.0, replicas=2),
    "dns": Scenario(watches_dns=True, replicas=2),
    "failover": Scenario(event=Event.FAILOVER, replicas=2),
}
"""The scenarios that run unless the user names others."""

MATRIX: Mapping[str, Scenario] = {
    "update": Scenario(),
    "start-first": Scenario(order="start-first", issue="38841"),
    "slow-start": Scenario(listens_after=0.2, issue="30321"),
    "all-at-once": Scenario(listens_after=1.0, parallelism=3),
    "short-grace": Scenario(responds_after=5.0, grace=2.0, issue="30321"),
    "one-replica": Scenario(replicas=1, order="start-first", issue="29148"),
    "keep-alive": Scenario(traffic=TrafficKind.KEEP_ALIVE, responds_after=0.1, graceful=True, issue="26672"),
    "post": Scenario(traffic=TrafficKind.POST, healthcheck=True, listens_after=5.0, replicas=1, order="start-first"),
    "streaming": Scenario(traffic=TrafficKind.STREAMING, delay=2.0, issue="44815"),
    "scale-up": Scenario(event=Event.SCALE_UP, listens_after=1.0, replicas=2, issue="41896"),
    "scale-down": Scenario(event=Event.SCALE_DOWN, responds_after=5.0, issue="24531"),
    "drain": Scenario(event=Event.DRAIN, issue="34139"),
    "network": Scenario(event=Event.NETWORK),
    "task-killed": Scenario(event=Event.TASK_KILLED),
    "worker-killed": Scenario(event=Event.WORKER_KILLED),
    "leader-killed": Scenario(event=Event.LEADER_KILLED, issue="34111"),
    "engine-killed": Scenario(event=Event.ENGINE_KILLED),
    "ten-replicas": Scenario(replicas=10, parallelism=3, issue="41896"),
    "slow-requests": Scenario(responds_after=15.0, order="start-first", replicas=1),
}
"""Every value of every dimension, and the upstream issues that they reproduce."""

SCENARIOS: Mapping[str, Scenario] = {**DEFAULT, **MATRIX}


def obstacle(scenario: Scenario, nodes: int, managers: int, *, has_mesh: bool) -> str:
    """Return why such a cluster cannot run the scenario, or an empty string."""
    event = scenario.event
    if event.kills_leader and managers < _QUORUM_AFTER_A_LOSS:
        return f"a new leader needs {_QUORUM_AFTER_A_LOSS} managers, not {managers}"
    if event is Event.WORKER_KILLED and nodes == managers:
        return "every node is a manager, so there is no worker to kill"
    loses_node = event.kills_leader or event in (Event.DRAIN, Event.WORKER_KILLED)
    # A host port admits one task per node.
    needed = loses_node + (1 if has_mesh else scenario.peak_replicas + (scenario.order == "start-first"))
    if needed <= nodes:
        return ""
    return ("" if has_mesh else "in host mode each task needs its own node, so ") + f"it needs {needed} nodes"
