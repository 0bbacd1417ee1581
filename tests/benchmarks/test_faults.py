"""The cost of faults: time to detection and to recovery, lost requests, and downtime.

The load goes through the mesh of the healthy nodes. A row's `asked` records them.

`FAULT_SECONDS` is the load's duration. The default of 60 lets a slow engine recover; 30 is enough for the orchestrator.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import pytest

from pytest_swarm import InvalidRun, Load
from pytest_swarm.analysis.load_settings.keywords import Targets
from pytest_swarm.cluster.faults.fault import Fault
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import AT_REST, OperationFailed, is_running
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.benchmarks.markdown import table_of
from tests.benchmarks.result_log import ResultLog, print_uncaptured
from tests.benchmarks.results import fault_table
from tests.cluster.conftest import COMMAND, IMAGE, swarm_images
from tests.cluster.orchestrator.faults.tasks import mesh_addresses, mesh_rules

pytestmark = [
    pytest.mark.benchmark,
    pytest.mark.timeout(600),
    pytest.mark.loss_budget(lost="any", unrecovered="any"),
]
__all__ = ["swarm_images"]

RATE, SECONDS = 10.0, float(os.environ.get("FAULT_SECONDS", "60"))
REPLICAS = 4
TIMEOUT_SECONDS = 90.0
LIMIT_SECONDS = 120.0
LOST_MAX = RATE
"""Twice the expected loss for one node of four: its in-flight one-second requests, plus one second's share."""


@dataclasses.dataclass(frozen=True)
class FaultTimes:
    """Seconds since the fault. The field names are keys of the stored rows."""

    noticed: float
    """Until the managers detect the fault."""
    left_out: float | None
    """Until no other node's mesh sends new connections to the faulty node; None if that is unknown."""
    made_good: float
    """Until all replicas run on the remaining nodes."""


@pytest.fixture(scope="module", autouse=True)
def table(request: pytest.FixtureRequest, result_log: ResultLog) -> Iterator[None]:
    """Printed after the last run."""
    yield
    print_uncaptured(request.config, table_of(fault_table(result_log.written)))


@contextlib.contextmanager
def under_load(
    swarm: Cluster, load: Load, result_log: ResultLog, name: str, broken: Sequence[Node]
) -> Iterator[tuple[Service, Callable[[FaultTimes], None]]]:
    """Yield a service under load, and store the times that the block reports."""
    web = swarm.deploy(f"{IMAGE}:1", name="web", command=COMMAND, replicas=REPLICAS)
    left = tuple(node.name for node in swarm.nodes if node not in broken)
    targets: Targets = left or "all-nodes"
    measured: list[FaultTimes] = []
    run = load(
        web, rate=RATE, duration=SECONDS, targets=targets, connect_timeout=2.0, read_timeout=10.0, late_after=5.0
    )
    note = ""
    try:
        with run:
            yield web, measured.append
            swarm.heal()
            web.wait_converged(ends=AT_REST)
    except InvalidRun as error:
        # Keep the figures along with the reason, such as an update that outlasts the load.
        note = str(error).splitlines()[0]
    assert measured
    for times in measured:
        row = {
            "engine": swarm.engine.name,
            "fault": name,
            "asked": f"{','.join(left) or 'all'} by mesh",
            **dataclasses.asdict(times),
            "sent": run.ledger.sent,
            "lost": run.lost,
            "duplicates": run.duplicates,
            "gap": run.longest_gap,
            "valid": not note,
            "note": note,
        }
        result_log.add("faults", row)
    # Assert only after storing the row, because a failed run's figures explain the failure.
    assert run.duplicates == 0, run.explain()
    if swarm.engine.name != "docker":
        assert not note
        if left:
            assert run.lost <= LOST_MAX, run.explain()


def seconds_until(swarm: Cluster, since: float, what: str, condition: Callable[[Any], bool]) -> float:
    """Poll the API until the condition holds; return the seconds elapsed since `since`."""
    from docker.errors import DockerException

    def attempt() -> Done[float] | NotYet:
        try:
            return Done(time.time() - since) if condition(swarm.api) else NotYet("not yet")
        except (DockerException, OSError) as error:
            return NotYet(str(error))

    return wait_until(attempt, what=what, timeout=TIMEOUT_SECONDS, interval=0.05)


def wait_marked_down(swarm: Cluster, broken: Node, fault: Fault) -> float:
    """Wait until the managers mark the node as down; return the seconds since the fault."""

    def condition(api: Any) -> bool:
        states = {each["Description"]["Hostname"]: each["Status"]["State"] for each in api.nodes()}
        return bool(states[broken.name] == "down")

    return seconds_until(swarm, fault.started, f"{fault.name} detection", condition)


