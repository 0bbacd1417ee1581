"""Observes the load's own requests, in the states in which it has sent them."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from typing import cast

from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.probes.locust.control import observe_load
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.load.user_file import UserFileGenerator
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.user_file.accepted import route_of

_CHANCE_LOSSES = 3


class LoadRows:
    def __init__(self, stack: ObservedStack, files: LocustFiles) -> None:
        self._stack = stack
        self._state_at = stack.timeline.state_at
        self._files = files

    def records(self) -> list[ClientRecord]:
        """Return the requests so far that no fault has disturbed."""
        return self._stack.timeline.undisturbed(self._stack.load.generator.reader.records())

    def rest_of_baseline(self, known: Sequence[ClientRecord]) -> Iterator[Row]:
        """Wait for the end of the load's baseline, and add its further requests to the control."""
        generator = cast(UserFileGenerator, self._stack.load.generator)
        generator.await_baseline()
        rest = [record for record in self.records()[len(known) :] if record.finished <= generator.baseline_end]
        self._files.new_control.add(rest)
        return observe_load(State.OLD, rest)

    def has_failed(self, since: float) -> bool:
        """Whether the losses since a moment have broken the budget."""
        return bool(self._lost_beyond_budget(lambda record: record.scheduled >= since))

    def failing_tasks(self) -> set[str]:
        """Return the tasks whose routes have broken the budget while only the new version ran."""
        lost = self._lost_beyond_budget(lambda record: self._state_at(record.scheduled) is State.NEW)
        return {step.task for step in self._files.new_control.steps if not lost.isdisjoint(map(route_of, step.records))}

    def rows(self) -> Iterator[Row]:
        """Yield the rows of the whole load, and add its responses to those of the sweeps."""
        early = {(early.route, early.status) for early in self._files.early_failures}
        by_state = defaultdict(list)
        records = self.records()
        # The ledger judges the requests of a restart.
        for period in self._stack.restarts.periods():
            records = [record for record in records if not period.overlaps(record.scheduled, record.finished)]
        for record in records:
            began = self._state_at(record.scheduled)
            ended = self._state_at(record.finished)
            # A request that overlaps a step belongs to it, even if it waited beyond its end.
            state = began if began is not State.OLD and not (ended and ended.is_step) else ended
            if state is not None and not (state.has_old_server and (route_of(record), record.status) in early):
                by_state[state].append(record)
        for state, records in by_state.items():
            self._files.responses.add(state, records)
            if state is not State.OLD:  # the control already has these rows
                yield from observe_load(state, records)

    def _lost_beyond_budget(self, is_selected: Callable[[ClientRecord], bool]) -> set[str]:
        """Return the routes that lost some of these requests, if those are more than the budget or chance allows."""
        rows = observe_load(State.NEW, list(filter(is_selected, self.records())))
        losses = [row for row in rows if row.failures and self._files.new_control.lacks(row)]
        allowed = max(self._stack.load.config.budget.with_loss_limit().get("lost", math.inf), _CHANCE_LOSSES)
        return {row.subject.name for row in losses} if sum(row.failures for row in losses) > allowed else set()
