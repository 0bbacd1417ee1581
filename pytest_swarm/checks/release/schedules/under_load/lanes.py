"""Runs the steps after the load in two lanes: those on the stack in turn, and those on its twins beside them."""

from __future__ import annotations

import functools
import itertools
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait

from pytest_swarm.checks.release.observers.order import Asset
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.runtime.background import in_background

_CLEANUP_SECONDS = 60.0


class Lanes:
    """`steps` are in their order."""

    def __init__(self, steps: Sequence[LaterStep]) -> None:
        self._on_stack = [step for step in steps if not step.uses_only_twins]
        self._on_twins = [step for step in steps if step.uses_only_twins]
        self._ends: dict[LaterStep, Future[None]] = {step: Future() for step in self._on_stack}

    def run(self, end_observers: Callable[[], None]) -> None:
        is_over = threading.Event()
        beside: list[Future[None]] = []
        for step in self._on_twins:
            earlier = [*beside, *(self._ends[each] for each in self._on_stack if step.follows(type(each)))]
            self._ends[step] = in_background(functools.partial(_run_after, earlier, step), "twins", is_over)
            beside.append(self._ends[step])
        try:
            self._run_on_stack(end_observers)
            self._join()
        finally:
            is_over.set()
            for step in self._on_stack:
                self._ends[step].cancel()
            wait(beside, _CLEANUP_SECONDS)

    def wait_for(self, asset: Asset) -> None:
        for step, end in tuple(self._ends.items()):
            if asset in step.provides:
                end.result()

    def _run_on_stack(self, end_observers: Callable[[], None]) -> None:
        for step in self._on_stack[:1]:
            step.prepare()
        for step, following in itertools.zip_longest(self._on_stack, self._on_stack[1:]):
            if any(step.follows(type(each)) for each in self._on_twins):
                self._join()
            if Asset.OBSERVERS in step.disturbs:
                end_observers()
            if following:
                following.prepare()
            step.run()
            self._ends[step].set_result(None)

    def _join(self) -> None:
        """Only this thread appends rows, so their order does not depend on which lane is faster."""
        for step in self._on_twins:
            self._ends[step].result()
        while self._on_twins:
            self._on_twins.pop(0).judge()


def _run_after(earlier: Sequence[Future[None]], step: LaterStep) -> None:
    for end in earlier:
        end.result()
    step.run()
