"""Slow requests on a busy machine with 2 cores. Those from 20 s to 25 s take 3 s."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pytest_swarm.analysis.cpu_pressure import CpuSample, parse_sample
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.analysis.responses.changes import Change
from pytest_swarm.analysis.responses.differences import Difference, DifferenceCode
from pytest_swarm.measure.result import Result, Status
from pytest_swarm.verdict.problems import slow_machine
from tests.unit.pytest_swarm.books import record
from tests.unit.pytest_swarm.rollouts import load_run
from tests.unit.pytest_swarm.verdicts import conclusion_of

COUNTERS = """\
some avg10=87.28 avg60=61.72 avg300=20.48 total=70441997
full avg10=0.00 avg60=0.00 avg300=0.00 total=0
cpu  500 100 200 1000 50 0 30 20 400 0
cpu0 250 50 100 500 25 0 15 10 200 0
cpu1 250 50 100 500 25 0 15 10 200 0
intr 1234 0 0
"""


def samples(during: range, *, waiting: float = 0.9, idle: float = 0.0) -> list[CpuSample]:
    """The machine is idle outside `during`."""
    found = [CpuSample(0.0, 0.0, 0, 0, 2)]
    for second in range(45):
        last = found[-1]
        waited = last.waited_seconds + (waiting if second in during else 0.0)
        idle_ticks = last.idle_ticks + round(200 * (idle if second in during else 1.0))
        found.append(CpuSample(second + 1.0, waited, idle_ticks, last.ticks + 200, 2))
    return found


def slow_run(cpu_samples: list[CpuSample], *, held: float | None = None) -> Result:
    records = [record(second, at=second, seconds=3.0 if 20 <= second < 25 else 0.01) for second in range(45)]
    records = [replace(request, status=200, held_seconds=held) for request in records]
    update = Operation("update", 20.0, 40.0)
    ledger = balance(records, [], split_into_phases(0.0, 50.0, [update]), len(records))
    run = load_run(ledger, [update], budget="p99=2s")
    assert run.service is not None
    run = replace(run, service=replace(run.service, cpu_samples=tuple(cpu_samples)))
    return replace(run, findings=(*slow_machine(run), *run.findings))


def test_a_limit_that_the_machine_breaks_makes_the_run_invalid() -> None:
    run = slow_run(samples(range(20, 27)))

    text = " ".join(run.explain().split())

    assert run.status is Status.INVALID
    assert "short of CPU during the slow requests: processes waited for its 2 cores 90% of the time" in text
    assert "Repeat the test on a machine with spare CPU" in text
    assert "start-first" not in text


def test_requests_that_waited_for_a_task_keep_their_fix() -> None:
    run = slow_run(samples(range(20, 27)), held=2.9)
    text = " ".join(run.explain().split())

    assert run.status is Status.OVER_BUDGET
    assert "the machine was short of CPU" in text
    assert "Use the order start-first" in text


@pytest.mark.parametrize(
    "cpu_samples",
    [
        pytest.param(samples(range(0)), id="idle"),
        pytest.param(samples(range(15)), id="busy at another time"),
        pytest.param(samples(range(45), idle=0.8), id="a container at its CPU limit"),
        pytest.param(samples(range(45), waiting=0.1), id="busy without a queue"),
        pytest.param([], id="not measured"),
    ],
)
def test_a_machine_with_enough_cpu_is_no_excuse(cpu_samples: list[CpuSample]) -> None:
    text = " ".join(slow_run(cpu_samples).explain().split())

    assert "CPU" not in text
    assert "Keep more tasks serving" in text


def test_the_counters_are_read_from_the_kernel_files() -> None:
    assert parse_sample(COUNTERS, 7.0) == CpuSample(7.0, 70.441997, idle_ticks=1050, ticks=1900, cores=2)
    assert parse_sample(COUNTERS.partition("\n")[2], 7.0) is None


@pytest.mark.parametrize(
    ("code", "busy", "is_warning"),
    [
        (DifferenceCode.SLOWER, range(40, 45), False),
        (DifferenceCode.SLOWER, range(20, 40), True),
        (DifferenceCode.SLOWER, range(0), True),
        (DifferenceCode.LARGER, range(40, 45), True),
    ],
)
def test_a_route_that_is_slower_during_a_shortage_is_only_a_note(
    code: DifferenceCode, busy: range, is_warning: bool
) -> None:
    change = Change("/tickets", Difference(code), count=20, first=40.0, is_lasting=True)
    run = slow_run(samples(busy))
    run = replace(run, ledger=replace(run.ledger, changes=(change,)))

    conclusion = conclusion_of(run)

    assert any(str(change) in warning for warning in conclusion.warnings) == is_warning
    assert any(str(change) in note and "short of CPU" in note for note in conclusion.notes) != is_warning
    assert run.ledger.changed == 20


def test_a_route_that_is_slower_after_a_fault_is_only_a_note() -> None:
    change = Change("/tickets", Difference(DifferenceCode.SLOWER), count=20, first=40.0, is_lasting=False)
    operations = [Operation("update", 20.0, 40.0), Operation("task of db killed", 39.0, 39.0, is_fault=True)]
    run = load_run(replace(slow_run([]).ledger, changes=(change,)), operations)

    conclusion = conclusion_of(run)

    assert not conclusion.warnings
    assert f"the latency was not judged, because the test injected a fault: {change}" in conclusion.notes
