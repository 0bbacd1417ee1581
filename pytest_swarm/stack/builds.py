"""Builds the images of a Compose file's services, and names them by their content."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

from pytest_swarm.images.building import Build, BuildFailed, build_image
from pytest_swarm.stack.compose_files import Merged
from pytest_swarm.stack.plan import build_of
from pytest_swarm.stack.translation import BadStack

if TYPE_CHECKING:
    import docker


def built_images(
    merged: Merged,
    names: Collection[str],
    client: docker.DockerClient,
    environment: Mapping[str, str] | None,
    progress: Callable[[str], None],
) -> dict[str, str]:
    """Return the image of each named service that has a `build`. The user's own tags do not change. Raises BadStack.

    The engine's cache gives unchanged sources the same image, so a service that the release keeps has the same name.
    """
    services, images = merged.configuration["services"], dict[str, str]()
    built: list[tuple[Build, str]] = []
    for name in sorted(each for each in names if services[each].get("build")):
        if (build := build_of(services[name]["build"])) is None:
            raise BadStack(
                f"the build of {name} has options that are not supported, such as secrets, ssh or network: "
                "build both versions yourself, and use --image"
            )
        if not (tag := next((tag for other, tag in built if other == build), "")):
            try:
                image = build_image(name, build, client, progress, environment)
            except BuildFailed as error:
                raise BadStack(str(error)) from None
            source = os.path.relpath(build.folder, merged.folder)
            repository = "-".join(["swarm-rollout", *re.findall(r"[a-z0-9]+", f"{merged.project} {source}".lower())])
            built.append((build, tag := f"{repository}:{str(image.id).rpartition(':')[2][:12]}"))
            image.tag(*tag.split(":"))
        images[name] = tag
    # A worker often has no build of its own, and names the image of the web service.
    tags = {services[name]["image"]: tag for name, tag in images.items() if "image" in services[name]}
    return {name: tags[body["image"]] for name, body in services.items() if body.get("image") in tags} | images
