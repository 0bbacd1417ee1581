"""What a load makes of an update that a function has disturbed, or has failed to disturb."""

from __future__ import annotations

import gzip
import json
from pathlib import Path

import pytest

from pytest_swarm import InvalidRun, OperationFailed
from pytest_swarm.analysis.causes.version_skew import version_changes
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.missed_moments import missed_moments
from pytest_swarm.analysis.phases import (
    Operation,
    Replacement,
    describe_moment,
    operations_in,
    phase_at,
    slots_replaced_at,
    split_into_phases,
)
from pytest_swarm.analysis.route_history import _settled_periods
from pytest_swarm.analysis.task_lifetimes import Transition, lifetimes_of
from pytest_swarm.measure.recording_file import read_recording, save_input
from pytest_swarm.measure.service_target import cooldown_after
from pytest_swarm.runtime import clock
from tests.unit.pytest_swarm.analysis.causes.test_recorded_runs import RECORDINGS
from tests.unit.pytest_swarm.measure.stage import Stage

SLOT = Replacement("slot 1", 13.0, 15.0)
SCALED = [Operation("scale 2 to 3", 12.0, 16.0, (SLOT,)), Operation("update", 10.0, 20.0, (SLOT,), ("app:1", "app:2"))]
ROLLED_BACK = [
    Operation("rollback", 12.0, 19.9, images=("app:2", "app:1")),
    Operation("update", 10.0, 20.0, images=("app:1", "app:2"), is_superseded=True),
]


def test_the_overlap_is_a_phase_and_counts_once() -> None:
    phases = split_into_phases(0.0, 30.0, SCALED)

    assert [phase.name for phase in phases] == ["before", "update", "update + scale 2 to 3", "update", "after"]
    assert balance([], [], phases, 0).operations_seconds == 10.0
    assert slots_replaced_at(phase_at(phases, 14.0), 14.0) == ["slot 1"]


def test_the_update_goes_on_after_the_inner_operation() -> None:
    assert describe_moment(14.0, SCALED) == "during the scale 2 to 3"
    assert describe_moment(18.0, SCALED) == "during the update"
    assert [period.since for period in _settled_periods(SCALED)] == [20.0]


def test_the_cooldown_counts_from_the_last_task_change_of_either_operation() -> None:
    assert cooldown_after(ROLLED_BACK, [11.0, 18.0], now=20.0) == 3.0


def test_the_requests_during_the_inner_change_belong_to_it() -> None:
    ledger = balance([], [], split_into_phases(0.0, 30.0, ROLLED_BACK), 0)
    tasks = lifetimes_of(Transition(time, f"t{time}", 1, "n1", "running", "running") for time in (0.0, 11.0, 13.0))

    update, rollback = version_changes(ledger, tasks)

    assert update.until == rollback.since == 12.0


@pytest.mark.parametrize(
    ("moment", "has_failed", "advice"),
    [
        ("starting", False, "healthcheck"),
        ("between-batches", False, "delay"),
        ("monitoring", False, "set monitor"),
        ("submitted", True, "the update failed"),
    ],
)
def test_a_missed_moment_says_what_makes_it_come(moment: str, has_failed: bool, advice: str) -> None:
    (finding,) = missed_moments([*SCALED, Operation("update", 1.0, 2.0, has_failed=has_failed, missed_moment=moment)])

    assert finding.severity == "unproven"
    assert moment in str(finding)
    assert advice in str(finding)


def test_a_missed_moment_is_a_finding_of_the_load(stage: Stage) -> None:
    stage.end("answered")

    with pytest.raises(InvalidRun, match=r"^unproven: the update ended before"), stage.run as run:
        run.cluster.operations.append(Operation("update", now := clock.now(), now, (SLOT,), missed_moment="starting"))

    assert "moment-missed" in [finding.code for finding in run.result.findings]


def test_a_load_ends_with_its_verdict_if_both_operations_fail(stage: Stage) -> None:
    stage.end("answered")

    def fail_both() -> None:
        now = clock.now()
        stage.run.cluster.operations += [
            Operation(f"failed {name}", now, now, has_failed=True) for name in ("scale 2 to 3", "update")
        ]
        raise OperationFailed("the update ended as paused")

    with pytest.raises(OperationFailed), stage.run:
        fail_both()

    assert stage.run.result.change.failure == "the update ended as paused"


def test_an_old_recording_opens_and_a_new_one_keeps_the_outcome(tmp_path: Path) -> None:
    old = RECORDINGS / "deploys-35-no-probe.json.gz"
    document = json.loads(gzip.decompress(old.read_bytes()))
    for phase in document["phases"]:
        for operation in phase["operations"]:
            operation.update(is_superseded=True, missed_moment="starting")
    (tmp_path / "edited").write_bytes(gzip.compress(json.dumps(document).encode()))
    save_input(read_recording(tmp_path / "edited")[0], tmp_path / "new")

    assert outcomes(old) == {(False, "")}
    assert outcomes(tmp_path / "new") == {(True, "starting")}


def outcomes(file: Path) -> set[tuple[bool, str]]:
    recording = read_recording(file).losses
    assert recording is not None
    return {(each.is_superseded, each.missed_moment) for each in operations_in(recording.ledger.phases)}
