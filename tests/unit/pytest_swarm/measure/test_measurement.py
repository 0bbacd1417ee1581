"""What a load's run reports: the verdict, the budget and the caveats."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm import BudgetBroken, InvalidRun, Load, LoadRun
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.load_settings.settings import BadLoad, parse_settings
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.registry import checks_for
from pytest_swarm.measure.result import MeasureConfig
from pytest_swarm.measure.series import Series
from tests.unit.pytest_swarm.measure.stage import Stage, behind_a_proxy
from tests.unit.pytest_swarm.memory_swarm import MemorySwarm


@pytest.mark.timeout(25)  # the rest of the duration is not awaited
def test_the_exit_code_of_a_locust_file_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = parse_settings({"locustfile": tmp_path / "visitors.py", "duration": 30, "env": {"SHOP": "7"}})
    stage = Stage(tmp_path, monkeypatch, settings=settings)
    stage.end("answered")
    stage.container.exit_code = 1

    with pytest.raises(InvalidRun, match="the locustfile ended with exit code 1"), stage.run:
        pass

    assert stage.container.environment["SHOP"] == "7"


def test_a_run_that_breaks_its_budget_fails_with_its_losses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stage = Stage(tmp_path, monkeypatch, Budget.parse("refused=0,reset=0"))
    stage.end("refused")

    with pytest.raises(BudgetBroken) as failure, stage.run:
        pass

    lines = str(failure.value).splitlines()
    assert lines[0] == "the loss budget is broken: refused: allowed 0, seen 1; lost: allowed 0, seen 1"
    assert lines[1] == "1 of 1 lost"
    assert any(line.startswith("load1-000001: connection refused after 1.000 s in phase steady") for line in lines[-2:])


def test_a_run_whose_control_target_failed_is_invalid(stage: Stage) -> None:
    stage.end("answered", control="timed-out")

    reason = r"^invalid run: the control target on the same network failed 1 of 1 times"
    with pytest.raises(InvalidRun, match=reason), stage.run:
        pass


def node_event(name: str, state: str) -> dict[str, Any]:
    return {"timeNano": 10**9, "Actor": {"ID": "id1", "Attributes": {"name": name, "state.new": state}}}


@pytest.mark.parametrize("own_id", ["", "after-rejoining"])
def test_a_node_that_has_left_the_swarm_leaves_the_run_valid(stage: Stage, own_id: str) -> None:
    stage.end("answered")
    stage.node_events.append(node_event("n1", "down"))
    stage.node_info["Swarm"]["NodeID"] = own_id

    with stage.run:
        pass

    assert stage.run.ledger.sent == 1


def test_a_run_whose_node_went_down_by_itself_is_invalid(stage: Stage) -> None:
    stage.end("reset")
    stage.node_events += [node_event("n1", "down"), node_event("n2", "ready")]

    with pytest.raises(InvalidRun, match=r"^invalid run: the managers declared n1 down"), stage.run:
        pass


def updated(stage: Stage, fates: Sequence[str], error: type[Exception], images: tuple[str, ...] = ()) -> LoadRun:
    """A run with one request of these classes every 3 s, and an update after the first. It ends with `error`."""
    one = json.loads((stage.results / "requests.jsonl").read_text())
    records = [
        {**one, "request_id": f"load1-{n}", "scheduled": 1.0 + 3 * n, "finished": 2.0 + 3 * n, "request_class": fate}
        for n, fate in enumerate(fates)
    ]
    (stage.results / "requests.jsonl").write_text("".join(f"{json.dumps(each)}\n" for each in records))
    (stage.results / "end.json").write_text(json.dumps({"requested": len(records), "in_flight": 0}))

    def update() -> None:
        stage.target._began = 0.0
        stage.run.cluster.operations.append(Operation("update", 2.5, 5.5, images=images))

    with pytest.raises(error), stage.run:
        update()
    return stage.run


def test_losses_before_the_update_are_not_attributed_to_it(stage: Stage) -> None:
    stage.end("refused")
    run = updated(stage, ["refused", "refused", "answered"], BudgetBroken, ("shop:1", "shop:2"))

    assert (run.lost, run.ledger.lost_before, run.unproven_reasons) == (2, 1, [])
    assert run.verdict == "2 of 3 lost, 1 of them before the change began"
    assert sum(cause.count for cause in run.causes) == 1


def test_an_update_that_lost_nothing_is_not_blamed(stage: Stage) -> None:
    stage.end("refused")
    run = updated(stage, ["refused", "answered", "answered"], BudgetBroken, ("shop:1", "shop:2"))

    assert run.causes == ()
    assert run.verdict.startswith("unproven: requests were lost only before the change began: ")
    assert run.verdict.endswith(" (1 of 3 lost)")


def test_an_update_that_replaced_nothing_fails(stage: Stage) -> None:
    stage.end("answered")
    run = updated(stage, ["answered"] * 3, InvalidRun)

    assert run.lost == 0
    assert run.explain().startswith(
        "unproven: the update replaced no task: this image and these settings were already running (0 of 3 lost)\n"
    )


def test_a_run_within_its_budget_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stage = Stage(tmp_path, monkeypatch, Budget.parse("lost=1,reset=0"))
    stage.end("refused")

    with stage.run:
        pass

    assert stage.run.lost == 1
    assert [verdict.is_kept for verdict in stage.run.verdicts] == [True, True]


@pytest.mark.parametrize(
    ("limits", "expect_change", "status"),
    [({"lost": 0}, True, "unproven"), ({"lost": 0}, False, "passed"), ({}, True, "unproven")],
)
def test_a_load_needs_a_change_with_any_budget(tmp_path, monkeypatch, limits, expect_change, status) -> None:
    stage = Stage(tmp_path, monkeypatch, Budget(limits), expect_change=expect_change)
    stage.end("answered")

    with pytest.raises(InvalidRun, match="no change was detected") if expect_change else nullcontext(), stage.run:
        pass

    assert stage.run.result.status == status


def test_a_test_that_fails_by_itself_keeps_its_own_failure(stage: Stage) -> None:
    stage.end("refused")

    with pytest.raises(ValueError, match="the test's own failure"), stage.run:
        raise ValueError("the test's own failure")

    assert stage.run.lost == 1


def test_a_missing_locust_file(tmp_path: Path) -> None:
    cluster: Any = MemorySwarm()
    load = Load(Series(cluster, lambda name: MeasureConfig("test", tmp_path), checks_for))

    with pytest.raises(BadLoad, match=r"there is no locustfile .*gone\.py"):
        load(cluster, locustfile=tmp_path / "gone.py", duration=3)


def test_a_load_that_ends_too_early_to_detect_stale_upstreams_has_a_caveat(
    stage: Stage, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pytest_swarm.measure.observers.proxy_traffic._PAUSE_SECONDS", 0.0)
    run = behind_a_proxy(stage)
    run.cluster.engine.name = "orchestrator"
    run.cluster.nodes[0].is_down, run.cluster.nodes[0].run_command = False, lambda command: ""
    ended = {"Status": {"State": "shutdown"}, "NetworksAttachments": [{"Addresses": ["10.0.1.5/24"]}]}
    run.service.tasks = lambda: [{"DesiredState": "shutdown", **ended}]
    stage.end("answered")

    with run:
        pass

    assert run.doubt == "it is unknown whether front still sends requests to stopped tasks of web"
    assert run.verdict.endswith(f"; {run.doubt}")
    assert run.doubt in run.not_checked
    assert run.explain().count(run.doubt) == 1


def test_a_port_that_is_not_published_is_rejected_by_the_call(stage: Stage) -> None:
    load = Load(Series(stage.run.cluster, lambda name: MeasureConfig("test", stage.results), checks_for))

    with pytest.raises(BadLoad, match="port is 9: expected one that the service publishes, 8080"):
        load(stage.run.service, port=9)
    assert load.runs == []


def test_the_downtime_of_an_unknown_service_is_rejected_by_the_call(stage: Stage) -> None:
    config = MeasureConfig("test", stage.results, Budget.of({"downtime": {"shopp": 10}}))
    load = Load(Series(stage.run.cluster, lambda name: config, checks_for))

    with pytest.raises(BadLoad, match="names the unknown service 'shopp'"):
        load(stage.run.service)
    assert load.runs == []


def test_a_load_expects_a_change_unless_its_call_says_otherwise(stage: Stage) -> None:
    load = Load(Series(stage.run.cluster, lambda name: MeasureConfig("test", stage.results), checks_for))

    runs = [load(stage.run.service), load(stage.run.service, expect_change=False)]

    assert [run._measurement.config.expect_change for run in runs] == [True, False]


@pytest.mark.parametrize(("fault_began", "downtime"), [(None, 0.0), (0.5, 1.0)])
def test_the_wait_for_the_first_response_is_downtime_only_during_a_fault(stage: Stage, fault_began, downtime) -> None:
    stage.end("answered")
    if fault_began is not None:
        stage.run.cluster.operations.append(Operation("n2 killed", fault_began, math.inf, is_fault=True))

    with stage.run as run:
        pass

    assert run.longest_gap == downtime
