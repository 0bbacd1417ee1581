"""Builds the images of a Compose file's services, and finds the other services that run them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

from pytest_swarm.cluster.compose.compose_build import build_services
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import tagged
from pytest_swarm.cluster.compose.service_build import build_of
from pytest_swarm.runtime.host.engine_address import engine_environment

if TYPE_CHECKING:
    import docker


def built_images(
    merged: Merged,
    names: Collection[str],
    client: docker.DockerClient,
    environment: Mapping[str, str] | None,
    progress: Callable[[str], None],
) -> dict[str, str]:
    """Return the image of each named service that has a `build`, and of those that run it too. Raises NotBuilt."""
    services = merged.configuration["services"]
    builds = {name: build_of(merged, name) for name in sorted(names) if services[name].get("build")}
    images = build_services(builds, client, environment or engine_environment(), progress)
    # A worker often has no build of its own, and names the image of the web service.
    tags = {_full_name(alias): tag for name, tag in images.items() for alias in _names_of(name, merged)}
    named = {name: _full_name(body["image"]) for name, body in services.items() if "image" in body}
    return {name: tags[image] for name, image in named.items() if image in tags} | images


def _names_of(service: str, merged: Merged) -> list[str]:
    """Return the names that Compose gives to the service's image. Its first version used an underscore."""
    body = merged.configuration["services"][service]
    own = [body["image"]] if "image" in body else [f"{merged.project}{mark}{service}" for mark in "-_"]
    return [*own, *(body["build"].get("tags") or ())]


def _full_name(image: str) -> str:
    name = image.removeprefix("docker.io/").removeprefix("library/")
    return name if "@" in name else tagged(name)
