"""A request's task is found by its connection."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from pytest_swarm.analysis.connection_tracking import Flow, TaskPlace, parse_flow, trace
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import split_into_phases
from tests.unit.pytest_swarm.books import record

NODES = {"198.18.0.2": "n1", "198.18.0.3": "n2"}
LINE = (
    "[1766250000.250000]\t    [NEW] tcp      6 120 SYN_SENT src=198.18.0.9 dst=198.18.0.2 sport=40001 dport=8080 "
    "[UNREPLIED] src=10.0.0.7 dst=10.0.0.2 sport=80 dport=40001 mark=1392508935"
)


def place(task: str, started: float, finished: float, **words: Any) -> TaskPlace:
    return TaskPlace(
        **{"task": task, "node": "n1", "image": f"shop:{task}"} | words, started=started, finished=finished
    )


OLD = place("1", 0.0, 10.0, addresses=frozenset({"10.0.0.7"}))
NEW = place("2", 13.0, 30.0, addresses=frozenset({"10.0.0.7"}))


def test_a_line_of_the_node() -> None:
    assert parse_flow(LINE, "n1") == Flow(1766250000.25, "n1", 40001, "10.0.0.7")
    assert parse_flow("conntrack v1.4.8: 3 flow events have been shown.", "n1") is None


@pytest.mark.parametrize(
    ("moment", "flows", "task"),
    [
        (5.0, [Flow(5.01, "n1", 40001, "10.0.0.7")], OLD),
        (14.0, [Flow(5.01, "n1", 40001, "10.0.0.7"), Flow(14.01, "n1", 40001, "10.0.0.7")], NEW),
        # The proxy or the node still routes to a task that is gone.
        (10.5, [Flow(10.5, "n1", 40001, "10.0.0.7")], OLD),
        (5.0, [Flow(5.0, "n1", 40001, "10.0.0.8")], None),
        (5.0, [Flow(5.0, "n2", 40001, "10.0.0.7")], None),
        (5.0, [Flow(9.0, "n1", 40001, "10.0.0.7")], None),
        (5.0, [], None),
    ],
)
def test_the_connection_leads_to_the_task(moment: float, flows: list[Flow], task: TaskPlace | None) -> None:
    one = dataclasses.replace(record(1, at=moment), connected=moment)
    # A later request on the same connection reaches the same task.
    next_one = dataclasses.replace(record(2, at=moment + 8), connection=one.connection, local_port=40001)

    found = trace([one, next_one], flows, [OLD, NEW], NODES, is_on_node=False)

    assert found == ({one.request_id: task, next_one.request_id: task} if task else {})


def test_a_port_on_the_node_leads_to_the_task_there() -> None:
    elsewhere = place("3", 0.0, 30.0, node="n2", addresses=frozenset())
    records = [record(1, at=5.0), record(2, at=14.0), dataclasses.replace(record(3, at=5.0), target="198.18.0.3:8080")]

    found = trace(records, [], [OLD, NEW, elsewhere], NODES, is_on_node=True)

    assert [found[each.request_id] for each in records] == [OLD, NEW, elsewhere]
    assert not trace([record(1, at=11.5)], [], [OLD, NEW], NODES, is_on_node=True), "no task had the port"


def test_a_version_is_the_image_where_no_response_names_one() -> None:
    records = [record(1, at=5.0, version=None), record(2, "reset", at=12.0)]
    led_to = {records[0].request_id: OLD, records[1].request_id: NEW}

    ledger = balance(records, [], split_into_phases(0.0, 20.0, []), 2, led_to)

    assert ledger.versions == {"shop:1"}
    assert "fresh connection; routed to task 2 at node n1" in ledger.losses[0].story()
    named = balance([record(1, at=5.0)], [], split_into_phases(0.0, 20.0, []), 1, led_to)
    assert named.versions == {"1"}
