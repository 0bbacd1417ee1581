"""Builds one lost request in its circumstances, from a few settings."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence
from dataclasses import replace

from pytest_swarm.analysis.causes import circumstances
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.proxies import TRAEFIK
from pytest_swarm.analysis.causes.proxy_config import Routing
from pytest_swarm.analysis.causes.service_facts import TaskFacts
from pytest_swarm.analysis.causes.traffic import Traffic
from pytest_swarm.analysis.causes.upstream_errors import Failure, UpstreamError
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from swarm_loadgen.record import Shape
from tests.unit.pytest_swarm.analysis.losses import TWO, UPDATE
from tests.unit.pytest_swarm.books import received, record

OLD = TaskLifetime(1, 0.0, 25.0, task="old")
NEW = TaskLifetime(1, 26.0, math.inf, task="new")
OTHER = TaskLifetime(2, 0.0, math.inf, task="other")
CRASHED = replace(OLD, has_failed=True)
WITHDRAWN = replace(OLD, stop_requested=22.0, finished=35.0)
FAULT = Operation("n2 paused", 20.0, 40.0, is_fault=True)
MIGRATION = Operation("migration", 20.0, 40.0)
REFUSED = {"outcome": "refused", "stage": "connect"}


@dataclasses.dataclass(frozen=True)
class Scene:
    """One lost request. By default, an update from 20 s to 40 s replaces one of two tasks at 25 s."""

    at: float = 28.0
    seconds: float = 0.5
    outcome: str | int = "reset"
    """A request class, or a status."""
    stage: str = "head"
    status: int | None = None
    task: str = ""
    reused: bool = False
    local_port: int | None = None
    """If it is set, all requests use one connection."""
    log: Sequence[int] = ()
    """The requests in the service's log: 0 is the lost one."""
    others: Sequence[tuple[float, str, str | int]] = ((1.0, "", "answered"), (70.0, "", "answered"))
    """The time, the task and the outcome of each further request."""
    tasks: Sequence[TaskLifetime] = (OLD, NEW, OTHER)
    operations: Sequence[Operation] = (UPDATE,)
    skew: Cause | None = None
    users_started: float | None = None
    shape: Shape | None = None
    warmed_up: float = -math.inf


def loss_in(settings: dict) -> circumstances.Loss:
    """The settings are fields of `Scene` and of `ServiceFacts`."""
    scene = Scene(**{name: value for name, value in settings.items() if name in Scene.__annotations__})
    facts = replace(TWO, **{name: value for name, value in settings.items() if name not in Scene.__annotations__})
    if facts.has_healthcheck and facts.stops is ADDRESSES:
        facts = replace(facts, stops={name: replace(task, healthcheck=("true",)) for name, task in ADDRESSES.items()})
    records = []
    led_to = {}
    for number, (at, task, outcome) in enumerate([(scene.at, scene.task, scene.outcome), *scene.others]):
        status = outcome if isinstance(outcome, int) else None
        request = record(number, "http-error" if status else outcome, at=at, seconds=0.1 if number else scene.seconds)
        records.append(replace(request, status=status, local_port=scene.local_port, connected=0.0))
        if task:
            led_to[request.request_id] = TaskPlace(f"web.1.{task}", "n1", "shop:1", frozenset(), 0.0)
    records[0] = replace(records[0], stage=scene.stage, reused=scene.reused, status=scene.status or records[0].status)
    records[0].shape = scene.shape
    events = [received(number, task=f"web.1.{scene.task if number == 0 else 'x'}") for number in scene.log]
    ledger = balance(records, events, split_into_phases(0.0, 99.0, scene.operations), len(records), led_to)
    ledger = replace(ledger, users_started=scene.users_started, untouched_until=scene.warmed_up)
    lost_id = records[0].request_id
    run = circumstances.Circumstances(Traffic(ledger), scene.tasks, facts, {lost_id: scene.skew} if scene.skew else {})
    return circumstances.Loss(next(entry for entry in ledger.entries if entry.record.request_id == lost_id), run)


class Cases(dict):
    """A scene's settings, a cause, and whether the scene shows that cause, by the name of the case."""

    def __init__(self, **common) -> None:
        self._common = common

    def add(self, name: str, scene: dict, cause: Cause, **variants: dict) -> None:
        """Each variant changes the scene. It refutes the cause, unless it names the one that it shows."""
        for variant, changes in ({"plain": {"cause": cause}} | variants).items():
            settings = self._common | scene | changes
            self[f"{name}-{variant}"] = (settings, settings.pop("cause", cause), "cause" in changes)


NEW_SERVES = [(32.0, "new", "answered")]
BOTH_SERVE = [(1.0, "old", "answered"), *NEW_SERVES]
PROXIED = {"outcome": 502, "is_proxied": True}
BY_NAME = {"routing": Routing(finds_tasks=False)}
ADDRESSES = {name: TaskFacts(addresses=frozenset({name})) for name in ("old", "new", "other")}
NOT_RECONNECTED = {"stale_addresses": [], "is_lost_to_caller": True, "others": []}
WAITED = {"outcome": "timed-out", "at": 24.0, "seconds": 8.0, "task": "", "has_healthcheck": True}
IN_GAP = {"at": 25.2, "replicas": 1, "tasks": [OLD, NEW]}
NO_ROUTE = IN_GAP | {"outcome": 404, "proxy": TRAEFIK, "shape": Shape(first_words="404 page not found")}


def logged(failure: Failure, upstream: str = "", at: float = 28.0, seconds: float = 0.5) -> dict:
    """The proxy logs the loss. Each task's address is its name."""
    errors = [UpstreamError(at + seconds, failure, upstream)]
    return PROXIED | {"at": at, "seconds": seconds, "upstream_errors": errors, "stops": ADDRESSES}
