"""summary.json keeps to the schema that the package ships."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import jsonschema
import msgspec
import pytest
from packaging.version import Version

from pytest_swarm.analysis.findings import Code
from pytest_swarm.analysis.ledger import TaskCounts, balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.plugin.options import resolve
from pytest_swarm.report.model import SCHEMA_VERSION
from pytest_swarm.report.summary import SCHEMA_FILE, write_summary
from pytest_swarm.report.terminal import boot_line, run_lines, run_table
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session.outcome import summarize
from pytest_swarm.session.session import Session
from swarm_loadgen.record import CLASSES
from tests.manual.summary_schema import schema
from tests.unit.pytest_swarm.books import received, record
from tests.unit.pytest_swarm.rollouts import cluster_of, load_run

SCHEMA: Mapping[str, Any] = json.loads(SCHEMA_FILE.read_text())


@pytest.fixture
def session() -> Session:
    update = Operation("update", 2.0, 8.0, (Replacement("slot 1", 2.5, 4.0),))
    unhealed = Operation("n1 killed", 5.0, math.inf, is_fault=True)
    records = [record(1), record(2, "reset", at=3.0), record(3, at=9.0, version="2")]
    ledger = balance(records, [received(2, time=3.1)], split_into_phases(0.0, 10.0, [update, unhealed]), 3)
    run = load_run(ledger, [update, unhealed], budget="lost=0,p99=2s", findings=[Code.NO_REQUEST_LOG()])
    options = resolve(lambda name: None, {}, lambda name: None)
    clusters = {name: cluster_of(name) for name in options.engines}
    return Session(options, Progress(None), clusters=clusters, runs=[run])


@pytest.mark.integration
def test_the_summary_keeps_to_its_schema(session: Session, tmp_path: Path) -> None:
    path = write_summary(tmp_path / "new", summarize(session))

    jsonschema.Draft202012Validator.check_schema(SCHEMA)
    summary = json.loads(path.read_text())
    jsonschema.validate(summary, SCHEMA)
    fault = summary["runs"][0]["operations"][1]
    assert fault == {"name": "n1 killed", "started": 5.0, "seconds": None, "is_fault": True, "replacements": []}


def test_the_summary_tells_where_a_loss_happened(session: Session) -> None:
    (loss,) = summarize(session).runs[0].losses

    assert (loss.request_class, loss.phase, loss.received_by) == ("reset", "update", ["web.1.abc@n1"])


def test_the_first_line_names_what_orchestrated_the_cluster(session: Session) -> None:
    """A green result is worth nothing to those who run the other one."""
    line, *_ = run_lines(summarize(session).runs[0])

    assert "on swarmd, sent 3 = " in line


def test_the_summary_tells_the_policy_and_what_each_task_did(session: Session) -> None:
    run = summarize(session).runs[0]

    assert (run.policy.parallelism, run.policy.failure_action) == (1, "pause")
    assert run.tasks == [TaskCounts("web.1.abc", "n1", "1", received=1, finished=0)]
    assert [phase.started for phase in run.phases][:3] == [0.0, 2.0, 5.0]


def test_the_schema_names_this_version_and_every_class() -> None:
    types = SCHEMA["$defs"]

    assert types["Summary"]["properties"]["schema_version"]["const"] == SCHEMA_VERSION
    assert types["ClassCounts"]["required"] == list(types["ClassCounts"]["properties"]) == list(CLASSES)


@pytest.mark.skipif(
    Version(msgspec.__version__) < Version("0.23"), reason="an older msgspec words the schema differently"
)
def test_the_schema_is_that_of_the_types() -> None:
    assert SCHEMA_FILE.read_text() == schema(), "run `make reference`"


def test_the_table_has_a_row_for_each_run(session: Session) -> None:
    header, _, row = run_table(summarize(session)).splitlines()

    assert header.split()[:4] == ["test", "result", "lost", "reset"]
    assert row.split()[2:6] == ["1", "of", "3", "1"]


def test_a_limit_is_listed_with_what_was_seen(session: Session) -> None:
    budget = summarize(session).runs[0].budget

    assert [(each.key, each.allowed, each.seen, each.kept) for each in budget] == [
        ("lost", 0, 1, False),
        ("p99", 2.0, 1.0, True),
    ]


def test_the_boot_is_told_step_by_step(session: Session) -> None:
    (cluster,) = summarize(session).clusters

    steps = "1.0 s to start, 2.0 s to respond, 1.5 s to join the swarm"
    assert boot_line(cluster) == f"swarmd: 4 nodes booted in 4.5 s ({steps})"
