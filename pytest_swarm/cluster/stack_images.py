"""Loads the images of a cluster's stacks, in the background, and unpacks them once for all nodes."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Mapping, Sequence
from concurrent import futures
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from pytest_swarm.cluster.images import live_links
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
from pytest_swarm.cluster.node import FIRST_STORAGE, STORAGE, BootPlan, Node
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.background import in_background
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.folders import cache_directory, cache_path
from pytest_swarm.runtime.host.ownership import PREFIX
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import cancellable_pool

__tracebackhide__ = is_expected
_CLOSE_SECONDS = 10.0


class StackImages:
    """One transfer runs at a time, limited by the timeouts of its requests. The caller closes it."""

    def __init__(self, plan: BootPlan, nodes: Sequence[Node], progress: Progress) -> None:
        self._host = plan.host
        self._shares_layers = plan.shares_layers
        self._nodes = nodes
        self._progress = progress
        self._recent = RecentImages(cache_path(), Path.cwd())
        self._references = dict(plan.unpacked.ids if plan.unpacked else {})
        """By an image's ID in the host, an ID or a tag that it has in every node."""
        self._transfer: futures.Future[None] | None = None
        self._pending: Mapping[str, Found] = {}

    def expect(self, names: Collection[str]) -> None:
        """Begin to transfer those of the images that the host already has, while it builds the others."""
        images = [self._host.images.get(name) for name in names if has_image(self._host, name)]
        self._begin({_reference(str(image.id)): image for image in images})

    def begin(self, images: Mapping[str, Source]) -> None:
        """Begin to load each image under its tag. Raises BadImage."""
        found = find_images(images, self._host, self._progress)
        if host_ids := _host_ids(found):
            self._recent.add(host_ids.values())  # the next cluster boots with them
        self._begin(found)

    def wait(self, tags: Collection[str] | None = None) -> None:
        """Wait until the nodes have these images, or all. Raises BadImage."""
        if self._transfer is None or (tags is not None and self._pending.keys().isdisjoint(tags)):
            return
        self._progress.detail("waiting for the images")
        futures.wait([self._transfer])
        transfer = self._transfer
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

    def _begin(self, images: Mapping[str, Found]) -> None:
        with contextlib.suppress(*api_errors(BadImage)):  # if those images are needed, they are loaded again
            self.wait()
        known = {tag: self._references.get(key, key) for tag, key in _host_ids(images).items()}
        tagged = tag_in_all([node.client for node in self._nodes], known)
        if missing := {tag: image for tag, image in images.items() if tag not in tagged}:
            self._progress("loading the images into the nodes")
            self._pending = missing
            self._transfer = in_background(lambda: self._load(missing), "images")

    def _load(self, images: Mapping[str, Found]) -> None:
        engines = [node.client for node in self._nodes]
        with self._progress.durations.of("images: loading"):
            archives = save_images(images, self._host, cache_directory(), self._progress.detail)
            load_into_all(engines[:1] if self._shares_layers else engines, archives)
            if self._shares_layers and not self._link(list(images)):
                load_into_all(engines[1:], archives)
            # A later stack may give the same tag to another image.
            host_ids = _host_ids(images)
            tag_in_all(engines, {_reference(key): tag for tag, key in host_ids.items()})
            self._references |= {key: _reference(key) for key in host_ids.values()}

    def _link(self, tags: Sequence[str]) -> bool:
        """Give the first node's images to the others. Return whether that has worked."""
        first, *others = self._nodes
        ids = {tag: str(first.client.api.inspect_image(tag)["Id"]) for tag in tags}
        program = ["python3", "-ISc", Path(live_links.__file__).read_text("utf-8")]
        arguments = [STORAGE, FIRST_STORAGE, *sorted(set(ids.values()))]

        def adopt(node: Node) -> bool:
            own_ids = json.loads(node.read_command([*program, "adopt", *arguments]).splitlines()[-1])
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


def _host_ids(images: Mapping[str, Found]) -> dict[str, str]:
    return {tag: str(image.id) for tag, image in images.items() if not isinstance(image, Archive)}


def _reference(host_id: str) -> str:
    return f"{PREFIX}image:{host_id.rpartition(':')[2]}"
