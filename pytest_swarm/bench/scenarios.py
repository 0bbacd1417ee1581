"""The scenarios of the benchmark: an event, the kind of service and the traffic. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Literal

from pytest_swarm.analysis.metrics import AUDIT_KEYS, MIN_REPLICAS_KEY, UNEXPECTED_KEY, UNRECOVERED_KEY, VIOLATIONS_KEY
from pytest_swarm.bench.images import OwnImages
from pytest_swarm.bench.random_plans import describe_plan
from pytest_swarm.cluster.services.service_options import Order
from pytest_swarm.plans.plan import UpdatePlan

_QUORUM_AFTER_A_LOSS = 3
_START_SECONDS = 4.0
"""Long enough to see that a replacement is starting, and to disturb the update, on a busy machine."""
_START_SECONDS_FOR_FAILOVER = 25.0
"""Docker elects a leader in 10 to 20 s, and the replacement must still be starting then."""
_UPDATE_SECONDS = 300.0
_STUCK_SECONDS = 60.0
"""An update of the sample service is stuck if it takes this much longer than the starts of its tasks."""
_FAILURE_MARGIN_SECONDS = 20.0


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


class DisturbanceKind(StrEnum):
    """What happens during an update. The values are the first part of a scenario's name."""

    NONE = "undisturbed"
    LEADER_KILLED = "leader-killed"
    LEADER_ISOLATED = "leader-isolated"
    LEADER_DEMOTED = "leader-demoted"
    WORKER_KILLED = "worker-killed"
    WORKER_DRAINED = "worker-drained"
    SCALED_UP = "scaled-up"
    SCALED_DOWN = "scaled-down"
    SECOND_UPDATE = "second-update"
    ROLLBACK = "rollback"


_FAILOVERS = (DisturbanceKind.LEADER_KILLED, DisturbanceKind.LEADER_ISOLATED)
_OF_LEADER = (*_FAILOVERS, DisturbanceKind.LEADER_DEMOTED)
_OF_WORKER = (DisturbanceKind.WORKER_KILLED, DisturbanceKind.WORKER_DRAINED)


class TrafficKind(StrEnum):
    """The kind of requests that clients send."""

    FRESH = "connection per request"
    KEEP_ALIVE = "keep-alive"
    LOCUSTFILE = "a Locust file with keep-alive connections and pauses"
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
    disturbance: DisturbanceKind | None = None
    """None outside the matrix of disturbed updates, whose control has `DisturbanceKind.NONE`."""
    gets_healthy: bool = True
    """Whether the new version of a disturbed update does."""
    images: OwnImages | None = None
    """None for the sample service."""
    plan: UpdatePlan | None = None
    """Only a random scenario has a plan, which then replaces the other fields."""
    seed: int = 0

    def with_images(self, images: OwnImages) -> Scenario:
        """Return the scenario for a user's images, which bring their own healthcheck and shutdown."""
        scenario = dataclasses.replace(self, images=images, healthcheck=False, graceful=False)
        if self.disturbance is None or images.has_healthcheck:
            return scenario
        return dataclasses.replace(scenario, delay=self.start_seconds)

    @property
    def sample_feature(self) -> str:
        """What the scenario needs of the sample service; empty if it can run on any images."""
        if self.plan is not None:
            return "versions that start slowly or crash"
        if self.disturbance is not None:
            return "" if self.gets_healthy else "a version that never gets healthy"
        needs = {
            "a streaming route": self.traffic is TrafficKind.STREAMING,
            "a route for POST": self.traffic is TrafficKind.POST,
            "the route of the Locust file": self.traffic is TrafficKind.LOCUSTFILE,
            "a healthcheck command": self.healthcheck,
            "a slow start": self.listens_after != 0,
            "a set response time": self.responds_after != 1,
            "a graceful shutdown": self.graceful,
        }
        return next((feature for feature, is_needed in needs.items() if is_needed), "")

    @property
    def description(self) -> str:
        """The event, and what differs from the defaults."""
        if self.plan is not None:
            return describe_plan(self.plan)
        return ", ".join([self.event, *(words for words, is_notable in self._notable() if is_notable)])

    def _notable(self) -> Iterator[tuple[str, bool]]:
        if self.disturbance is not None:
            yield self._disturbance_words, True
            yield f"new version starts in {self.start_seconds:g} s", self.gets_healthy and self.images is None
            yield "new version never gets healthy", not self.gets_healthy
        yield self.order, self.order != "stop-first"
        yield f"parallelism {self.parallelism}", self.parallelism != 1
        yield f"delay {self.delay:g} s", self.delay != 0
        yield f"grace {self.grace or 0:g} s", self.grace is not None
        yield "healthcheck", self.healthcheck
        yield "graceful shutdown", self.graceful
        yield f"listens after {self.listens_after:g} s", self.listens_after != 0
        yield f"responds after {self.responds_after:g} s", self.responds_after != 1
        yield str(self.traffic), self.traffic is not TrafficKind.FRESH
        yield "1 replica" if self.replicas == 1 else f"{self.replicas} replicas", self.replicas != 3
        yield "all requests to one node", self.uses_one_node
        yield "DNS queries on every node", self.watches_dns

    @property
    def _disturbance_words(self) -> str:
        words = str(self.disturbance).replace("-", " ")
        if self.disturbance is DisturbanceKind.NONE:
            return words
        if self.moment == "starting":
            return f"{words} while a replacement is starting"
        return f"{words} between two batches (the image has no healthcheck)"

    @property
    def moment(self) -> Literal["starting", "between-batches"]:
        """When the disturbance comes. Without a healthcheck, a task is starting for too short a time."""
        return "starting" if self.images is None or self.images.has_healthcheck else "between-batches"

    @property
    def start_seconds(self) -> float:
        """How long a disturbed update stays at its moment: the sample service's start, or else the delay."""
        return _START_SECONDS_FOR_FAILOVER if self.replaces_leader else _START_SECONDS

    @property
    def is_expected_to_fail(self) -> bool:
        """Whether the service cannot converge. After a rollback it must, whatever the new version was."""
        return not self.gets_healthy and self.disturbance is not DisturbanceKind.ROLLBACK

    @property
    def may_stay_unfinished(self) -> bool:
        """Whether an update that fails or gets stuck is a result. Without a disturbance, a healthy one must end."""
        return self.is_expected_to_fail or self.disturbance not in (None, DisturbanceKind.NONE)

    @property
    def update_timeout(self) -> float:
        """The limit of each wait of a disturbed update. One that must fail has time for two attempts to start."""
        if self.is_expected_to_fail:
            return 2 * self.start_seconds + _FAILURE_MARGIN_SECONDS
        return _UPDATE_SECONDS if self.images else (self.peak_replicas + 1) * self.start_seconds + _STUCK_SECONDS

    @property
    def replaces_leader(self) -> bool:
        return self.event.kills_leader or self.disturbance in _OF_LEADER

    @property
    def needs_worker(self) -> bool:
        return self.event is Event.WORKER_KILLED or self.disturbance in _OF_WORKER

    @property
    def users(self) -> int:
        """More users for slow requests, because each user waits for a response before its next request."""
        return 10 if self.responds_after <= 1 else 30

    @property
    def peak_replicas(self) -> int:
        if self.event is Event.FAILOVER or self.disturbance is DisturbanceKind.SCALED_UP:
            return self.replicas + 1
        return self.replicas * (2 if self.event in (Event.SCALE, Event.SCALE_UP) else 1)

    def measures(self, key: str) -> bool:
        """Whether a run of this scenario has a value for this budget key."""
        if key in (UNEXPECTED_KEY, UNRECOVERED_KEY):
            return key == UNEXPECTED_KEY or self.plan is not None
        if key == "failover":
            return self.event.kills_leader or self.disturbance in _FAILOVERS
        if key == VIOLATIONS_KEY:
            return self.event in (Event.UPDATE, Event.NETWORK, Event.LEADER_KILLED)
        if key == MIN_REPLICAS_KEY:
            return True
        if key.startswith("dns_"):
            return self.watches_dns
        return key not in AUDIT_KEYS and not key.startswith(("websocket", "stream", "downtime."))


