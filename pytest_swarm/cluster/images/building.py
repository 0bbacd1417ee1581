"""Builds an image from a Dockerfile with BuildKit, as `docker build` does.

Without BuildKit, falls back to the legacy builder, unless that is known to build the Dockerfile differently.
"""

from __future__ import annotations

import dataclasses
import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images.build_context import packed
from pytest_swarm.cluster.images.legacy_builder import first_difference
from pytest_swarm.runtime.host.engine_address import engine_environment
from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.program import run_program
from swarm_loadgen.masking import Mask, is_secret_name, printable

if TYPE_CHECKING:
    import docker
    from docker.models.images import Image

BUILD_SECONDS = 900
_KIND = "service-image"
IMAGE_LABELS = {LABEL: _KIND}
_UNAVAILABLE = (
    (r"buildx component is missing", "Docker's buildx plugin is missing: install it (docker-buildx)"),
    (r"buildkit not supported by daemon", "the Docker Engine does not support it: upgrade the engine"),
    (r"client version \S+ is too (new|old)", "buildx and the Docker Engine have no common API version: upgrade both"),
)
"""What `docker build` prints when BuildKit is unavailable, and the cause and fix to report."""
_COLOR = re.compile(r"\x1b\[[0-9;]*m")
_QUOTED_LINES = 10
_MAX_LINE_LENGTH = 300
_ONLY_IN_BUILDKIT = re.compile(r"BuildKit|unknown flag", re.IGNORECASE)


@dataclasses.dataclass(frozen=True)
class Build:
    """A build context and its options. `dockerfile` is relative to `folder`."""

    folder: Path
    dockerfile: str = "Dockerfile"
    args: Mapping[str, str] = dataclasses.field(default_factory=dict)
    target: str = ""
    platform: str = ""

    @property
    def file(self) -> Path:
        return self.folder / self.file_name

    @property
    def file_name(self) -> str:
        """As `docker build` does, this accepts the default name in lower case."""
        is_lower_case = os.path.isfile(self.folder / "dockerfile") and not os.path.isfile(self.folder / "Dockerfile")
        return "dockerfile" if self.dockerfile == "Dockerfile" and is_lower_case else self.dockerfile


class BuildFailed(Exception):
    """The image could not be built. The message is one line, followed by the end of the failed step's output."""


class _NoBuildKit(Exception):
    """BuildKit is unavailable. The message gives the cause and the fix."""


def build_image(
    name: str,
    build: Build,
    host: docker.DockerClient,
    progress: Callable[[str], None],
    environment: Mapping[str, str] | None = None,
) -> Image:
    """Build an untagged image, which `docker image prune` may remove later. Raises BuildFailed.

    `environment` points the Docker CLI to `host`, if that is not the engine of the clusters.
    """
    if not build.file.is_file():
        raise BuildFailed(f"there is no {build.dockerfile} in {build.folder.absolute()}")
    progress(f"building {name} from {build.file}")
    try:
        return host.images.get(_with_buildkit(build, environment or engine_environment()))
    except _NoBuildKit as missing:
        progress(f"building {name} with the legacy builder instead of BuildKit, because {missing}")
        return _with_legacy_builder(build, host, str(missing))


def _with_buildkit(build: Build, variables: Mapping[str, str]) -> str:
    """Return the image ID. Uses the Docker CLI, because docker-py has no BuildKit client."""
    # With the containerd store, an attestation gives an unchanged image a new ID, which would miss every cache.
    environment = {**variables, "DOCKER_BUILDKIT": "1", "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
    # Any builder but the engine's default would neither see local images nor store the result in the engine.
    environment.pop("BUILDX_BUILDER", None)
    with tempfile.TemporaryDirectory() as directory:
        id_file = Path(directory) / "image"
        options = ["--label", f"{LABEL}={_KIND}", "--iidfile", str(id_file), "--file", str(build.file.absolute())]
        options += [word for key, value in build.args.items() for word in ("--build-arg", f"{key}={value}")]
        options += ["--target", build.target] if build.target else []
        options += ["--platform", build.platform] if build.platform else []
        command = ["docker", "build", "--progress=plain", *options, str(build.folder.absolute())]
        try:
            result = run_program(command, BUILD_SECONDS, environment)
        except FileNotFoundError:
            raise _NoBuildKit("there is no docker command: install it with its buildx plugin") from None
        except subprocess.TimeoutExpired:
            raise BuildFailed(f"building {build.file} timed out after {BUILD_SECONDS} s") from None
        if result.returncode == 0:
            return id_file.read_text().strip()
    output = result.stderr.decode(errors="replace")
    # Skip the output of the build steps, which starts with "#<step number>".
    lines = [line for line in output.splitlines() if line.strip() and not line.startswith("#")]
    reason = next((line for line in reversed(lines) if line.startswith("ERROR")), "".join(lines[-1:]))
    for pattern, cause in _UNAVAILABLE:
        if re.search(pattern, reason):
            raise _NoBuildKit(cause)
    raise _failure(build, one_line(reason) or f"exit status {result.returncode}", _failed_step(output))


def _failed_step(output: str) -> list[str]:
    """Return what the failed step printed. BuildKit prefixes each line with the step's number and the time."""
    failed = re.search(r"^#(\d+) ERROR", output, re.MULTILINE)
    return re.findall(rf"^#{failed[1]} \d+\.\d+ (.*)", output, re.MULTILINE) if failed else []


def _last_legacy_step(log: Iterable[Mapping[str, Any]]) -> list[str]:
    lines: list[str] = []
    for line in "".join(message.get("stream", "") for message in log).splitlines():
        if re.match(r"Step \d+/\d+ : ", line):
            lines = []
        elif not re.match(r" ---> |Removing intermediate container", line):
            lines.append(line)
    return lines


def _failure(build: Build, reason: str, output: Sequence[str]) -> BuildFailed:
    """Build arguments are masked, because one may be a token."""
    mask = Mask.of(value for name, value in build.args.items() if is_secret_name(name))
    texts = (printable(mask(_COLOR.sub("", line))).strip()[:_MAX_LINE_LENGTH] for line in output)
    lines = [text for text in texts if text][-_QUOTED_LINES:]
    message = f"building {build.file} failed: {reason}"
    return BuildFailed("\n    ".join([f"{message}\nThe step's output ends:", *lines]) if lines else message)


def _with_legacy_builder(build: Build, host: docker.DockerClient, cause: str) -> Image:
    from docker.errors import APIError, BuildError

    def needs_buildkit(feature: str) -> BuildFailed:
        return BuildFailed(f"{build.file} needs BuildKit ({feature}), and {cause}, or build the image yourself")

    ignore_file = build.file.with_name(f"{build.file.name}.dockerignore")
    if ignore_file.exists():
        raise needs_buildkit(ignore_file.name)
    if feature := first_difference(build.file.read_text(encoding="utf-8", errors="replace"), build.args):
        raise needs_buildkit(feature)
    try:
        with packed(build.folder, build.file_name) as (context, dockerfile):
            image, _ = host.images.build(
                fileobj=context,
                custom_context=True,
                dockerfile=dockerfile,
                buildargs=dict(build.args),
                target=build.target or None,
                platform=build.platform or None,
                labels=IMAGE_LABELS,
                rm=True,
                forcerm=True,
                timeout=BUILD_SECONDS,
            )
    except (APIError, BuildError) as error:
        if _ONLY_IN_BUILDKIT.search(reason := one_line(error)):
            raise needs_buildkit(reason.partition(". ")[0]) from None
        raise _failure(build, reason, _last_legacy_step(getattr(error, "build_log", ()))) from error
    return image
