"""Builds an image from a Dockerfile with BuildKit, as `docker build` does.

Without BuildKit, the engine's legacy builder gets only Dockerfiles that use nothing it is known to build differently.
"""

from __future__ import annotations

import dataclasses
import re
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.host.engine_address import engine_environment
from pytest_swarm.host.ownership import LABEL
from pytest_swarm.images.legacy_builder import first_difference
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.program import run_program

if TYPE_CHECKING:
    import docker
    from docker.models.images import Image

BUILD_SECONDS = 900
_KIND = "service-image"
_UNAVAILABLE = (
    (r"buildx component is missing", "Docker's buildx plugin is missing: install it (docker-buildx)"),
    (r"buildkit not supported by daemon", "the Docker Engine does not support it: upgrade the engine"),
    (r"client version \S+ is too (new|old)", "buildx and the Docker Engine have no common API version: upgrade both"),
)
"""What `docker build` prints when it cannot use BuildKit at all, and the cause and remedy that we report."""
_ONLY_IN_BUILDKIT = re.compile(r"BuildKit|unknown flag", re.IGNORECASE)


@dataclasses.dataclass(frozen=True)
class Build:
    """A folder that an image is built from, and what the build is told; `dockerfile` is a path in the folder."""

    folder: Path
    dockerfile: str = "Dockerfile"
    args: Mapping[str, str] = dataclasses.field(default_factory=dict)
    target: str = ""

    @property
    def file(self) -> Path:
        """The Dockerfile."""
        return self.folder / self.dockerfile


class BuildFailed(Exception):
    """No image was built; the message is one line."""


class _NoBuildKit(Exception):
    """BuildKit is not available; the message has the cause and the remedy."""


def build_image(name: str, build: Build, host: docker.DockerClient, progress: Callable[[str], None]) -> Image:
    """Build an unnamed image, which `docker image prune` may remove later. Raises BuildFailed."""
    if not build.file.is_file():
        raise BuildFailed(f"there is no {build.dockerfile} in {build.folder.absolute()}")
    progress(f"building {name} from {build.file}")
    try:
        return host.images.get(_with_buildkit(build))
    except _NoBuildKit as missing:
        progress(f"building {name} with the legacy builder instead of BuildKit, because {missing}")
        return _with_legacy_builder(build, host, str(missing))


def _with_buildkit(build: Build) -> str:
    """Returns the image's id. Only the docker command has a client for BuildKit."""
    environment = engine_environment() | {"DOCKER_BUILDKIT": "1"}
    # Another builder than the engine's own would neither see local images nor store the result in the engine.
    environment.pop("BUILDX_BUILDER", None)
    with tempfile.TemporaryDirectory() as directory:
        identifier = Path(directory) / "image"
        options = ["--label", f"{LABEL}={_KIND}", "--iidfile", str(identifier), "--file", str(build.file.absolute())]
        options += [word for key, value in build.args.items() for word in ("--build-arg", f"{key}={value}")]
        options += ["--target", build.target] if build.target else []
        command = ["docker", "build", "--progress=plain", *options, str(build.folder.absolute())]
        try:
            result = run_program(command, BUILD_SECONDS, environment)
        except FileNotFoundError:
            raise _NoBuildKit("there is no docker command: install it with its buildx plugin") from None
        except subprocess.TimeoutExpired:
            raise BuildFailed(f"building {build.file} did not end within {BUILD_SECONDS} s") from None
        if result.returncode == 0:
            return identifier.read_text().strip()
    printed = result.stderr.decode(errors="replace")
    # A step's own output begins with its number.
    lines = [line for line in printed.splitlines() if line.strip() and not line.startswith("#")]
    reason = next((line for line in reversed(lines) if line.startswith("ERROR")), "".join(lines[-1:]))
    for pattern, cause in _UNAVAILABLE:
        if re.search(pattern, reason):
            raise _NoBuildKit(cause)
    raise BuildFailed(f"building {build.file} failed: {one_line(reason) or f'exit status {result.returncode}'}")


def _with_legacy_builder(build: Build, host: docker.DockerClient, cause: str) -> Image:
    from docker.errors import APIError, BuildError

    def refusal(feature: str) -> BuildFailed:
        return BuildFailed(f"{build.file} needs BuildKit ({feature}), and {cause}, or build the image yourself")

    own_ignore_file = build.file.with_name(f"{build.file.name}.dockerignore")
    if own_ignore_file.exists():
        raise refusal(own_ignore_file.name)
    if feature := first_difference(build.file.read_text(encoding="utf-8", errors="replace"), build.args):
        raise refusal(feature)
    try:
        image, _ = host.images.build(
            path=str(build.folder),
            dockerfile=build.dockerfile,
            buildargs=dict(build.args),
            target=build.target or None,
            labels={LABEL: _KIND},
            rm=True,
            forcerm=True,
            timeout=BUILD_SECONDS,
        )
    except (APIError, BuildError, TypeError) as error:
        if _ONLY_IN_BUILDKIT.search(reason := one_line(error)):
            raise refusal(reason.partition(". ")[0]) from None
        raise BuildFailed(f"building {build.file} failed: {reason}") from error
    return image