def runs_without(web: Service, broken: Node, replicas: int) -> Callable[[Any], bool]:
    """A condition: at least `replicas` tasks run on the other nodes."""

    def condition(api: Any) -> bool:
        tasks = api.tasks(filters={"service": web.id})
        broken_id = web.cluster.node_ids()[broken.name]
        elsewhere = [task for task in tasks if is_running(task) and task["NodeID"] != broken_id]
        return len(elsewhere) >= replicas

    return condition


def wait_excluded(swarm: Cluster, broken: Node, fault: Fault, addresses: Sequence[str]) -> float | None:
    """Wait until no other node's mesh routes to these addresses; return the seconds since the fault."""
    if swarm.engine.name == "docker" or not addresses:
        return None

    def attempt() -> Done[float] | NotYet:
        for node in swarm.nodes:
            if node is not broken and any(f"dnat to {address}:" in mesh_rules(node) for address in addresses):
                return NotYet(f"{node.name} balances to it")
        return Done(time.time() - fault.started)

    return wait_until(attempt, what=f"{broken.name} to be excluded", timeout=TIMEOUT_SECONDS, interval=0.05)


def measure_fault(
    swarm: Cluster,
    web: Service,
    broken: Node,
    fault: Fault,
    noticed: Callable[[], float],
    addresses: Sequence[str],
) -> FaultTimes:
    """Wait for detection, exclusion and recovery. `noticed` blocks until detection and returns its time.

    `addresses` are the mesh addresses of the faulty node's tasks.
    """
    has_recovered = runs_without(web, broken, REPLICAS)

    with ThreadPoolExecutor(3) as pool:
        detection = pool.submit(noticed)
        exclusion = pool.submit(wait_excluded, swarm, broken, fault, addresses)
        recovery = pool.submit(seconds_until, swarm, fault.started, f"{fault.name} recovery", has_recovered)
        return FaultTimes(detection.result(), exclusion.result(), recovery.result())


def test_a_worker_is_killed(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    worker = swarm.nodes[-1]
    with under_load(swarm, load, result_log, "worker killed", [worker]) as (web, record):
        addresses = mesh_addresses(web, worker)
        fault = swarm.kill(worker, limit=LIMIT_SECONDS)
        record(measure_fault(swarm, web, worker, fault, partial(wait_marked_down, swarm, worker, fault), addresses))


def test_the_leader_is_killed_during_an_update(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    leader = swarm.leader
    with (
        under_load(swarm, load, result_log, "leader killed in update", [leader]) as (web, record),
        ThreadPoolExecutor(1) as pool,
    ):
        update = pool.submit(web.update, image=f"{IMAGE}:2")
        seconds_until(swarm, time.time(), "the first new task", lambda api: _runs_image(api, web, f"{IMAGE}:2"))
        addresses = mesh_addresses(web, leader)
        fault = swarm.kill(leader, limit=LIMIT_SECONDS)
        record(
            measure_fault(swarm, web, leader, fault, partial(swarm.failover_seconds, fault, TIMEOUT_SECONDS), addresses)
        )
        swarm.heal()
        try:
            update.result()
        except OperationFailed as error:
            # A new task that dies with the leader may count as the new version's failure.
            if swarm.engine.name != "docker":
                raise
            print(f"docker: {error}")  # noqa: T201


def _runs_image(api: Any, web: Service, image: str) -> bool:
    tasks = api.tasks(filters={"service": web.id, "desired-state": "running"})
    return any(
        task["Status"]["State"] == "running" and task["Spec"]["ContainerSpec"]["Image"].startswith(image)
        for task in tasks
    )


def test_a_follower_is_isolated(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    """The minority side has one manager that does not lead."""
    leader = swarm.leader
    follower = next(node for node in swarm.nodes[: swarm.managers] if node is not leader)
    with under_load(swarm, load, result_log, "minority cut off", [follower]) as (web, record):
        addresses = mesh_addresses(web, follower)
        fault = swarm.isolate(follower, limit=LIMIT_SECONDS)
        record(measure_fault(swarm, web, follower, fault, partial(wait_marked_down, swarm, follower, fault), addresses))


def test_the_leader_is_isolated(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    """The majority is on the side without the leader."""
    leader = swarm.leader
    with under_load(swarm, load, result_log, "leader cut off", [leader]) as (web, record):
        addresses = mesh_addresses(web, leader)
        fault = swarm.isolate(leader, limit=LIMIT_SECONDS)
        record(
            measure_fault(swarm, web, leader, fault, partial(swarm.failover_seconds, fault, TIMEOUT_SECONDS), addresses)
        )


def test_all_nodes_are_killed_at_once(swarm: Cluster, load: Load, result_log: ResultLog) -> None:
    with under_load(swarm, load, result_log, "all nodes restarted", swarm.nodes) as (web, record):
        faults = [swarm.kill(node, limit=LIMIT_SECONDS) for node in swarm.nodes]
        swarm.heal()
        web.wait_converged()
        seconds = time.time() - faults[0].started
        record(FaultTimes(seconds, None, seconds))
