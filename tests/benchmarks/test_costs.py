"""The duration of each orchestrator's operations, and an idle node's resource usage, for `make bench-publish`."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service_spec import with_image, with_replicas
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.benchmarks.one_service import TIMEOUT_SECONDS, change, mode, template, until_running, usage, wait_gone
from tests.benchmarks.test_failover import kill_the_leader
from tests.cluster.conftest import IMAGE

pytestmark = [
    pytest.mark.benchmark,
    pytest.mark.timeout(420),
]

ROUNDS = 3
IDLE_SECONDS = 10.0
WRITES = 100
WRITERS = 8
READS = 200


def test_boot(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    record_cost(f"boot {len(swarm.nodes)} nodes to Ready", "s", [swarm.boot_times.total])


UPDATE = {"Parallelism": 1, "Delay": 0, "Order": "stop-first", "FailureAction": "pause"}


def test_changes(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """The service publishes no port, so the times exclude waiting for traffic."""
    seconds: dict[str, list[float]] = {}
    for _ in range(ROUNDS):
        began = time.monotonic()
        service_id = swarm.api.create_service(template(1), name="cost", mode=mode(3), update_config=UPDATE)["ID"]
        try:
            seconds.setdefault("create 3 replicas", []).append(until_running(swarm, service_id, 3, began))
            for replicas in (10, 3):
                began = time.monotonic()
                change(swarm, service_id, partial(with_replicas, replicas=replicas))
                name = f"scale {13 - replicas} to {replicas}"
                seconds.setdefault(name, []).append(until_running(swarm, service_id, replicas, began))
            began = time.monotonic()
            change(swarm, service_id, partial(with_image, image=f"{IMAGE}:2"))
            seconds.setdefault("update 3 replicas, one by one", []).append(
                until_running(swarm, service_id, 3, began, image=f"{IMAGE}:2")
            )
        finally:
            began = time.monotonic()
            swarm.api.remove_service(service_id)
            wait_gone(swarm, service_id)
            seconds.setdefault("remove to containers gone", []).append(time.monotonic() - began)
    for measure, values in seconds.items():
        record_cost(measure, "s", values)


def test_an_idle_node(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """Memory and CPU of the engine and the orchestrator. Docker's swarm mode is part of its engine."""
    names = ("dockerd", "swarmd") if swarm.engine.name == "orchestrator" else ("dockerd",)
    before = [[usage(node, name) for name in names] for node in swarm.nodes]
    time.sleep(IDLE_SECONDS)  # the measurement interval
    after = [[usage(node, name) for name in names] for node in swarm.nodes]
    memory = [[used / 2**20 for used, _ in node] for node in after]
    busy = [
        [100 * (end - begin) / IDLE_SECONDS for (_, begin), (_, end) in zip(*node, strict=True)]
        for node in zip(before, after, strict=True)
    ]
    for what, unit, by_node in (("memory", "MiB", memory), ("CPU", "% of a core", busy)):
        record_cost(f"{what} of an idle node", unit, [sum(parts) for parts in by_node], "by node, managers first")
        if "swarmd" in names:
            record_cost(
                f"{what} of its swarmd alone", unit, [parts[-1] for parts in by_node], "by node, managers first"
            )


def test_writes_and_reads(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """Each write is one Raft log entry. Requests go directly to the leader's socket."""
    leader = swarm.leader
    api = leader.client.api
    made: list[str] = []

    def write(number: int) -> float:
        began = time.monotonic()
        made.append(api.create_config(f"cost-{number}", b"x")["ID"])
        return time.monotonic() - began

    try:
        alone = sorted(write(number) for number in range(WRITES))
        began = time.monotonic()
        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(write, range(WRITES, 3 * WRITES)))
        together = 2 * WRITES / (time.monotonic() - began)
    finally:
        for config in made:
            api.remove_config(config)
    managers = f"{swarm.managers} managers"
    record_cost(f"a write, median, {managers}", "ms", [1000 * alone[len(alone) // 2]])
    record_cost(f"a write, 99th percentile, {managers}", "ms", [1000 * alone[int(len(alone) * 0.99)]])
    record_cost(f"writes by {WRITERS} clients, {managers}", "per s", [together])
    began = time.monotonic()
    for _ in range(READS):
        api.nodes()
    record_cost("node lists by one client", "per s", [READS / (time.monotonic() - began)])


def test_a_node_is_lost(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """Seconds from the kill of a worker until it is marked down, and until its tasks run elsewhere."""
    worker = swarm.nodes[-1]
    worker_id = swarm.node_ids()[worker.name]
    down: list[float] = []
    replaced: list[float] = []
    for _ in range(ROUNDS):
        began = time.monotonic()
        service_id = swarm.api.create_service(template(1), name="cost", mode=mode(8), update_config=UPDATE)["ID"]
        try:
            until_running(swarm, service_id, 8, began)
            began = time.monotonic()
            with swarm.kill(worker, limit=TIMEOUT_SECONDS):
                down.append(until(partial(is_down, swarm, worker_id), began, "the node down"))
                elsewhere = partial(run_elsewhere, swarm, service_id, worker_id)
                replaced.append(until(elsewhere, began, "8 tasks"))
        finally:
            swarm.api.remove_service(service_id)
            wait_gone(swarm, service_id)
    record_cost("a killed node is marked down", "s", down)
    record_cost("its tasks run elsewhere", "s", replaced)


def until(condition: Callable[[], bool], began: float, what: str) -> float:
    """Seconds from `began` until the condition holds."""

    def attempt() -> Done[float] | NotYet:
        return Done(time.monotonic() - began) if condition() else NotYet("not yet")

    return wait_until(attempt, what=what, timeout=TIMEOUT_SECONDS, interval=0.05)


def is_down(swarm: Cluster, node_id: str) -> bool:
    """Whether the managers have marked the node as down."""
    return bool(swarm.api.inspect_node(node_id)["Status"]["State"] == "down")


def run_elsewhere(swarm: Cluster, service_id: str, node_id: str) -> bool:
    """Whether eight tasks run on other nodes."""
    tasks = swarm.api.tasks(filters={"service": service_id, "desired-state": "running"})
    running = [task for task in tasks if task["Status"]["State"] == "running" and task.get("NodeID") != node_id]
    return len(running) >= 8


def test_the_leader_is_lost(swarm: Cluster, record_cost: Callable[..., None]) -> None:
    """Seconds from the kill of the leader until a survivor acknowledges a write under a new one."""
    seconds = [kill_the_leader(swarm, f"failover-{number}").write for number in range(ROUNDS)]
    record_cost("a killed leader's successor takes writes", "s", seconds)
