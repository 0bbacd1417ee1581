"""Keeps one twin of each state, for the steps that use it in turn."""

from __future__ import annotations

import contextlib
from concurrent.futures import Future, wait

from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.probes.crawl.twins import Twin, Twins
from pytest_swarm.runtime.background import in_background


class SharedTwins:
    def __init__(self, twins: Twins) -> None:
        self._twins = twins
        self._running: dict[State, contextlib.ExitStack] = {}
        self.starts: dict[State, Future[Twin]] = {}

    def start(self, state: State) -> Future[Twin]:
        if state not in self.starts:
            running = self._running[state] = contextlib.ExitStack()
            self.starts[state] = in_background(lambda: running.enter_context(self._twins.running(state)), "twin")
        return self.starts[state]

    def remove(self, *, keep: State | None = None) -> None:
        """Their logs are in the archive afterwards. Raises what `sweep_errors` lists."""
        states = [state for state in self.starts if state is not keep]
        wait([self.starts.pop(state) for state in states])
        removals = [in_background(self._running.pop(state).close, "twin") for state in states]
        for removal in wait(removals).done:
            removal.result()
