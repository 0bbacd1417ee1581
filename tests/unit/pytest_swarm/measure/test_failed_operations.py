"""A load keeps its verdict when the operation in its block fails."""

import pytest

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded
from tests.unit.pytest_swarm.measure.stage import Stage


@pytest.mark.parametrize(
    ("name", "title"),
    [
        ("drain n2", "The drain of n2 failed"),
        ("scale 2 to 5", "Scaling from 2 to 5 replicas failed"),
        ("update", "The update failed"),
    ],
)
def test_the_error_of_a_failed_operation_carries_the_verdict(stage: Stage, name: str, title: str) -> None:
    def fail() -> None:
        stage.run.cluster.operations.append(Operation(f"failed {name}", clock.now(), clock.now(), has_failed=True))
        raise DeadlineExceeded("no suitable node")

    stage.end("answered")
    with pytest.raises(DeadlineExceeded) as caught, stage.run:
        fail()

    assert stage.run.result.status == "change-failed"
    assert title in caught.value.__notes__[0]
    assert "no suitable node" in caught.value.__notes__[0]


def test_any_other_timeout_ends_the_load_early(stage: Stage) -> None:
    stage.end("answered")
    with pytest.raises(DeadlineExceeded), stage.run:
        raise DeadlineExceeded("the test's own wait")

    assert [finding.code for finding in stage.run.result.findings][:1] == ["test-raised"]
