"""Brings the images of a team's project into a cluster's nodes, and reads their settings there."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Collection
from typing import cast

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.provisioning import StackCluster, image_sources
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.cluster.stack_images import HasStackImages
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.errors import is_expected

__tracebackhide__ = is_expected


def tag_in_nodes(swarm: Swarm, image: str) -> str:
    """Return the tag of the content that was last loaded under this name."""
    return swarm._stack_images.tags.in_nodes(image) if isinstance(swarm, HasStackImages) else image


def bodies_in_nodes(swarm: Swarm, plan: StackPlan) -> dict[str, Body]:
    """Return the plan's services with those tags."""
    bodies = plan.configuration["services"]
    return {name: {**body, "image": tag_in_nodes(swarm, body["image"])} for name, body in bodies.items()}


def image_settings(swarm: Swarm, plan: StackPlan) -> dict[str, Body]:
    """Return the configuration of each service's image in the nodes, or on its way there."""
    from docker.errors import NotFound

    found = {}
    for name, body in bodies_in_nodes(swarm, plan).items():
        pending = swarm._stack_images.pending_settings(body["image"]) if isinstance(swarm, HasStackImages) else None
        if pending is not None:
            found[name] = pending
            continue
        with contextlib.suppress(NotFound):  # the service's tasks report that
            found[name] = swarm.api.inspect_image(body["image"]).get("Config") or {}
    return found


def load_during_builds(cluster: StackCluster, merged: Merged) -> None:
    """Begin to load the ready-made images. Without a build, one transfer of all images sends shared layers once."""
    bodies: Collection[Body] = merged.configuration["services"].values()
    if built := {body.get("image") for body in bodies if "build" in body}:
        ready_made = {body["image"] for body in bodies if "image" in body} - built - cluster.given_images
        cast(HasStackImages, cluster)._stack_images.expect(ready_made)


def load_stack_images(cluster: StackCluster, plan: StackPlan, *, is_release: bool = False) -> None:
    """Load the plan's images, except those of `swarm_images`. Raises BadStack."""

    def is_provided(tag: str, name: str) -> bool:
        if tag in cluster.given_images:
            return True
        # The first deploy has built it, and the old version still runs it.
        return is_release and not has_image(cluster.host, name) and has_image(cluster.nodes[0].client, tag)

    images = {tag: name for tag, name in plan.images.items() if not is_provided(tag, name)}
    needed = dataclasses.replace(plan, images=images)
    sources = image_sources(cluster.host, needed, cluster.progress, cluster.progress.note)
    if is_release:
        cluster._load_stack_images(sources)
    else:  # the first deploy waits for each image when it needs it
        cast(HasStackImages, cluster)._stack_images.begin(sources)
