"""The CPU time of a diagnosis, by the number of requests and by the number of services that are down.

The runs are generated: a web service loses a fifth of its requests while an update replaces all of its callees at once.
"""

from __future__ import annotations

import dataclasses
import gc
import math
import random
import statistics
import time
from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import pytest

from pytest_swarm.analysis.causes.causes import Cause, LossCause, ObservedService, ServiceFacts, find_causes
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.phases import Operation, operations_in, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime
from pytest_swarm.checks.release.judging.judge import judge
from pytest_swarm.checks.release.judging.views import audit_from
from pytest_swarm.checks.release.observers.timeline import state_at
from pytest_swarm.checks.release.probes.locust.control import observe_load
from pytest_swarm.checks.release.probes.locust.responses import Responses
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, ClientRecord
from tests.benchmarks.result_log import print_uncaptured
from tests.unit.pytest_swarm.books import record

pytestmark = pytest.mark.benchmark

REPEATS = 3
SECONDS = 100.0
DOWN_SINCE = 40.0
DOWN_UNTIL = 60.0
ROUTES = ("/", "/cart", "/search", "/items/{id}", "/orders/{id}")
Costs = dict[tuple[int, int], float]
"""CPU seconds, by the number of requests and of services that are down."""


class Run(NamedTuple):
    ledger: Ledger
    web: ObservedService
    callees: Sequence[ObservedService]


def diagnose(run: Run) -> Sequence[LossCause]:
    """Do the work that is measured."""
    by_state = defaultdict(list)
    operations = operations_in(run.ledger.phases)
    for entry in run.ledger.entries:
        by_state[state_at(entry.record.scheduled, operations)].append(entry.record)
    responses = Responses()
    rows = []
    for state, records in by_state.items():
        responses.add(state, records)
        rows += observe_load(state, records)
    audit_from(judge([*rows, *responses.rows(status_only=False)]))
    return find_causes(run.ledger, *run.web, others=run.callees)


def request_at(sent: float, number: int, rng: random.Random) -> ClientRecord:
    is_lost = DOWN_SINCE <= sent < DOWN_UNTIL
    request = record(number, HTTP_ERROR if is_lost else ANSWERED, at=sent, seconds=rng.lognormvariate(-3.5, 0.7))
    path = rng.choice(ROUTES).format(id=rng.randrange(1000))
    return dataclasses.replace(request, path=path, status=500 if is_lost else 200)


def replaced_callee(name: str, rng: random.Random) -> ObservedService:
    """Return a service whose only task stops first. The new one starts shortly before the losses end."""
    withdrawn = DOWN_SINCE + rng.uniform(0.0, 0.5)
    old = TaskLifetime(1, -10.0, withdrawn + rng.uniform(2.0, 2.5), stop_requested=withdrawn, task=f"{name}-old")
    new = TaskLifetime(1, DOWN_UNTIL - rng.uniform(0.2, 2.0), math.inf, task=f"{name}-new")
    facts = ServiceFacts(1, "stop-first", has_healthcheck=False, name=name)
    return [old, new], dataclasses.replace(facts, is_measured=False, is_proxied=True, caller="web")


def generate(requests: int, services: int) -> Run:
    rng = random.Random(0)
    times = sorted(rng.uniform(0.0, SECONDS) for _ in range(requests))
    records = [request_at(sent, number, rng) for number, sent in enumerate(times)]
    update = Operation("update", DOWN_SINCE - 1.0, DOWN_UNTIL + 5.0)
    ledger = balance(records, [], split_into_phases(0.0, SECONDS, [update]), requests)
    names = [f"api{number}" for number in range(services)]
    tasks = [TaskLifetime(slot, -10.0, math.inf, task=f"web-{slot}") for slot in (1, 2)]
    facts = ServiceFacts(2, "start-first", has_healthcheck=True, is_entrance=True, callees=frozenset(names))
    return Run(ledger, (tasks, facts), [replaced_callee(name, rng) for name in names])


def cpu_seconds(run: Run) -> float:
    """Time one diagnosis, and check that it explains every loss and names every callee."""
    # A ledger caches what it derives, so each repeat gets a new one.
    fresh = run._replace(ledger=dataclasses.replace(run.ledger))
    gc.collect()
    started = time.process_time()
    causes = diagnose(fresh)
    seconds = time.process_time() - started
    assert sum(found.count for found in causes) == len(run.ledger.losses)
    named = {(each.service, each.cause) for found in causes for each in (found, *found.hidden)}
    assert named == {(facts.name, Cause.ONE_REPLICA) for _, facts in run.callees}
    return seconds


@pytest.fixture(scope="module")
def costs(pytestconfig: pytest.Config) -> Costs:
    """The median of each size. The sizes alternate, so that a busy machine slows all alike."""
    sizes = [(requests, services) for services in (1, 28) for requests in (10_000, 100_000)]
    runs = {size: generate(*size) for size in sizes}
    rounds = [{size: cpu_seconds(run) for size, run in runs.items()} for _ in range(REPEATS)]
    medians = {size: statistics.median(times[size] for times in rounds) for size in sizes}
    for (requests, services), seconds in medians.items():
        print_uncaptured(pytestconfig, f"{requests:,} requests, {services} down: {seconds:.3f} s")
    return medians


@pytest.mark.parametrize("services", [1, 28])
def test_ten_times_the_requests_take_at_most_twelve_times_as_long(costs: Costs, services: int) -> None:
    assert costs[100_000, services] / costs[10_000, services] <= 12


@pytest.mark.xfail(reason="every loss is tested against every changed service on its path")
def test_28_services_down_take_at_most_three_times_as_long_as_one(costs: Costs) -> None:
    assert costs[100_000, 28] / costs[100_000, 1] <= 3
