"""What the rules know of a history. It is derived once, for all rules and both readings. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.checks.policy.history import History, Revision
from pytest_swarm.checks.policy.replacements import SlotUpdate
from pytest_swarm.checks.policy.tasks import TaskLife


class TaskEvidence(NamedTuple):
    history: History
    faults: Sequence[Operation]
    slots: Sequence[Sequence[TaskLife]]
    updates: Sequence[SlotUpdate]

    @property
    def tasks(self) -> Iterator[TaskLife]:
        return itertools.chain.from_iterable(self.slots)

    def periods(self, key: Callable[[Revision], object]) -> list[list[Revision]]:
        """Split the revisions wherever the key changes."""
        return [list(period) for _, period in itertools.groupby(self.history.revisions, key)]

    def updates_in(self, period: Sequence[Revision]) -> list[SlotUpdate]:
        own = {id(revision) for revision in period}
        return [update for update in self.updates if id(update.revision) in own]
