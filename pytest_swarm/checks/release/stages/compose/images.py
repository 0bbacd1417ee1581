"""Obtains the images of a release as `docker compose up` does, but never moves a tag that the engine has."""

from __future__ import annotations

from collections.abc import Mapping

from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.compose_program import is_pulled, pull
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.builds import built_images
from pytest_swarm.stack.release_plan import ReleaseRequest, repository_of


class Images:
    """Takes each image from the engine, else from its registry, else from its build. Methods raise BadStack."""

    def __init__(self, engine: ComposeEngine, progress: Progress) -> None:
        self._engine = engine
        self._progress = progress
        self._problems: dict[str, str] = {}
        self.notes: list[str] = []

    def of_version(self, merged: Merged, other: Merged, request: ReleaseRequest) -> dict[str, str]:
        """Return each service's image, after obtaining the ones that have a `build`. `other` is the other version."""
        names = _names(merged)
        wanted = []
        for name, body in merged.model["services"].items():
            if not body.get("build"):
                continue
            image = names[name]
            if other is not merged and (image in _names(other).values() or not is_pulled(body)):
                wanted.append(name)  # a local image may be of either version
            elif problem := self._obtain(image, body):
                if other is merged and repository_of(image) in map(repository_of, request.images):
                    raise BadStack(
                        f"the engine lacks the old image {image}, and a build would have the working tree's code: "
                        f"pull or build it, or use --from ({problem})"
                    )
                if is_pulled(body):
                    self.notes.append(f"{image} cannot be pulled, so it is built from {body['build']['context']}")
                wanted.append(name)
        return names | built_images(merged, wanted, self._engine.client, self._engine.environment, self._progress)

    def require(self, merged: Merged, images: Mapping[str, str]) -> None:
        """Pull the services' images that the engine does not have."""
        for name, image in images.items():
            body = merged.model["services"][name]
            # The policy is about the file's own image, not about one that an option names.
            given = body if image == body.get("image") else {"image": image, "platform": body.get("platform")}
            if problem := self._obtain(image, given):
                problem = f"the engine lacks the image {image}, and cannot pull it: build or load it ({problem})"
                raise BadStack("; ".join(filter(None, [problem, merged.hint])))

    def _obtain(self, image: str, body: Body) -> str:
        """Pull the image if it is missing and its policy allows that. Return why it is still missing, or ""."""
        policy = body.get("pull_policy")
        if image in self._problems:
            return self._problems[image]
        if has_image(self._engine.client, image):
            if policy not in (None, "missing", "if_not_present", "never"):
                self.notes.append(f"the local {image} is used despite `pull_policy: {policy}`, to keep your tag")
            return ""
        if not is_pulled(body):
            return f"its pull_policy is {policy}" if policy else "its service names no image"
        return self._problems.setdefault(image, pull(body, self._engine.environment, self._progress))


def _names(merged: Merged) -> dict[str, str]:
    return {name: body.get("image") or f"{merged.project}-{name}" for name, body in merged.model["services"].items()}
