"""Builds an image from a Dockerfile with BuildKit, as `docker build` does.

Without BuildKit, falls back to the legacy builder, unless that is known to build the Dockerfile differently.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING

from pytest_swarm.cluster.images.built_tags import draft_tag, keep_as, tag_for
from pytest_swarm.cluster.images.legacy_builder import first_difference, with_owned_workdirs
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.runtime.env_values import values_in_env_files
from pytest_swarm.runtime.host.engine_address import engine_environment
from pytest_swarm.runtime.host.ownership import LABEL
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.program import run_program
from pytest_swarm.runtime.secret_values import secret_values
from swarm_loadgen.masking import Mask, printable

if TYPE_CHECKING:
    import docker
    from docker.models.images import Image

BUILD_SECONDS = 900
_KIND = "service-image"
_REWRITTEN = ".dockerfile.swarm-rollout"
IMAGE_LABELS = {LABEL: _KIND}
_UNAVAILABLE = (
    (r"buildx component is missing", "Docker's buildx plugin is missing: install it (docker-buildx)"),
    (r"requires buildx \S+ or later", "Docker Compose needs a newer buildx plugin: upgrade it (docker-buildx)"),
    (r"buildkit not supported by daemon", "the Docker Engine does not support it: upgrade the engine"),
    (r"client version \S+ is too (new|old)", "buildx and the Docker Engine have no common API version: upgrade both"),
)
"""What a build prints when BuildKit is unavailable, and the cause and fix to report."""
_REASON = re.compile(r"^ERROR|failed to solve|returned a non-zero code")
_MAX_MASKED_LENGTH = 4000
_QUOTED_LINES = 10
_MAX_LINE_LENGTH = 300
_ONLY_IN_BUILDKIT = re.compile(r"BuildKit|unknown flag", re.IGNORECASE)
_CACHED_IMAGE_REMOVED = re.compile(r"failed to get digest sha256:")
"""The legacy builder does not lock its cache, so a concurrent run can remove an image that a build has just chosen."""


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


class NoBuildKit(Exception):
    """BuildKit is unavailable. The message gives the cause and the fix."""


def build_image(name: str, build: Build, host: docker.DockerClient, progress: Callable[[str], None]) -> Image:
    """Build an image under a tag of the plugin's. Raises BuildFailed."""
    mask = Mask.of([*secret_values(build.args.items()), *values_in_env_files(build.folder.glob("*.env*"))])
    with draft_tag(host) as draft:
        Builder(host, engine_environment(), progress, mask).build(name, build, draft)
        image = inspect_image(host, draft)
        keep_as(tag_for(name, str(image.id)), draft, host)
    return image


@dataclasses.dataclass(frozen=True)
class Builder:
    """`environment` points the Docker CLI to `host`. `mask` applies to the output of a failed build."""

    host: docker.DockerClient
    environment: Mapping[str, str] = dataclasses.field(repr=False)
    progress: Callable[[str], None]
    mask: Mask

    def build(self, name: str, build: Build, tag: str) -> None:
        """Raises BuildFailed."""
        if not build.file.is_file():
            raise BuildFailed(f"there is no {build.dockerfile} in {build.folder.absolute()}")
        self.progress(f"building {name}")
        self.progress(Detail(f"building {name} from {build.file}"))
        try:
            _with_buildkit(build, tag, self)
        except NoBuildKit as missing:
            self.progress(Detail(f"building {name} with the legacy builder instead of BuildKit, because {missing}"))
            _with_legacy_builder(build, tag, self, str(missing))

    @property
    def variables(self) -> dict[str, str]:
        return {
            **self.environment,
            # With the containerd store, an attestation gives an unchanged image a new ID, which would miss every cache.
            "BUILDX_NO_DEFAULT_ATTESTATIONS": "1",
            # Any builder but the engine's own would neither see local images nor store the result in the engine.
            "BUILDX_BUILDER": self.environment.get("DOCKER_CONTEXT") or "default",
        }


def _with_buildkit(build: Build, tag: str, builder: Builder) -> None:
    """Uses the Docker CLI, because docker-py has no BuildKit client."""
    options = ["--label", f"{LABEL}={_KIND}", "--tag", tag, "--file", str(build.file.absolute())]
    options += [word for key, value in build.args.items() for word in ("--build-arg", f"{key}={value}")]
    options += ["--target", build.target] if build.target else []
    options += ["--platform", build.platform] if build.platform else []
    command = ["docker", "build", "--progress=plain", *options, str(build.folder.absolute())]
    try:
        result = run_program(command, BUILD_SECONDS, builder.variables | {"DOCKER_BUILDKIT": "1"})
    except FileNotFoundError:
        raise NoBuildKit("there is no docker command: install it with its buildx plugin") from None
    except subprocess.TimeoutExpired:
        raise BuildFailed(f"building {build.file} timed out after {BUILD_SECONDS} s") from None
    require_success(build.file, result, builder.mask)


