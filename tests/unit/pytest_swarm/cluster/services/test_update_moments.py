"""Which moment of an update the JSON of a service and its tasks shows."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.services.update_moments import Moment, is_at

MOMENTS: tuple[Moment, ...] = ("starting", "between-batches", "monitoring")


def service_in(state: str) -> dict[str, Any]:
    return {"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "new@sha256:00"}}}, "UpdateStatus": {"State": state}}


def tasks_of(*slots: str) -> list[dict[str, Any]]:
    """Each slot lists its tasks as `image:state`, or as `image:state:desired state` if that is not `running`."""
    tasks = []
    for slot, texts in enumerate(slots, 1):
        for text in texts.split():
            image, state, desired = f"{text}:running".split(":")[:3]
            spec = {"ContainerSpec": {"Image": f"{image}@sha256:00"}}
            status = {"State": state}
            tasks.append(
                {"ID": f"{slot} {text}", "Slot": slot, "Spec": spec, "Status": status, "DesiredState": desired}
            )
    return tasks


REPLACED = "old:shutdown:shutdown new:running"


@pytest.mark.parametrize(
    ("slots", "moments"),
    [
        (["old:running", "old:running"], []),
        (["old:running:shutdown new:ready:ready", "old:running"], []),
        (["old:shutdown:shutdown new:starting", "old:running"], ["starting"]),
        (["old:running new:starting", "old:running"], ["starting"]),
        (["old:running new:running", "old:running"], []),
        (["old:starting", "old:running"], []),
        (["old:running", "new:starting"], []),  # an added replica replaces nothing
        ([REPLACED, "old:running"], ["between-batches"]),
        (["old:running:shutdown new:running", "old:running"], ["between-batches"]),
        ([REPLACED, "old:running new:ready:ready", "old:running"], []),
        ([REPLACED, "old:shutdown:shutdown new:starting"], ["starting"]),
        ([REPLACED, REPLACED], ["monitoring"]),
        ([REPLACED, "old:shutdown:remove"], ["monitoring"]),
        ([], []),
    ],
)
def test_the_slots_show_the_moment(slots: list[str], moments: list[str]) -> None:
    assert [moment for moment in MOMENTS if is_at(moment, service_in("updating"), tasks_of(*slots), "new")] == moments


@pytest.mark.parametrize("state", ["", "completed", "paused", "rollback_started"])
def test_only_an_update_in_progress_has_moments(state: str) -> None:
    assert not is_at("monitoring", service_in(state), tasks_of(REPLACED), "new")


def test_superseded_tasks_are_old_although_they_have_the_image() -> None:
    tasks = tasks_of("new:running", "new:running")

    assert is_at("between-batches", service_in("updating"), tasks, None, superseded=[tasks[1]["ID"]])
