"""Recognizes the moments of a rolling update in the API's JSON of a service and its tasks."""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Collection, Sequence

from pytest_swarm.cluster.services.conditions import (
    ApiObject,
    is_live,
    is_running,
    slot_of,
    state_of,
    up_to_date,
    update_state,
)
from pytest_swarm.cluster.services.service_spec import replaces_tasks
from pytest_swarm.plans.plan import Moment as Moment


class _Slot(enum.Enum):
    NOT_BEGUN = enum.auto()
    IN_PROGRESS = enum.auto()
    REPLACED = enum.auto()


def is_at(
    moment: Moment, service: ApiObject, tasks: Sequence[ApiObject], image: str | None, superseded: Collection[str] = ()
) -> bool:
    """Whether an update to `image`, which also replaces the `superseded` tasks, is at this moment."""
    if moment == "submitted":
        return True
    if update_state(service) != "updating":
        return False
    new = up_to_date(service, tasks, image, superseded)
    if moment == "starting":
        return _has_starting_replacement(tasks, new)
    if moment == "between-batches":
        return _slot_states(tasks, new) == {_Slot.REPLACED, _Slot.NOT_BEGUN}
    return _slot_states(tasks, new) == {_Slot.REPLACED}


def hides_rollback(before: ApiObject, after: ApiObject) -> bool:
    """Whether the update that ran `before` was rolled back, and a later change has erased that from the status."""
    previous = before.get("PreviousSpec")
    if not previous or update_state(after).startswith("rollback"):
        return False
    return replaces_tasks(before["Spec"], after["Spec"]) and not replaces_tasks(previous, after["Spec"])


def _has_starting_replacement(tasks: Sequence[ApiObject], new: Collection[str]) -> bool:
    old_slots = {slot_of(task) for task in tasks if task["ID"] not in new}
    starting = [task for task in tasks if _is_wanted(task) and state_of(task) == "starting"]
    return any(task["ID"] in new and slot_of(task) in old_slots for task in starting)


def _slot_states(tasks: Sequence[ApiObject], new: Collection[str]) -> set[_Slot]:
    """An old task that is stopping does not count: neither orchestrator's delay or monitoring waits for its exit."""
    slots = defaultdict(list)
    for task in filter(_is_wanted, tasks):
        slots[slot_of(task)].append(task)
    return {_slot_state(wanted, new) for wanted in slots.values()}


def _slot_state(wanted: Sequence[ApiObject], new: Collection[str]) -> _Slot:
    if all(task["ID"] not in new for task in wanted):
        return _Slot.NOT_BEGUN
    if all(task["ID"] in new and is_running(task) for task in wanted):
        return _Slot.REPLACED
    return _Slot.IN_PROGRESS


def _is_wanted(task: ApiObject) -> bool:
    """A stop-first replacement has the desired state `ready` until the old task has exited."""
    return is_live(task) and task["DesiredState"] in ("ready", "running")
