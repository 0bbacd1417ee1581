"""Gives the nodes of a local cluster an image when a test first names it.

A `Path` is built or read. A name is looked up in this order:

1. what the user or a stack has put into the nodes under that name,
2. the local engine,
3. what the nodes have from an earlier session,
4. the sample service,
5. the registry, from which the local engine pulls.

If none has it, the name stays as it is, and the service's tasks fail.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from pytest_swarm.cluster.access import RunningLoad
from pytest_swarm.cluster.compose.compose_program import pull
from pytest_swarm.cluster.compose.plan import stack_name, tagged
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.image_tags import content_digest
from pytest_swarm.cluster.images import built_tags
from pytest_swarm.cluster.images.architecture import require_architecture
from pytest_swarm.cluster.images.content import Content, ResolvedImage
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.services import Archive, BadImage, Found, find_images, has_image
from pytest_swarm.cluster.lifecycle.folder import recorded_names
from pytest_swarm.cluster.node import BootPlan
from pytest_swarm.cluster.services.disturbance import is_taking_step, warn_at_test_line
from pytest_swarm.cluster.stack_images import StackImages
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_address import engine_environment
from pytest_swarm.runtime.progress import Progress

__tracebackhide__ = is_expected
_REFERENCE = re.compile(r"[A-Za-z0-9][\w.:/-]{0,383}(@sha256:[0-9a-f]{64})?", re.ASCII)
"""Other text, such as a URL with a password, is neither looked up nor printed. The swarm rejects it."""
_IMAGE_ID = re.compile(r"(sha256:)?[0-9a-f]{12,64}")
_LOAD_AHEAD = "list it in the fixture swarm_images, or call swarm.load_images() earlier"


class ImagesOnFirstUse:
    """`given` and `loads` are the cluster's own collections, which change during its life."""

    def __init__(
        self,
        plan: BootPlan,
        transfers: StackImages,
        progress: Progress,
        given: Collection[str],
        loads: Sequence[RunningLoad],
    ) -> None:
        self._plan = plan
        self._transfers = transfers
        self._tags = transfers.tags
        self._progress = progress
        self._given = given
        self._loads = loads
        self._unavailable: dict[str, str] = {}
        """Why each missing image could not be pulled. A search would otherwise try again in every history."""

    def provide(self, image: str | Path) -> ResolvedImage:
        """Load the image unless the nodes have it, and return its name and its content there. Raises BadImage."""
        try:
            return self._provide_path(image) if isinstance(image, Path) else self._provide_name(image)
        except BadImage as error:
            raise BadImage("", error.reason) from None

    def advice(self, task_error: str) -> str:
        """Return what to do about a task whose node lacks its image."""
        for image in self._unavailable:
            if re.search(rf"(?<![\w./-]){re.escape(image)}(?![\w./-])", task_error):
                return f"{self._describe_missing(image)}: check its name, build it, or run `docker login`"
        return f"the nodes cannot pull images: {_LOAD_AHEAD}"

    def _provide_path(self, path: Path) -> ResolvedImage:
        subject = stack_name(path.absolute())
        (found,) = find_images({f"{subject}:latest": path}, self._plan.host, self._progress).values()
        return self._load_as(built_tags.tag_for(subject, content_digest(found)), found)

    def _provide_name(self, image: str) -> ResolvedImage:
        if not _REFERENCE.fullmatch(image):
            return ResolvedImage(image)
        if self._is_supplied(image):
            return self._from_nodes(image)
        if has_image(self._plan.host, image):
            return self._load_local(image)
        if self._transfers.is_in_a_node(image) or self._load_sample(image):
            return self._from_nodes(image)
        return self._load_local(image) if self._pull(image) else ResolvedImage(image)

    def _from_nodes(self, image: str) -> ResolvedImage:
        tag = self._tags.in_nodes(image)
        if tag != image:  # the name itself may be free again
            return self._load_as(image, self._tags.sources[tag])
        return ResolvedImage(image, self._transfers.contents_of(image))

    def _load_local(self, image: str) -> ResolvedImage:
        self._unavailable.pop(image, None)
        found = inspect_image(self._plan.host, image)
        # A loaded image has no digest, and may have another ID.
        is_pinned = "@" in image or _IMAGE_ID.fullmatch(image)
        name = built_tags.tag_for(image.partition("@")[0], content_digest(found)) if is_pinned else image
        return self._load_as(name, found)

    def _load_as(self, name: str, image: Found) -> ResolvedImage:
        (tag,) = self._tags.assign({tagged(name): image})
        if not self._transfers.has_loaded(tag, image):
            self._load({tag: image})
        contents = self._transfers.contents_of(tag) if isinstance(image, Archive) else (Content.of(image.attrs),)
        return ResolvedImage(self._tags.in_nodes(name), contents)

    def _is_supplied(self, image: str) -> bool:
        """Whether the nodes' image of this name was chosen on purpose, so that the local engine's does not apply."""
        tag = image if "@" in image else tagged(image)
        if tag in self._given or tag in self._transfers.stack_tags:
            return True
        # Such as by `swarm-rollout cluster load`, or through a node's own client.
        return tag not in recorded_names(self._plan.directory) and self._transfers.is_in_a_node(image)

    def _load_sample(self, image: str) -> bool:
        """Load all versions at once, so that the update under load needs no transfer. False for any other image."""
        from pytest_swarm.cluster.images.node import ensure_service_images
        from pytest_swarm.cluster.images.sample_service import NAME, VERSIONS

        if image not in (f"{NAME}:{version}" for version in VERSIONS):
            return False
        paths = ensure_service_images(self._plan.host, progress=self._progress)
        missing = [name for name in paths if not self._transfers.is_in_a_node(name)]
        self._load(self._tags.assign({name: Archive(paths[name], is_saved=False) for name in missing}))
        return True

    def _pull(self, image: str) -> bool:
        """Pull the image into the local engine, and return whether that has worked."""
        if image not in self._unavailable:
            reason = _pull_failure(image, self._progress)
            if not reason:
                return True
            self._unavailable[image] = reason
        self._progress.note(self._describe_missing(image))
        return False

    def _describe_missing(self, image: str) -> str:
        return f"{image} is not in the local engine, and cannot be pulled ({self._unavailable[image]})"

    def _load(self, images: Mapping[str, Found]) -> None:
        require_architecture(images, self._plan.host, self._plan.image)
        was_transferred = self._transfers.load(images, one_at_a_time=bool(self._loads))
        if was_transferred and (effect := self._effect_of_delay()):
            warn_at_test_line(f"loading {next(iter(images))} into the nodes {effect}: {_LOAD_AHEAD}")

    def _effect_of_delay(self) -> str:
        """Return how the time that a transfer takes changes the running test, or "" if it does not."""
        if is_taking_step():
            return "has delayed a step of during=, perhaps beyond its moment"
        if not all(load.is_open_ended for load in self._loads):
            return "has used up a part of a load that ends by itself"
        return ""


def _pull_failure(image: str, progress: Progress) -> str:
    """Pull an image as a Compose file does. Return why that failed, or ""."""
    from pytest_swarm.cluster.images.sample_service import NAME, VERSIONS

    if tagged(image).rpartition(":")[0] == NAME:  # a registry's image of that name is a stranger's
        return f"the sample service has only the tags {' and '.join(VERSIONS)}"
    try:
        return pull({"image": image}, engine_environment(), progress)
    except BadStack as error:  # Docker Compose is unavailable
        return str(error)
