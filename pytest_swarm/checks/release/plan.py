"""Decides which combinations of versions a release needs, and when. Pure."""

from __future__ import annotations

import dataclasses
import enum

from pytest_swarm.analysis.audits.release.acceptance import KnownProblem
from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination
from pytest_swarm.analysis.audits.release.skew import Method

RERUN_SECONDS = 1200.0


class ReleaseStage(enum.IntEnum):
    """How far a release has advanced."""

    DEPLOYED = enum.auto()
    MIGRATED = enum.auto()
    UPDATED = enum.auto()
    ROLLED_BACK = enum.auto()


@dataclasses.dataclass(frozen=True)
class Layout:
    """What a release changes. The *web service* is the changed service that receives the clients' requests."""

    old: str
    new: str
    has_migration: bool = False
    """Whether a step runs before the update. Without one, the new version may migrate as it starts."""
    back_ends: tuple[str, ...] = ()
    """The other changed services that serve HTTP. A copy of a version includes them."""
    workers: tuple[str, ...] = ()
    """The remaining changed services. They are not copied, so they stay old until the update."""
    overlapping_workers: tuple[str, ...] = ()
    """The workers whose old and new tasks run at once in production: they have several replicas, or start first."""
    has_overlap: bool = False
    """Whether two tasks of the web service run at once in production."""
    is_disposable: bool = False
    """Whether only the check uses the stack. Only then are copies started, tests repeated, and logs judged."""

    @property
    def other_services(self) -> tuple[str, ...]:
        return (*self.back_ends, *self.workers)


@dataclasses.dataclass(frozen=True)
class Choices:
    """The user's options. Without a `method`, the tests are rerun if that is possible within `rerun_seconds`."""

    rollback: bool = False
    method: Method | None = None
    combinations: tuple[Combination, ...] = OF_A_RELEASE
    rerun_seconds: float = RERUN_SECONDS
    accept: tuple[KnownProblem, ...] = ()


def stage_of(combination: Combination) -> ReleaseStage:
    if combination is Combination.ROLLED_BACK:
        return ReleaseStage.ROLLED_BACK
    return ReleaseStage.UPDATED if combination in (Combination.UPDATED, Combination.OLD_WEB) else ReleaseStage.MIGRATED


def needs_copy(combination: Combination) -> bool:
    """Whether the web service has to run beside the stack's own tasks."""
    return combination not in (Combination.OLD, Combination.BOTH_WORKERS, Combination.UPDATED, Combination.ROLLED_BACK)


def occurs(combination: Combination, layout: Layout) -> bool:
    """Whether the release passes through the combination, and it differs from the earlier ones."""
    services = {
        Combination.NEW_WEB: layout.back_ends,
        Combination.BOTH_WORKERS: layout.overlapping_workers,
        Combination.UPDATED: layout.workers,
        Combination.OLD_WEB: layout.other_services,
    }
    return bool(services.get(combination, True))


def plan(layout: Layout, choices: Choices, *, has_writes: bool = True) -> list[Combination]:
    """Return the combinations that the release passes through, whether or not the user has chosen them."""
    unused = set() if has_writes else {Combination.NEW_WRITES, Combination.OLD_WRITES}
    unused |= set() if choices.rollback else {Combination.ROLLED_BACK}
    return [combination for combination in OF_A_RELEASE if occurs(combination, layout) and combination not in unused]
