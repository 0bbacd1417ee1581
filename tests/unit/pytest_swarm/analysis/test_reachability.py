"""Every report says so if a run lost nothing only because the service was not changed or not reached."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.ledger import ClientRecord, Ledger, ServerEvent, balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.reachability import PacketCount, ServiceRoute, is_reached, route_findings, saw_change
from pytest_swarm.measure.observers.proxy_traffic import ArrivalCounter, packets_in
from pytest_swarm.report.github import step_summary
from pytest_swarm.report.junit import properties_of
from pytest_swarm.report.model import FindingSummary
from pytest_swarm.report.page import Chapter
from pytest_swarm.report.summary import summarize_run
from pytest_swarm.report.terminal import run_table
from pytest_swarm.session.outcome import summarize
from tests.unit.pytest_swarm.books import finished, record
from tests.unit.pytest_swarm.rollouts import books, load_run, session_of

UPDATE = Operation("update", 2.0, 8.0, (Replacement("slot 1", 3.0, 5.0),), ("api:1", "api:2"))
SAME_AGAIN = Operation("update", 2.0, 2.1)
NAMELESS = [record(n, at=float(n), version=None) for n in range(10)]
TOO_FEW, ENOUGH = PacketCount(requests=100, packets=3), PacketCount(requests=100, packets=400)
UNREACHED = "no request reached api; use path=, or url= if the proxy routes by host name"


def found(
    route: ServiceRoute,
    operation: Operation = UPDATE,
    records: Sequence[ClientRecord] = NAMELESS,
    log: Sequence[ServerEvent] = (),
) -> list[str]:
    ledger = balance(records, log, split_into_phases(0.0, 12.0, [operation]), len(records))
    return [str(each) for each in route_findings(ledger, [operation], route) if each.severity == "unproven"]


def caveat_of(ledger: Ledger, route: ServiceRoute) -> str:
    return "".join(str(each) for each in route_findings(ledger, [], route) if each.severity == "caveat")


def test_an_update_that_replaced_no_task_proves_nothing() -> None:
    assert found(ServiceRoute("api"), SAME_AGAIN) == [
        "the update replaced no task: this image and these settings were already running"
    ]
    assert found(ServiceRoute("api")) == []
    assert found(ServiceRoute("api"), Operation("scale 3 to 3", 2.0, 2.1)) == []


@pytest.mark.parametrize(
    ("operations", "task_changes", "last_version", "expected"),
    [
        pytest.param([], [0.5], "1", False, id="tasks started before the load"),
        pytest.param([Operation("scale 3 to 3", 2.0, 2.1)], [], "1", False, id="same replicas"),
        pytest.param([Operation("scale 3 to 2", 2.0, 2.1)], [2.2], "1", True, id="scaling"),
        pytest.param([Operation("n2 paused", 0.0, 9.0, is_fault=True)], [], "1", True, id="fault"),
        pytest.param([], [0.5, 3.0], "1", True, id="another client's update"),
        pytest.param([], [], "2", True, id="reload in place"),
    ],
)
def test_what_counts_as_a_change(operations, task_changes, last_version, expected) -> None:
    records = [record(0, at=0.0, version="1"), record(1, at=10.0, version=last_version)]
    ledger = balance(records, (), split_into_phases(0.0, 12.0, operations), len(records))

    assert saw_change(dataclasses.replace(ledger, untouched_until=1.0), operations, task_changes) is expected


@pytest.mark.parametrize(
    ("route", "expected"),
    [
        (ServiceRoute("api", proxy="edge", arrivals=TOO_FEW), [UNREACHED]),
        (
            ServiceRoute("api", proxy="edge", arrivals=TOO_FEW, has_locustfile=True),
            ["no request reached api; let the locustfile request a path that it serves"],
        ),
        (ServiceRoute("api", proxy="edge", arrivals=ENOUGH), []),
        (ServiceRoute("api", proxy="edge"), []),
        (ServiceRoute("api", arrivals=TOO_FEW), []),
    ],
    ids=["the proxy responds itself", "the same for a Locust file", "the proxy forwards", "unknown", "no proxy"],
)
def test_a_service_that_got_no_request_proves_nothing(route: ServiceRoute, expected: list[str]) -> None:
    assert found(route) == expected


@pytest.mark.parametrize(
    ("records", "log"),
    [
        (NAMELESS, [finished(1)]),
        ([record(1, version="1"), record(2, version="2")], []),
        (
            [
                record(1, version=None),
                ClientRecord("run-2", "n1:80", 3.0, 0.0, request_class="http-error", status=502, finished=3.1),
            ],
            [],
        ),
    ],
    ids=["by its log", "by its versions", "by its proxy's complaints"],
)
def test_a_service_that_was_reached_shows_it(records: Sequence[ClientRecord], log: Sequence[ServerEvent]) -> None:
    assert found(ServiceRoute("api", proxy="edge", arrivals=TOO_FEW), records=records, log=log) == []


def test_reachability_is_unknown_without_evidence() -> None:
    ledger = balance(NAMELESS, [], split_into_phases(0.0, 12.0, [UPDATE]), len(NAMELESS))

    assert is_reached(ledger, ServiceRoute("api", proxy="edge")) is None
    assert is_reached(ledger, ServiceRoute("api", proxy="edge", arrivals=TOO_FEW)) is False
    assert is_reached(ledger, ServiceRoute("api", proxy="edge", arrivals=ENOUGH)) is True
    assert is_reached(ledger, ServiceRoute("api")) is True


@pytest.mark.parametrize(
    ("has_stale_upstreams", "gap", "caveat"),
    [
        (True, "the proxy still sends requests to stopped tasks of api", ""),
        (None, "", "it is unknown whether edge still sends requests to stopped tasks of api"),
        (False, "", ""),
    ],
)
def test_zero_losses_are_unproven_while_a_proxy_may_have_stale_upstreams(
    has_stale_upstreams: bool | None, gap: str, caveat: str
) -> None:
    """A run that already has losses needs no caveat."""
    route = ServiceRoute("api", proxy="edge", arrivals=ENOUGH, has_stale_upstreams=has_stale_upstreams)
    ledger = balance(NAMELESS, [], split_into_phases(0.0, 12.0, [UPDATE]), len(NAMELESS))
    records = [*NAMELESS, record(11, "reset", at=4.0)]
    with_loss = balance(records, [], split_into_phases(0.0, 12.0, [UPDATE]), len(records))

    assert "; ".join(found(route)).startswith(gap)
    assert bool(found(route)) is bool(gap)
    assert caveat_of(ledger, route) == caveat
    assert found(route, records=records) == []
    assert caveat_of(with_loss, route) == ""


def test_every_report_says_that_a_run_is_unproven() -> None:
    ledger, update = books(30)
    finding = Code.SERVICE_NOT_REACHED(service="api", advice=UNREACHED.partition("; ")[2])
    run = load_run(ledger, [update], findings=[finding])
    summary = summarize_run(run)
    line = f"unproven: {UNREACHED} (0 of 30 lost)"

    assert run.verdict() == summary.verdict == line
    assert summary.gaps == [UNREACHED]
    assert summary.findings == [FindingSummary("service-not-reached", "unproven", UNREACHED)]
    assert dict(properties_of([run]))["swarm.load1.verdict"] == line
    assert dict(properties_of([run]))["swarm.load1.proves"] == "no"
    assert "⚠️" in step_summary(summarize(session_of(run)), None)
    assert line in step_summary(summarize(session_of(run)), None)
    assert not Chapter(summary, drawing=Any).is_good  # type: ignore[arg-type]
    assert run_table(summarize(session_of(run))).splitlines()[-1].split()[1] == "unproven"


NET_DEV = """Inter-|   Receive                          |  Transmit
 face |bytes    packets errs drop fifo frame |bytes    packets errs drop fifo colls
    lo:  900      90    0    0    0     0         900      90    0    0    0     0
  eth0: {bytes}  {packets}    0    0    0     0        1476      18    0    0    0     0
  eth1: 1000      5    0    0    0     0        1476      18    0    0    0     0
