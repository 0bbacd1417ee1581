"""Divides a history into the periods in which an orchestrator counts failures towards one action. Pure."""

from __future__ import annotations

import bisect
import dataclasses
import itertools
import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_swarm.checks.policy.history import Revision
from pytest_swarm.checks.policy.rollouts import Rollout, SlotUpdate
from pytest_swarm.checks.policy.tasks import TaskLife

_ROUNDING_SECONDS = 0.001


class Action(NamedTuple):
    """A pause or an automatic rollback, with the revision that it followed."""

    before: Revision
    reported: Revision


@dataclasses.dataclass(frozen=True)
class UpdateAttempt:
    """An update or a rollback, until a client asks for another version, or resumes it after a pause."""

    revisions: Sequence[Revision]
    following: Revision | None
    action: Action | None
    updates: Sequence[SlotUpdate]
    is_return: bool
    """Whether the service has had this version before, so that there may be nothing to roll back to."""
    is_resumed: bool
    """Whether it follows another attempt with its version, whose tasks may still be starting."""

    @property
    def version(self) -> str:
        return self.revisions[0].version

    @property
    def began(self) -> float:
        return self.revisions[0].time

    @property
    def until(self) -> float:
        return self.following.time if self.following else math.inf


def attempts_of(rollouts: Sequence[Rollout], slots: Sequence[Sequence[TaskLife]]) -> Iterator[UpdateAttempt]:
    failure_polls = sorted(task.failure.latest for tasks in slots for task in tasks if task.failure)
    earlier_versions: set[str] = set()
    for rollout, next_rollout in itertools.zip_longest(rollouts, rollouts[1:]):
        groups = _split(rollout.revisions, failure_polls)
        followers = [*(group[0] for group in groups[1:]), next_rollout.revisions[0] if next_rollout else None]
        for revisions, following in zip(groups, followers, strict=True):
            own = {id(revision) for revision in revisions}
            if any(revision.state for revision in revisions):
                yield UpdateAttempt(
                    revisions=revisions,
                    following=following,
                    action=_action(revisions, following),
                    updates=[update for update in rollout.updates if id(update.revision) in own],
                    is_return=revisions[0].version in earlier_versions,
                    is_resumed=revisions is not groups[0],
                )
        earlier_versions.add(rollout.revisions[0].version)


def _split(revisions: Sequence[Revision], failure_polls: Sequence[float]) -> list[list[Revision]]:
    groups = [[revisions[0]]]
    for earlier, later in itertools.pairwise(revisions):
        # A pause may begin and end between two polls, after a failure that either of them has shown.
        since = later.time - later.unseen_seconds - _ROUNDING_SECONDS
        has_failure = bisect.bisect_left(failure_polls, since) < bisect.bisect_right(failure_polls, later.time)
        may_have_paused = earlier.is_paused or (later.is_in_progress and has_failure)
        is_requested = later.request != earlier.request and not later.is_automatic_rollback_after(earlier)
        begins = later.is_in_progress and not earlier.is_in_progress
        if begins or (may_have_paused and is_requested):
            groups.append([])
        groups[-1].append(later)
    return groups


def _action(revisions: Sequence[Revision], following: Revision | None) -> Action | None:
    if revisions[0].is_paused:  # it began and failed between two polls
        return Action(revisions[0], revisions[0])
    for earlier, later in itertools.pairwise(revisions):
        if later.is_paused or later.is_automatic_rollback_after(earlier):
            return Action(earlier, later)
    if following is not None and following.is_automatic_rollback_after(revisions[-1]):
        return Action(revisions[-1], following)
    return None
