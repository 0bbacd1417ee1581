"""The DNS responses on every node while a service's tasks change, with each engine.

The tasks exit immediately on SIGTERM, so a client's only warning is the earlier removal of their DNS records.

pytest --swarm-nodes=4 --swarm-engine=swarmd,docker --swarm-repeat=3 -m benchmark tests/benchmarks/test_names.py
"""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

import pytest

from pytest_swarm.cluster.dns.ledger import DnsLedger, Life, Sample, Span, check_responses
from pytest_swarm.cluster.dns.watcher import LINGER_SECONDS
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.benchmarks.markdown import table_of
from tests.benchmarks.result_log import ResultLog, print_uncaptured
from tests.benchmarks.results import names_table
from tests.cluster.conftest import IMAGE, overlay_network

pytestmark = [
    pytest.mark.benchmark,
    pytest.mark.timeout(300),
    pytest.mark.loss_budget(dns_wrong="any", dns_stale="any", unrecovered="any"),
]

FIGURES = (
    "samples", "stale_seconds", "stale_answers", "wrong_answers", "incomplete_answers", "longest_gap",
    "shortest_warning",
)  # fmt: skip
CHANGE_SECONDS = 90.0
LIMIT_SECONDS = 120.0
Deploy = Callable[..., Service]


@pytest.fixture(scope="module")
def webnet(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    with overlay_network(request, swarm, "webnet") as name:
        yield name


@pytest.fixture
def web(deploy: Deploy, webnet: str) -> Callable[..., Service]:
    """Deploys a DNSRR service, whose name resolves to its tasks."""

    def deploy_named(replicas: int, **arguments: str | int) -> Service:
        return deploy(replicas=replicas, publish={}, networks=[webnet], endpoint_mode="dnsrr", **arguments)

    return deploy_named


@pytest.fixture(scope="module", autouse=True)
def table(request: pytest.FixtureRequest, result_log: ResultLog) -> Iterator[None]:
    """Printed after the last run."""
    yield
    print_uncaptured(request.config, table_of(names_table(result_log.written)))


class Observed(Protocol):
    """DNS responses and the container lifetimes to check them against: a finished DnsWatch, or part of one."""

    @property
    def samples(self) -> Sequence[Sample]: ...

    @property
    def lives(self) -> Sequence[Life]: ...

    @property
    def ledger(self) -> DnsLedger: ...


@dataclasses.dataclass(frozen=True)
class PartialWatch:
    """The responses of some watchers during a time span."""

    samples: Sequence[Sample]
    lives: Sequence[Life]
    span: Span

    @property
    def ledger(self) -> DnsLedger:
        return check_responses(self.samples, self.lives, span=self.span)


def record_row(result_log: ResultLog, swarm: Cluster, change: str, observed: Observed, began: float) -> None:
    """Store the watchers' results; `began` is the start of the change, in seconds since the epoch."""
    ledger = observed.ledger
    last_changes = [each.last_change or 0.0 for each in ledger.by_watcher.values()]
    assert min(last_changes) > began, ledger.explain()
    row = {
        "engine": swarm.engine.name,
        "change": change,
        "ttl": max(sample.ttl for sample in observed.samples),
        "settled": max(last_changes) - began if is_settled(observed) else None,
    }
    result_log.add("names", row | {figure: getattr(ledger, figure) for figure in FIGURES} | {"gaps": ledger.outages})
    print(f"{swarm.engine.name}, {change}: {ledger.explain()}")  # noqa: T201


def is_settled(observed: Observed) -> bool:
    """Whether every watcher's last response lists exactly the live containers."""
    last = {
        sample.watcher: set(sample.addresses) for sample in sorted(observed.samples, key=lambda sample: sample.asked)
    }
    alive = {life.address for life in observed.lives if life.stopped is None}
    return all(addresses == alive for addresses in last.values())


def assert_correct_responses(swarm: Cluster, ledger: DnsLedger) -> None:
    """Assert that the orchestrator's responses are correct during planned changes. Docker's are only recorded."""
    if swarm.engine.name == "orchestrator":
        faults = (ledger.stale_answers, ledger.wrong_answers, ledger.incomplete_answers, ledger.outages)
        assert faults == (0, 0, 0, 0), ledger.explain()


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_ten_tasks_are_updated(swarm: Cluster, result_log: ResultLog, webnet: str, web: Deploy, order: str) -> None:
    service = web(10, parallelism=2, order=order)
    with swarm.dns(service, "tasks.web", network=webnet) as watch:
        began = time.time()
        service.update(image=f"{IMAGE}:2")
    record_row(result_log, swarm, f"update of 10 tasks, {order}", watch, began)
    assert_correct_responses(swarm, watch.ledger)


@pytest.mark.parametrize(("before", "after"), [(6, 3), (3, 6)])
def test_a_service_is_scaled(
    swarm: Cluster, result_log: ResultLog, webnet: str, web: Deploy, before: int, after: int
) -> None:
    service = web(before)
    with swarm.dns(service, "tasks.web", network=webnet) as watch:
        began = time.time()
        service.scale(after)
    record_row(result_log, swarm, f"scale {before} to {after}", watch, began)
    assert_correct_responses(swarm, watch.ledger)


def test_a_task_is_killed(swarm: Cluster, result_log: ResultLog, webnet: str, web: Deploy) -> None:
    """The watch lasts until the replacement is in DNS, after the restart delay of 5 s by default."""
    service = web(6)
    task = service.tasks()[0]
    container = swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])
    with swarm.dns(service, "tasks.web", network=webnet) as watch:
        began = time.time()
        container.kill()
        wait_until(lambda: _runs_without(service, {task["ID"]}, 6), what="a replacement", timeout=CHANGE_SECONDS)
    record_row(result_log, swarm, "task killed", watch, began)


def test_a_node_is_killed(swarm: Cluster, result_log: ResultLog, webnet: str, web: Deploy) -> None:
    """Only the other nodes' responses count."""
    service = web(6)
    broken = swarm.nodes[-1]
    lost_tasks = {task["ID"] for task in service.tasks() if swarm.node_of(task) is broken}
    assert lost_tasks
    with swarm.dns(service, "tasks.web", network=webnet) as watch:
        fault = swarm.kill(broken, limit=LIMIT_SECONDS)
        wait_until(lambda: _runs_without(service, lost_tasks, 6), what="replacements", timeout=CHANGE_SECONDS)
        # Keep sampling, as a watch does after every other change.
        time.sleep(LINGER_SECONDS)
        healed = time.time()
        swarm.heal()
        service.wait_converged()
    samples = [sample for sample in watch.samples if sample.watcher != broken.name and sample.answered < healed]
    others = tuple(node.name for node in swarm.nodes if node is not broken)
    observed = PartialWatch(samples, watch.lives, Span(others, fault.started, healed))
    record_row(result_log, swarm, "node killed", observed, fault.started)


def _runs_without(service: Service, gone: set[str], replicas: int) -> Done[None] | NotYet:
    running = [task for task in service.tasks() if is_running(task) and task["ID"] not in gone]
    return Done(None) if len(running) == replicas else NotYet(f"{len(running)} run")