def require_success(subject: object, result: subprocess.CompletedProcess[bytes], mask: Mask) -> None:
    """Explain a failure of `docker build` or `docker compose build`. Raises NoBuildKit and BuildFailed."""
    if result.returncode == 0:
        return
    output = (result.stdout + b"\n" + result.stderr).decode(errors="replace")
    # Skip the output of the build steps, which starts with "#<step number>".
    lines = [line for line in output.splitlines() if line.strip() and not line.startswith("#")]
    reason = next(filter(_REASON.search, reversed(lines)), "".join(lines[-1:]))
    for pattern, cause in _UNAVAILABLE:
        if re.search(pattern, reason):
            raise NoBuildKit(cause)
    step = _failed_step(output) or _last_legacy_step(result.stdout.decode(errors="replace"))
    raise _failure(subject, reason or f"exit status {result.returncode}", step, mask)


def _failed_step(output: str) -> list[str]:
    """Return what the failed step printed. BuildKit prefixes each line with the step's number and the time."""
    failed = re.search(r"^#(\d+) ERROR", output, re.MULTILINE)
    return re.findall(rf"^#{failed[1]} \d+\.\d+ (.*)", output, re.MULTILINE) if failed else []


def _last_legacy_step(output: str) -> list[str]:
    _, *steps = re.split(r"(?m)^Step \d+/\d+ : .*", output)
    lines = steps[-1].splitlines() if steps else []
    return [line for line in lines if not re.match(r" ---> |Removing intermediate container", line)]


def _failure(subject: object, reason: str, output: Sequence[str], mask: Mask) -> BuildFailed:
    """The reason is masked too, because it quotes the step's command."""
    last = [line for line in output if printable(line).strip()][-_QUOTED_LINES:]
    lines = [mask.redact(line[:_MAX_MASKED_LENGTH]).strip()[:_MAX_LINE_LENGTH] for line in last]
    message = f"building {subject} failed: {one_line(mask.redact(reason))}"
    return BuildFailed("\n    ".join([f"{message}\nThe step's output ends:", *lines]) if lines else message)


def _with_legacy_builder(build: Build, tag: str, builder: Builder, cause: str) -> None:
    from docker.errors import APIError, BuildError

    def needs_buildkit(feature: str) -> BuildFailed:
        return BuildFailed(f"{build.file} needs BuildKit ({feature}), and {cause}, or build the image yourself")

    ignore_file = build.file.with_name(f"{build.file.name}.dockerignore")
    if ignore_file.exists():
        raise needs_buildkit(ignore_file.name)
    if feature := first_difference(build.file.read_text(encoding="utf-8", errors="replace"), build.args):
        raise needs_buildkit(feature)
    try:
        try:
            _request_build(build, tag, builder.host)
        except (APIError, BuildError) as error:
            if not _CACHED_IMAGE_REMOVED.search(str(error)):
                raise
            _request_build(build, tag, builder.host)
    except (APIError, BuildError) as error:
        if _ONLY_IN_BUILDKIT.search(reason := one_line(error)):
            raise needs_buildkit(builder.mask.redact(reason).partition(". ")[0]) from None
        output = "".join(message.get("stream", "") for message in getattr(error, "build_log", ()))
        raise _failure(build.file, reason, _last_legacy_step(output), builder.mask) from None


def _request_build(build: Build, tag: str, host: docker.DockerClient) -> None:
    with _packed_context(build.folder, build.file_name) as (context, dockerfile):
        host.images.build(
            tag=tag,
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


@contextlib.contextmanager
def _packed_context(folder: Path, dockerfile: str) -> Iterator[tuple[IO[bytes], str]]:
    """Pack a build context for the legacy builder. Yield the archive, and the Dockerfile's name in it.

    docker-py's own packing ignores case when it matches .dockerignore, and Docker does not.
    """
    from docker.api.build import process_dockerfile
    from docker.utils.build import PatternMatcher, create_archive
    from docker.utils.fnmatch import fnmatchcase

    root = str(folder.absolute())
    name, content = process_dockerfile(dockerfile, root)
    original = (folder / dockerfile).read_text("utf-8", "replace")
    if (rewritten := with_owned_workdirs(original)) != original:
        name, content = _REWRITTEN, rewritten
    ignore_file = folder / ".dockerignore"
    lines = ignore_file.read_text("utf-8-sig", "replace").splitlines() if ignore_file.is_file() else []
    patterns = [line.strip() for line in lines if not line.startswith("#")]
    matcher = PatternMatcher([*patterns, f"!{name}"])
    for pattern in matcher.patterns:
        pattern.match = functools.partial(fnmatchcase, pat=pattern.cleaned_pattern)
    # A rewritten Dockerfile, or one from outside the context, gets another name, which `COPY .` must not take.
    ignored = "\n".join([*(patterns or [ignore_file.name]), name])
    added = [] if content is None else [(name, content), (ignore_file.name, ignored)]
    with create_archive(root, sorted(matcher.walk(root)), extra_files=added) as archive:
        yield archive, name
