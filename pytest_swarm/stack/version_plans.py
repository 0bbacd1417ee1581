"""Plans both versions of a stack for a swarm: for a test, for `check`, and for their preflight."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Mapping

from pytest_swarm.cluster.compose.capacity import Capacity
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.obstacles import distinct
from pytest_swarm.cluster.compose.payloads import Given
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack
from pytest_swarm.cluster.engines import PublishMode
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.release_plan import ReleaseRequest, new_images


@dataclasses.dataclass(frozen=True)
class VersionPlans:
    """The stack before the release, and after it if the new version has Compose files of its own."""

    old: StackPlan
    new: StackPlan | None

    @property
    def final(self) -> StackPlan:
        return self.new or self.old

    @property
    def notes(self) -> list[str]:
        return list(dict.fromkeys([*self.old.notes, *self.final.notes]))

    @property
    def needs(self) -> StackPlan:
        """A plan that lists the images of both versions, and what is missing."""
        old = self.old
        new = self.final
        return dataclasses.replace(
            old,
            images={**old.images, **new.images},
            builds={**old.builds, **new.builds},
            other_names={**new.other_names, **old.other_names},
            missing=tuple(distinct([*old.missing, *new.missing])),
            hint=old.hint or new.hint,
        )

    def changed_by(self, request: ReleaseRequest) -> list[str]:
        """Return the services that get another image or other settings. Raises BadStack."""
        before = self.old.configuration["services"]
        after = self.final.configuration["services"]
        named = new_images(request, planned_members(self.old) | planned_members(self.final))
        return [*named, *(name for name in after if after[name] != before.get(name))]


@dataclasses.dataclass(frozen=True, kw_only=True)
class Planner:
    """What a plan depends on besides the Compose files."""

    name: str
    publish_mode: PublishMode
    capacity: Capacity
    given: Given = dataclasses.field(default_factory=dict, repr=False)
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)

    def plan(self, old: Merged, new: Merged | None, pinned: Collection[str] = ()) -> VersionPlans:
        """The `pinned` services stay on the node of their volumes. Raises BadStack."""
        first = plan_stack(self.name, old, self.publish_mode, self.given, pinned, capacity=self.capacity)
        first = dataclasses.replace(first, labels=self.labels)
        return VersionPlans(first, plan_after(first, new, self.publish_mode) if new else None)


def plan_after(previous: StackPlan, merged: Merged, publish_mode: PublishMode) -> StackPlan:
    """Plan the version that replaces a deployed one. Raises BadStack."""
    plan = plan_stack(previous.name, merged, publish_mode, None, previous.updated, previous)
    return dataclasses.replace(plan, labels=previous.labels)
