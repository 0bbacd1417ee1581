"""The methods of a local cluster that load images into its nodes, and verify what the tasks run."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from pytest_swarm.cluster.access import Goal
from pytest_swarm.cluster.first_use import ImagesOnFirstUse
from pytest_swarm.cluster.image_check import ImageCheck
from pytest_swarm.cluster.image_tags import ImageTags, images_in_use
from pytest_swarm.cluster.images.content import ResolvedImage
from pytest_swarm.cluster.images.distribution import Distribution
from pytest_swarm.cluster.images.services import Archive, Found, Source, find_images, load_into_all, save_images
from pytest_swarm.cluster.lifecycle.boot import BootPlan
from pytest_swarm.cluster.lifecycle.folder import record_names
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import CONVERGE_SECONDS
from pytest_swarm.cluster.services.submission import submit
from pytest_swarm.cluster.stack_images import StackImages
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.runtime.progress import Progress

__tracebackhide__ = is_expected


@reads_arguments
class ImageMethods(Swarm):
    nodes: tuple[Node, ...]

    def __init__(self, plan: BootPlan, nodes: tuple[Node, ...], progress: Progress) -> None:
        super().__init__(progress)
        self.host = plan.host
        self.given_images: set[str] = set()
        """The images that the user supplied to the nodes."""
        self._stack_images = StackImages(plan, nodes, progress, ImageTags(self._images_in_use))
        self._first_use = ImagesOnFirstUse(plan, self._stack_images, progress, self.given_images, self.running_loads)
        self._image_check = ImageCheck(self._stack_images.contents_of)

    def load_images(self, images: Mapping[str, Source]) -> None:
        """Load images into all nodes now, instead of at their first use, and under the names that you choose.

        Args:
            images: The source of each `"name:tag"`: the name of an image in the local engine, or the `Path` of a folder
                with a Dockerfile, or of an archive from `docker export` or `docker save`.

        Raises:
            BadImage: A source cannot be found, built or loaded.

        Examples:
            ```python
            from pathlib import Path


            def test_a_build_starts(swarm):
                swarm.load_images({"app:candidate": Path("v2")})
                assert swarm.deploy("app:candidate", replicas=1).nodes()
            ```
        """
        found = self._stack_images.tags.assign(find_images(images, self.host, self.progress))
        self.load_archives(save_images(found, self.host, cache_directory(), self.progress))
        self.given_images.update(images)
        record_names(self.directory, found)

    def _note_given(self, images: Mapping[str, Found]) -> None:
        """Record the images that the nodes got at the start of the session."""
        self.given_images.update(self._stack_images.tags.assign(images))

    def _images_in_use(self) -> set[str]:
        def look_up() -> set[str]:
            return images_in_use(self.api.services(), self.api.tasks())

        return submit(look_up, what="a lookup", timeout=CONVERGE_SECONDS, obstacle=self._no_quorum)

    def _provide_image(self, image: str | Path) -> ResolvedImage:
        return self._first_use.provide(image)

    def _verify_image(self, goal: Goal) -> None:
        self._image_check.verify(goal)

    def _missing_image_advice(self, task_error: str) -> str:
        return self._first_use.advice(task_error)

    def _load_stack_images(self, images: Mapping[str, Source]) -> None:
        self._stack_images.begin(images)
        self._stack_images.wait()

    def _distribution(self) -> Distribution:
        return Distribution(self.host, [node.client for node in self.nodes], self.progress)

    def load_archives(self, archives: Mapping[str, Archive]) -> None:
        """Load image archives into all nodes in parallel. Raises BadImage for an archive without an image."""
        load_into_all([node.client for node in self.nodes], archives)