def _disturbed(disturbance: DisturbanceKind, order: Order, gets_healthy: bool) -> Scenario:
    """Two replicas are the quickest. Where the disturbance removes one, a third lets the service keep serving."""
    removes_replica = disturbance in (*_OF_WORKER, DisturbanceKind.SCALED_DOWN)
    return Scenario(
        disturbance=disturbance,
        order=order,
        gets_healthy=gets_healthy,
        healthcheck=True,
        graceful=True,
        replicas=3 if removes_replica else 2,
    )


_ORDERS: Mapping[str, Order] = {"stop": "stop-first", "start": "start-first"}
_VERSIONS = {"good": True, "bad": False}

DISTURBED: Mapping[str, Scenario] = {
    f"{disturbance}.{order}.{version}": _disturbed(disturbance, _ORDERS[order], _VERSIONS[version])
    for disturbance, order, version in itertools.product(DisturbanceKind, _ORDERS, _VERSIONS)
}
"""Every disturbance of an update, in both orders, with a new version that gets healthy and one that never does."""

DEFAULT: Mapping[str, Scenario] = {
    "article": Scenario(uses_one_node=True),
    "locust": Scenario(traffic=TrafficKind.LOCUSTFILE),
    "graceful": Scenario(healthcheck=True, graceful=True, listens_after=1.0),
    "scaling": Scenario(event=Event.SCALE, listens_after=1.0, replicas=2),
    "dns": Scenario(watches_dns=True, replicas=2),
    "failover": Scenario(event=Event.FAILOVER, replicas=2),
    **{name: DISTURBED[name] for name in ("scaled-up.stop.good", "leader-killed.stop.good")},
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

SCENARIOS: Mapping[str, Scenario] = {**DEFAULT, **MATRIX, **DISTURBED}


def obstacle(scenario: Scenario, nodes: int, managers: int, *, has_mesh: bool) -> str:
    """Return why such a cluster cannot run the scenario, or an empty string."""
    if scenario.replaces_leader and managers < _QUORUM_AFTER_A_LOSS:
        return f"a new leader needs {_QUORUM_AFTER_A_LOSS} managers, not {managers}"
    if scenario.needs_worker and nodes == managers:
        return "every node is a manager, so there is no worker to kill or drain"
    loses_node = scenario.replaces_leader or scenario.needs_worker or scenario.event is Event.DRAIN
    # A host port admits one task per node.
    needed = loses_node + (1 if has_mesh else scenario.peak_replicas + (scenario.order == "start-first"))
    if needed <= nodes:
        return ""
    return ("" if has_mesh else "in host mode each task needs its own node, so ") + f"it needs {needed} nodes"
