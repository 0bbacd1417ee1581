"""The states of a release in which it is observed. Pure."""

from __future__ import annotations

import enum
from typing import NamedTuple


class RequestSplit(enum.Enum):
    """How the requests of a state are divided between the versions."""

    ONE_VERSION = enum.auto()
    BY_METHOD = enum.auto()
    ALTERNATING = enum.auto()
    MID_TASK = enum.auto()


class _Versions(NamedTuple):
    is_web_new: bool
    """If the requests are divided by method or in turn: whether the writes, or the first request, go to the new one."""
    are_back_ends_new: bool
    are_workers_new: bool
    description: str
    split: RequestSplit = RequestSplit.ONE_VERSION


class State(enum.StrEnum):
    """A state of a release, in the order of the sweeps. Only the tests of `skew` have those after `worker-stop`."""

    OLD = "old"
    MIGRATION = "migration"
    MIGRATED = "migrated"
    UPDATE = "update"
    NEW = "new"
    ROLLBACK = "rollback"
    ROLLED_BACK = "rolled-back"
    AFTER_LOAD = "after-load"
    OLD_WORKERS = "old-workers"
    OLD_WEB = "old-web"
    OLD_BACK_ENDS = "old-back-ends"
    NEW_BACK_ENDS = "new-back-ends"
    OLD_CALLEES = "old-callees"
    NEW_CALLEES = "new-callees"
    OLD_TO_NEW = "old-to-new"
    NEW_TO_OLD = "new-to-old"
    OLD_COPIES = "old-copies"
    NEW_COPIES = "new-copies"
    WORKER_STOP = "worker-stop"
    SECOND_TASK = "second-task"
    NEW_WRITES = "new-writes"
    OLD_WRITES = "old-writes"
    ALTERNATING_OLD = "alternating-old"
    ALTERNATING_NEW = "alternating-new"
    OLD_RESTARTED = "old-restarted"
    NEW_TESTS = "new-tests"
    BOTH_WORKERS = "both-workers"

    @property
    def versions(self) -> _Versions:
        return _VERSIONS[self]

    @property
    def description(self) -> str:
        """The end of a sentence such as "2 routes fail ..."."""
        return self.versions.description

    @property
    def is_of_release(self) -> bool:
        """Whether the release has begun."""
        return self not in (State.OLD, State.SECOND_TASK)

    @property
    def is_step(self) -> bool:
        """Whether the stack is changing, so that only the load can observe it."""
        return self in (State.MIGRATION, State.UPDATE, State.ROLLBACK)

    @property
    def is_mix(self) -> bool:
        return self.mixes_servers or self.is_span or self.is_control or self in (State.OLD_WORKERS, State.OLD_WEB)

    @property
    def is_control(self) -> bool:
        """Whether it repeats the set-up of a failed mix, with one version on both sides."""
        return self in (State.OLD_COPIES, State.NEW_COPIES)

    @property
    def is_span(self) -> bool:
        """Whether each Locust task begins on the servers of one version, and ends on those of the other."""
        return self.versions.split is RequestSplit.MID_TASK

    @property
    def is_split(self) -> bool:
        """Whether each request is routed by itself, to one version or the other."""
        return self.versions.split in (RequestSplit.BY_METHOD, RequestSplit.ALTERNATING)

    @property
    def mixes_servers(self) -> bool:
        """Whether servers of one version call those of the other. Such a state keeps the stack's own workers."""
        return self in (State.OLD_BACK_ENDS, State.NEW_BACK_ENDS, State.OLD_CALLEES, State.NEW_CALLEES)

    @property
    def has_old_server(self) -> bool:
        return not (self.versions.is_web_new and self.versions.are_back_ends_new)

    @property
    def has_new_server(self) -> bool:
        return self.versions.is_web_new or self.versions.are_back_ends_new


_VERSIONS = {
    State.OLD: _Versions(False, False, False, "on the old version"),
    State.MIGRATED: _Versions(False, False, False, "on the old version after the migration"),
    State.NEW: _Versions(True, True, True, "on the new version"),
    State.ROLLED_BACK: _Versions(False, False, False, "on the old version after the rollback"),
    State.MIGRATION: _Versions(False, False, False, "during the migration"),
    State.UPDATE: _Versions(True, False, False, "during the update"),
    State.ROLLBACK: _Versions(False, True, True, "during the rollback"),
    State.AFTER_LOAD: _Versions(True, True, True, "after the load's users had ended"),
    State.OLD_WORKERS: _Versions(True, True, False, "on the new web service with the old workers"),
    State.OLD_WEB: _Versions(False, False, True, "on the old web service beside the new version"),
    State.OLD_BACK_ENDS: _Versions(True, False, True, "on the new web service with the old back ends"),
    State.NEW_BACK_ENDS: _Versions(False, True, True, "on the old web service with the new back ends"),
    State.OLD_CALLEES: _Versions(True, False, True, "with new servers that call old ones"),
    State.NEW_CALLEES: _Versions(False, True, True, "with old servers that call new ones"),
    State.OLD_TO_NEW: _Versions(
        True, False, True, "in tasks that begin on the old version and end on the new one", RequestSplit.MID_TASK
    ),
    State.NEW_TO_OLD: _Versions(
        False, True, True, "in tasks that begin on the new version and end on the old one", RequestSplit.MID_TASK
    ),
    State.OLD_COPIES: _Versions(False, False, False, "with the old version on both sides"),
    State.NEW_COPIES: _Versions(True, True, True, "with the new version on both sides"),
    State.WORKER_STOP: _Versions(True, True, True, "at the test's stop of a new worker"),
    State.SECOND_TASK: _Versions(False, False, False, "on a second task of the old version"),
    State.NEW_WRITES: _Versions(True, True, False, "with writes on the new version", RequestSplit.BY_METHOD),
    State.OLD_WRITES: _Versions(False, False, False, "with reads on the new version", RequestSplit.BY_METHOD),
    State.ALTERNATING_OLD: _Versions(False, False, False, "on the old and the new version", RequestSplit.ALTERNATING),
    State.ALTERNATING_NEW: _Versions(True, True, False, "on the new and the old version", RequestSplit.ALTERNATING),
    State.OLD_RESTARTED: _Versions(False, False, False, "on an old task that starts after the new version"),
    State.NEW_TESTS: _Versions(False, False, False, "on the old version with the new tests"),
    State.BOTH_WORKERS: _Versions(False, False, True, "with old and new workers together"),
}
