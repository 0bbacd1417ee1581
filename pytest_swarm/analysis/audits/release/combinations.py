"""The labels under which `skew` shows the states of a release. Pure."""

from __future__ import annotations

import enum
from typing import TypeVar

from pytest_swarm.analysis.audits.release.states import RequestSplit, State

T = TypeVar("T")


class Combination(enum.StrEnum):
    """Which version gets which requests, and when."""

    SECOND_TASK = "second-task"
    OLD = "old"
    NEW = "new"
    NEW_WEB = "new-web"
    NEW_WRITES = "new-writes"
    OLD_WRITES = "old-writes"
    ALTERNATING_OLD = "alternating-old"
    ALTERNATING_NEW = "alternating-new"
    OLD_RESTARTED = "old-restarted"
    NEW_TESTS = "new-tests"
    BOTH_WORKERS = "both-workers"
    UPDATED = "updated"
    OLD_WEB = "old-web"
    ROLLED_BACK = "rolled-back"

    @classmethod
    def of(cls, state: State) -> Combination:
        return _BY_STATE[state]

    @property
    def state(self) -> State:
        return _LABELS[self][0]

    def choose(self, old: T, new: T) -> tuple[T, T]:
        """Return the versions that get the writes and the reads or, if they alternate, the first and second request."""
        first, other = (new, old) if self.state.versions.is_web_new else (old, new)
        return first, other if self.is_split else first

    @property
    def alternates(self) -> bool:
        return self.state.versions.split is RequestSplit.ALTERNATING

    @property
    def reads_on_old(self) -> bool:
        """Whether the old version serves the reads."""
        _, of_reads = self.choose("old", "new")
        return of_reads == "old"

    @property
    def is_split(self) -> bool:
        return self.state.is_split

    def describe(self, old: str, new: str) -> str:
        """Return the end of a sentence such as "2 routes fail ..."."""
        return _LABELS[self][1].format(old=old, new=new)


_LABELS = {
    Combination.SECOND_TASK: (State.SECOND_TASK, "on a second task of {old}"),
    Combination.OLD: (State.MIGRATED, "on {old} after the migration"),
    Combination.NEW: (State.OLD_WORKERS, "on {new}"),
    Combination.NEW_WEB: (State.OLD_BACK_ENDS, "on {new} with the old back ends"),
    Combination.NEW_WRITES: (State.NEW_WRITES, "with writes on {new} and reads on {old}"),
    Combination.OLD_WRITES: (State.OLD_WRITES, "with writes on {old} and reads on {new}"),
    Combination.ALTERNATING_OLD: (State.ALTERNATING_OLD, "with requests that alternate between {old} and {new}"),
    Combination.ALTERNATING_NEW: (State.ALTERNATING_NEW, "with requests that alternate between {new} and {old}"),
    Combination.OLD_RESTARTED: (State.OLD_RESTARTED, "on a task of {old} that starts after {new}"),
    Combination.NEW_TESTS: (State.NEW_TESTS, "on {old} with the tests of {new}"),
    Combination.BOTH_WORKERS: (State.BOTH_WORKERS, "on {old} with old and new workers together"),
    Combination.UPDATED: (State.NEW, "on {new} after the update of all services"),
    Combination.OLD_WEB: (State.OLD_WEB, "on {old} with the new workers and back ends"),
    Combination.ROLLED_BACK: (State.ROLLED_BACK, "on {old} after the rollback"),
}
_BY_STATE = {combination.state: combination for combination in Combination}

OF_A_RELEASE: tuple[Combination, ...] = tuple(
    combination for combination in Combination if combination not in (Combination.SECOND_TASK, Combination.NEW_TESTS)
)
"""In the order in which they run. The other two cannot be chosen, and are reported only if they fail."""


class Outcome(enum.StrEnum):
    """The result of a route or a test in one combination, from the least to the most significant."""

    SKIPPED = "skipped"
    PASSED = "passed"
    CHANGED = "changed"
    ACCEPTED = "accepted"
    FAILED = "failed"


def worst(*outcomes: Outcome) -> Outcome:
    return max(outcomes, key=list(Outcome).index)
