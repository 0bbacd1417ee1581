"""Updates behind nginx, recorded on a cluster: the same 502 has a different cause in each, which the tasks reveal.

Each file has the operation, the task lifetimes, and a few requests of every second; times are seconds. The services
kept no request log, which is typical.
"""

from __future__ import annotations

import json
import math
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.analysis.causes.causes import Cause, ServiceFacts, find_causes
from pytest_swarm.analysis.ledger import ClientRecord, balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.task_lifetimes import TaskLifetime

FOLDER = Path(__file__).with_name("recorded_updates")


def moment(value: float | None) -> float:
    return math.inf if value is None else value


def request(number: int, line: dict[str, Any]) -> ClientRecord:
    return ClientRecord(
        f"load1-{number:06d}",
        "n1:80",
        scheduled=line["at"],
        started_monotonic=0.0,
        finished=line["at"] + line["seconds"],
        finished_monotonic=line["seconds"],
        request_class=line["class"],
        status=line["status"],
        stage=line["stage"],
    )


@pytest.mark.parametrize(
    ("name", "facts", "cause"),
    [
        # Two tasks that need 10 s to listen; the service's address is stable, so DNS cannot be stale.
        ("slow_start", ServiceFacts(2, "stop-first", has_healthcheck=False, is_proxied=True), Cause.NOT_LISTENING),
        # The only task was deployed just before. It takes 10 s to stop, and refuses all requests meanwhile.
        ("one_replica", ServiceFacts(1, "stop-first", has_healthcheck=False, is_proxied=True), Cause.ONE_REPLICA),
        # nginx resolved the tasks' addresses at startup, and never resolves them again.
        ("name_kept", ServiceFacts(3, "stop-first", has_healthcheck=False, is_proxied=True), Cause.PROXY),
    ],
)
def test_the_cause_behind_a_proxy(name: str, facts: ServiceFacts, cause: Cause) -> None:
    lines = [json.loads(line) for line in (FOLDER / f"{name}.jsonl").read_text().splitlines()]
    operations = [
        Operation(each["operation"], each["started"], each["finished"]) for each in lines if "operation" in each
    ]
    lives = [
        TaskLifetime(
            each["slot"], each["started"], moment(each["finished"]), stop_requested=moment(each["told_to_stop"])
        )
        for each in lines
        if "slot" in each
    ]
    records = [request(number, line) for number, line in enumerate(lines) if "at" in line]
    phases = split_into_phases(0.0, max(each.finished for each in records), operations)

    findings = find_causes(balance(records, [], phases, len(records)), lives, facts)

    assert [finding.cause for finding in findings] == [cause]
    assert findings[0].count > 10
