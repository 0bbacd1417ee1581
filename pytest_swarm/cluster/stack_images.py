"""Loads images into a running cluster, those of a stack in the background, and unpacks them once for all nodes."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Collection, Mapping, Sequence
from concurrent import futures
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from pytest_swarm.cluster.compose.plan import tagged
from pytest_swarm.cluster.image_tags import ImageTags
from pytest_swarm.cluster.images import live_links
from pytest_swarm.cluster.images.content import Content, Contents
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.recent import RecentImages
from pytest_swarm.cluster.images.services import (
    Archive,
    BadImage,
    Found,
    Source,
    find_images,
    has_image,
    load_into_all,
    save_images,
    tag_image,
    tag_in_all,
)
from pytest_swarm.cluster.images.unpacked import fingerprint, fingerprint_digest
from pytest_swarm.cluster.lifecycle.folder import record_names
from pytest_swarm.cluster.node import FIRST_STORAGE, STORAGE, BootPlan, Node
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.folders import cache_directory, cache_path
from pytest_swarm.runtime.host.ownership import PREFIX
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import cancellable_pool

__tracebackhide__ = is_expected
_CLOSE_SECONDS = 10.0


class StackImages:
    """One transfer runs at a time, limited by the timeouts of its requests. The caller closes it."""

    def __init__(self, plan: BootPlan, nodes: Sequence[Node], progress: Progress, tags: ImageTags) -> None:
        self.tags = tags
        self._host = plan.host
        self._directory = plan.directory
        self._shares_layers = plan.shares_layers
        self._nodes = nodes
        self._progress = progress
        self._recent = RecentImages(cache_path(), Path.cwd())
        self._references = dict(plan.unpacked.ids if plan.unpacked else {})
        """By an image's fingerprint, an ID or a tag that it has in the nodes."""
        self._transfer: futures.Future[None] | None = None
        self._pending: Mapping[str, Found] = {}
        self._missed: dict[str, Found] = {}
        """The images that were loaded while a node was down."""
        self._lock = threading.RLock()  # a fault may end in any thread
        self.stack_tags: set[str] = set()
        """The names that stacks have given to images that have another name in the host, such as their builds."""
        self._loaded: dict[str, str] = {}
        """The fingerprint of the image that `load` has left under each tag."""

    def expect(self, names: Collection[str]) -> None:
        """Begin to transfer those of the images that the host already has, while it builds the others."""
        images = [inspect_image(self._host, name) for name in names if has_image(self._host, name)]
        self._begin({_reference(fingerprint(image)): image for image in images})

    def begin(self, images: Mapping[str, Source]) -> None:
        """Begin to load each image of a stack under its name. Raises BadImage."""
        found = self.tags.assign(find_images(images, self._host, self._progress))
        renamed = {name for name, source in images.items() if source not in (name, name.removesuffix(":latest"))}
        self.stack_tags = (self.stack_tags - images.keys()) | renamed
        self._remember(found)
        self._begin(found)

    def load(self, images: Mapping[str, Found], *, one_at_a_time: bool = False) -> bool:
        """Load each image under its tag, and return whether that took more than a tag. Raises BadImage.

        With `one_at_a_time`, the nodes take turns, which leaves CPUs to a running load.
        """
        with self._lock:
            self._remember(images)
            self._begin(images, one_at_a_time=one_at_a_time)
            is_transferring = bool(self._pending)
            self.wait()
            self._loaded |= {tag: fingerprint(image) for tag, image in images.items()}
        return is_transferring

    def has_loaded(self, tag: str, image: Found) -> bool:
        return self._loaded.get(tag) == fingerprint(image)

    def catch_up(self) -> None:
        """Give the nodes that have returned the images that they have missed."""
        with self._lock:
            missed = dict(self._missed)
            try:
                if missed:
                    self.load(missed, one_at_a_time=True)
            except api_errors(BadImage) as error:
                self._missed = missed
                self._progress.note(f"a node that was down may lack {', '.join(missed)}: {one_line(error)}")

    def is_in_a_node(self, name: str) -> bool:
        """Whether any running node has an image of this name."""
        return any(has_image(node.client, name) for node in self._running_nodes())

    def contents_of(self, tag: str) -> Contents:
        """Return the content of the host's image that has got this tag, or else that of the nodes' images."""
        source = self.tags.sources.get(tagged(tag))
        if source is not None and not isinstance(source, Archive):
            return (Content.of(source.attrs),)
        contents = []
        for node in self._running_nodes():
            with contextlib.suppress(*api_errors()):  # the service's tasks report a missing image
                contents.append(Content.of(node.client.api.inspect_image(tag)))
        return tuple(contents)

    def wait(self, tags: Collection[str] | None = None) -> None:
        """Wait until the nodes have these images, or all. Raises BadImage."""
        with self._lock:
            transfer = self._transfer
            if transfer is None or (tags is not None and self._pending.keys().isdisjoint(tags)):
                return
            self._progress.detail("waiting for the images")
            futures.wait([transfer])
            self._transfer = None
            self._pending = {}
        transfer.result()

    def pending_settings(self, tag: str) -> dict[str, Any] | None:
        """Return the configuration of an image that is on its way, or None if the nodes can be asked."""
        image = self._pending.get(tag)
        if image is None or isinstance(image, Archive):
            self.wait([tag])
            return None
        return dict(image.attrs.get("Config") or {})

    def close(self) -> None:
        """A transfer ends when the nodes' connections are closed. Give it time to remove its files."""
        if self._transfer is not None:
            futures.wait([self._transfer], _CLOSE_SECONDS)

    def _running_nodes(self) -> list[Node]:
        return [node for node in self._nodes if not node.is_down]

    def _remember(self, images: Mapping[str, Found]) -> None:
        if images:
            record_names(self._directory, images)
            self._recent.add(images.values())  # the next cluster boots with them

    def _begin(self, images: Mapping[str, Found], *, one_at_a_time: bool = False) -> None:
        with self._lock:
            with contextlib.suppress(*api_errors(BadImage)):  # if those images are needed, they are loaded again
                self.wait()
            nodes = self._running_nodes()
            self._loaded = {tag: key for tag, key in self._loaded.items() if tag not in images}
            self._missed = {tag: image for tag, image in self._missed.items() if tag not in images}
            if len(nodes) < len(self._nodes):
                self._missed |= images
            if nodes and (missing := self._tag_known(images, nodes)):
                self._progress("loading the images into the nodes")
                self._pending = missing
                self._transfer = in_background(lambda: self._load(missing, nodes, one_at_a_time), "images")

    def _tag_known(self, images: Mapping[str, Found], nodes: Sequence[Node]) -> dict[str, Found]:
        """Tag the images that the nodes have already, and return the others."""
        engines = [node.client for node in nodes]
        known = tag_in_all(engines, {tag: self._name_in_nodes(image) for tag, image in images.items()})
        return {tag: image for tag, image in images.items() if tag not in known}

    def _name_in_nodes(self, image: Found) -> str:
        """Return the ID or the tag that the image has if the nodes know it, perhaps from an earlier session."""
        key = fingerprint(image)
        return self._references.get(key) or (_reference(key) if isinstance(image, Archive) else key)

    def _load(self, images: Mapping[str, Found], nodes: Sequence[Node], one_at_a_time: bool) -> None:
        def load_into(receivers: Sequence[Node]) -> None:
            groups = [[node] for node in receivers] if one_at_a_time else [list(receivers)]
            for group in groups:
                load_into_all([node.client for node in group], archives)

        can_link = self._shares_layers and len(nodes) > 1 and nodes[0] is self._nodes[0]
        with self._progress.durations.of("images: loading"):
            archives = save_images(images, self._host, cache_directory(), self._progress.detail)
            load_into(nodes[:1] if can_link else nodes)
            if can_link and not self._link(list(images), nodes):
                load_into(nodes[1:])
            # A later stack or build may give the same tag to another image.
            keys = {tag: fingerprint(image) for tag, image in images.items()}
            tag_in_all([node.client for node in nodes], {_reference(key): tag for tag, key in keys.items()})
            self._references |= {key: _reference(key) for key in keys.values()}

    def _link(self, tags: Sequence[str], nodes: Sequence[Node]) -> bool:
        """Give the first node's images to the others. Return whether that has worked."""
        first, *others = nodes
        ids = {tag: str(first.client.api.inspect_image(tag)["Id"]) for tag in tags}
        program = ["python3", "-ISc", Path(live_links.__file__).read_text("utf-8")]
        arguments = [STORAGE, FIRST_STORAGE, *sorted(set(ids.values()))]

        def adopt(node: Node) -> bool:
            own_ids = json.loads(node.run_command([*program, "adopt", *arguments]).splitlines()[-1])
            return all(tag_image(node.client, tag, own_ids[image_id]) for tag, image_id in ids.items())

        try:
            first.run_command([*program, "offer", *arguments])
            with cancellable_pool(len(others)) as (pool, _):
                return all(pool.map(adopt, others))
        except (RuntimeError, json.JSONDecodeError) as error:
            self._progress.note(f"each node has to unpack the images itself: {str(error).splitlines()[-1][-200:]}")
            return False


@runtime_checkable
class HasStackImages(Protocol):
    """A local cluster."""

    _stack_images: StackImages


def _reference(key: str) -> str:
    return f"{PREFIX}image:{fingerprint_digest(key)}"
