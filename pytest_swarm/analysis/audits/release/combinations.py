"""The combinations of the old and the new version that a release passes through. Pure."""

from __future__ import annotations

import enum
from typing import TypeVar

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

    def choose(self, old: T, new: T) -> tuple[T, T]:
        """Return the versions that get the writes and the reads or, if they alternate, the first and second request."""
        first, second = _DETAILS[self][0].split()
        return (new if first == "new" else old), (new if second == "new" else old)

    @property
    def alternates(self) -> bool:
        return self in (Combination.ALTERNATING_OLD, Combination.ALTERNATING_NEW)

    @property
    def reads_on_old(self) -> bool:
        """Whether the old version serves the reads."""
        _, of_reads = self.choose("old", "new")
        return of_reads == "old"

    @property
    def is_split(self) -> bool:
        """Whether both versions get requests."""
        return len(set(self.choose("old", "new"))) > 1

    def describe(self, old: str, new: str) -> str:
        """Return the end of a sentence such as "2 routes fail ..."."""
        return _DETAILS[self][1].format(old=old, new=new)


_DETAILS = {
    Combination.SECOND_TASK: ("old old", "on a second task of {old}"),
    Combination.OLD: ("old old", "on {old} after the migration"),
    Combination.NEW: ("new new", "on {new}"),
    Combination.NEW_WEB: ("new new", "on {new} with the old back ends"),
    Combination.NEW_WRITES: ("new old", "with writes on {new} and reads on {old}"),
    Combination.OLD_WRITES: ("old new", "with writes on {old} and reads on {new}"),
    Combination.ALTERNATING_OLD: ("old new", "with requests that alternate between {old} and {new}"),
    Combination.ALTERNATING_NEW: ("new old", "with requests that alternate between {new} and {old}"),
    Combination.OLD_RESTARTED: ("old old", "on a task of {old} that starts after {new}"),
    Combination.NEW_TESTS: ("old old", "on {old} with the tests of {new}"),
    Combination.BOTH_WORKERS: ("old old", "on {old} with old and new workers together"),
    Combination.UPDATED: ("new new", "on {new} after the update of all services"),
    Combination.OLD_WEB: ("old old", "on {old} with the new workers and back ends"),
    Combination.ROLLED_BACK: ("old old", "on {old} after the rollback"),
}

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
