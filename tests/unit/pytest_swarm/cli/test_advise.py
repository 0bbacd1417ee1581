"""Which policies are tried, and what the command makes of the trials."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.cli import advise as module
from pytest_swarm.cli.advise import Trial, TriedPolicy, advise, candidates
from pytest_swarm.cli.check import Wanted
from pytest_swarm.cli.check_verdict import LOST

SECONDS = {("start-first", 4): 3.0, ("stop-first", 4): 2.0, ("start-first", 2): 5.0}


def test_both_orders_are_tried_with_all_half_and_one() -> None:
    assert [(each.order, each.parallelism) for each in candidates(4)] == [
        ("start-first", 4),
        ("start-first", 2),
        ("start-first", 1),
        ("stop-first", 4),
        ("stop-first", 2),
        ("stop-first", 1),
    ]
    assert len(list(candidates(1))) == 2


@pytest.mark.parametrize(("unreliable", "best"), [(None, ("stop-first", 4)), (("stop-first", 4), ("start-first", 4))])
def test_the_fastest_that_loses_nothing_every_time_is_advised(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], unreliable: Any, best: tuple[str, int]
) -> None:
    """One that loses something only in its second run is passed over."""

    def attempt(stack: Any, trial: Trial, images: list[str], progress: Any) -> None:
        key = (trial.policy.order, trial.policy.parallelism)
        trial.seconds.append(SECONDS.get(key, 9.0))
        trial.sent += 100
        if key == unreliable and len(trial.seconds) == 2:
            trial.problem = "lost: allowed 0, seen 1"

    assert run(monkeypatch, attempt) == 0
    printed = capsys.readouterr().out
    assert TriedPolicy(*best).lines() in printed
    assert "in 3 runs" in printed


def test_when_every_policy_loses_something_the_causes_are_said(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def attempt(stack: Any, trial: Trial, images: list[str], progress: Any) -> None:
        trial.seconds.append(1.0)
        trial.problem = "lost: allowed 0, seen 1"

    assert run(monkeypatch, attempt) == LOST
    assert "No policy keeps to lost=0: something else is missing.\n3 lost because" in capsys.readouterr().out


def run(monkeypatch: pytest.MonkeyPatch, attempt: Any) -> int:
    class Stack:
        session = SimpleNamespace(any_failed=False)
        is_as_before = True
        old_image, new_image = "shop:1", "shop:2"
        service = SimpleNamespace(
            deployment=SimpleNamespace(image="shop:1", replicas=4),
            cluster=SimpleNamespace(engine=SimpleNamespace(title="Docker's swarm mode")),
        )
        loads = SimpleNamespace(runs=[SimpleNamespace(causes=("3 lost because it was slow.",))])

        def __enter__(self) -> Stack:
            return self

        def __exit__(self, *_: object) -> None:
            pass

    monkeypatch.setattr(module, "report", lambda stack: None)
    monkeypatch.setattr(module, "_try", attempt)
    nothing: Any = None
    place: Any = Stack()
    return advise(place, Wanted((), "web", "shop:2", budget=Budget.parse("lost=0")), nothing, runs=3)