"""


def test_packets_from_outside_are_counted() -> None:
    assert packets_in(NET_DEV.format(bytes=7000, packets=37)) == 42


@pytest.mark.parametrize(("address", "listens"), [("00000000", True), ("0B00007F", False)])
def test_incoming_packets_are_counted_while_the_load_ends(address: str, listens: bool) -> None:
    packets = iter([10, 17])
    task = {"ID": "a", "DesiredState": "running", "Status": {"State": "running", "ContainerStatus": {"PID": 7}}}
    commands: list[list[str]] = []

    def run_command(command: list[str]) -> str:
        if "tcp" in " ".join(command):
            return f"0: {address}:1F90 00000000:0000 0A"
        commands.append(command)
        return NET_DEV.format(bytes=0, packets=next(packets))

    node = SimpleNamespace(run_command=run_command, is_down=False)
    cluster: Any = SimpleNamespace(network="net", node_of=lambda task: node)
    service: Any = SimpleNamespace(tasks=lambda: [task, {**task, "ID": "b", "DesiredState": "shutdown"}])
    counter = ArrivalCounter(cluster, service)
    counter.start()
    during = counter._began + 1e-6

    arrivals = counter.finish([record(1, at=during), record(2, at=0.0), record(3, "unsent", at=during)])
    assert arrivals == PacketCount(1, 7, listens)
    # A worker receives many packets, but they are the replies to its polling.
    assert arrivals.are_too_few is not listens
    assert commands == [["cat", "/proc/7/net/dev"]] * 2


def test_on_an_existing_swarm_nothing_is_counted() -> None:
    cluster: Any = SimpleNamespace(network=None)
    counter = ArrivalCounter(cluster, cluster)
    counter.start()

    assert counter.finish([]) is None


def test_a_caller_with_a_stale_address_explains_why_the_new_tasks_get_no_requests() -> None:
    route = ServiceRoute("api", proxy="web", arrivals=TOO_FEW)

    assert found(route) == [UNREACHED]
    assert found(dataclasses.replace(route, has_stale_address=True)) == []
