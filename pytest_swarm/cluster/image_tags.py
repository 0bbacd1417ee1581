"""Chooses the tags of images in the nodes, so that a tag keeps its content for as long as a service refers to it.

Docker pins a tag to its registry's digest, but a loaded image has none. So if `app:latest` is rebuilt while a service
runs it, or can roll back to it, the new content gets a tag such as `app:latest-3f2a9c01b7de`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from pytest_swarm.cluster.compose.plan import tagged
from pytest_swarm.cluster.images import built_tags, unpacked
from pytest_swarm.cluster.images.services import Archive, Found
from pytest_swarm.cluster.services.conditions import ApiObject

_SPECS = ("Spec", "PreviousSpec")


class ImageTags:
    """`in_use` returns the images that the swarm's services refer to. It is called only for a changed image."""

    def __init__(self, in_use: Callable[[], set[str]]) -> None:
        self._in_use = in_use
        self._tags: dict[str, str] = {}
        """By the user's name, the tag of its latest content."""
        self._digests: dict[str, str] = {}
        self.sources: dict[str, Found] = {}
        """The image that each tag was given to."""

    def assign(self, images: Mapping[str, Found]) -> dict[str, Found]:
        """Return the images by the tags that they get in the nodes."""
        for name, image in images.items():
            digest = content_digest(image)
            own = f"{name}-{digest[:12]}"
            is_changed = self._digests.get(name, digest) != digest
            tag = own if is_changed and {name, own} & self._in_use() else name
            self._tags[name] = tag
            self._digests[tag] = digest
            self.sources[tag] = image
        return {self._tags[name]: image for name, image in images.items()}

    def in_nodes(self, name: str) -> str:
        """Return the name under which the nodes have the latest content of this name."""
        tag = self._tags.get(tagged(name), tagged(name))
        return name if tag == tagged(name) or "@" in name else tag


def images_in_use(services: Sequence[ApiObject], tasks: Sequence[ApiObject]) -> set[str]:
    """Return the images that services run or can roll back to. After a hold, only the old tasks name the latter."""
    ids = {service["ID"] for service in services}
    templates = [task["Spec"] for task in tasks if task["ServiceID"] in ids]
    templates += [service[key]["TaskTemplate"] for service in services for key in _SPECS if service.get(key)]
    return {tagged(template["ContainerSpec"]["Image"]) for template in templates}


def content_digest(image: Found) -> str:
    """Return a digest that a cached build does not change, so that only an update to a changed one replaces tasks."""
    if isinstance(image, Archive):
        return unpacked.fingerprint_digest(unpacked.fingerprint(image))
    return built_tags.fingerprint(image.attrs)
