"""Builds a service's image with `docker compose build`, under a name that follows from its content.

Compose rejects the buildx of some distributions, and without buildx it leaves the container of a failed step behind.
A plain build then does without Compose.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cluster.compose.compose_program import has_buildx, run_compose
from pytest_swarm.cluster.compose.service_build import ServiceBuild
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.cluster.images.building import (
    BUILD_SECONDS,
    IMAGE_LABELS,
    Builder,
    BuildFailed,
    NoBuildKit,
    require_success,
)
from pytest_swarm.cluster.images.built_tags import draft_tag, fingerprint, keep_as, tag_for
from pytest_swarm.cluster.images.legacy_builder import first_difference, with_owned_workdirs
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.runtime.secret_values import secret_values, values_in_file
from swarm_loadgen.masking import Mask

if TYPE_CHECKING:
    import docker


class NotBuilt(BadStack):
    """A build has failed. The hints follow the first line of the `failure`, before the step's output."""

    def __init__(self, failure: str, *hints: str) -> None:
        reason, newline, output = failure.partition("\n")
        super().__init__("; ".join(filter(None, [reason, *hints])) + newline + output)
        self.failure = failure


def build_services(
    builds: Mapping[str, ServiceBuild],
    host: docker.DockerClient,
    environment: Mapping[str, str],
    progress: Callable[[str], None],
) -> dict[str, str]:
    """Return the name of each build's image. The user's own tags do not change. Raises NotBuilt.

    The engine's cache gives unchanged sources the same layers, so a service that a release keeps has the same name.
    """
    images: dict[str, str] = {}
    for key, build in builds.items():
        earlier = next((image for other, image in images.items() if builds[other] == build), "")
        try:
            images[key] = earlier or _image_of(build, host, environment, progress)
        except BuildFailed as error:
            raise NotBuilt(str(error), build.project.hint) from None
    return images


def _image_of(
    build: ServiceBuild, host: docker.DockerClient, environment: Mapping[str, str], progress: Callable[[str], None]
) -> str:
    builder = Builder(host, environment, progress, Mask.of(_confidential(build)))
    with draft_tag(host) as draft:
        _build(build, draft, builder)
        tag = tag_for(build.subject, fingerprint(inspect_image(host, draft).attrs))
        keep_as(tag, draft, host)
    return tag


def _build(build: ServiceBuild, tag: str, builder: Builder) -> None:
    plain = build.plain
    if plain and not (plain.file.is_file() and has_buildx(builder.environment)):
        builder.build(build.service, plain, tag)
        return
    try:
        _with_compose(build, tag, builder)
    except NoBuildKit as missing:
        if plain is None:
            raise BuildFailed(f"the build of {build.service} needs BuildKit, and {missing}") from None
        builder.build(build.service, plain, tag)


def _with_compose(build: ServiceBuild, tag: str, builder: Builder) -> None:
    builder.progress(f"building {build.service}")
    secrets, variables = _secrets_for_compose(build.secrets())
    with contextlib.ExitStack() as drafts:
        services = build.services()
        for name, body in services.items():
            body["image"] = tag if name == build.service else drafts.enter_context(draft_tag(builder.host))
            body["build"]["labels"] = (body["build"].get("labels") or {}) | IMAGE_LABELS
        model = json.dumps({"services": services, "secrets": secrets}, ensure_ascii=False)
        try:
            result = run_compose(model, ["build", build.service], builder.variables | variables, builder.progress)
        except subprocess.TimeoutExpired:
            raise BuildFailed(f"building {build.service} timed out after {BUILD_SECONDS} s") from None
    require_success(build.service, result, builder.mask)
    is_legacy = inspect_image(builder.host, tag).labels.get("com.docker.compose.image.builder") == "classic"
    if is_legacy and (feature := _needs_buildkit(build)):
        raise NoBuildKit(f"the legacy builder mishandles {feature}: install Docker's buildx plugin")


def _secrets_for_compose(secrets: Mapping[str, Body]) -> tuple[Body, dict[str, str]]:
    """Return their definitions, and the variables for those. Compose takes a secret's content only from a variable."""
    definitions = dict(secrets)
    variables = {}
    for number, (name, secret) in enumerate(secrets.items()):
        if "content" in secret:
            variable = f"SWARM_ROLLOUT_SECRET_{number}"
            variables[variable] = secret["content"]
            definitions[name] = {"environment": variable}
    return definitions, variables


def _confidential(build: ServiceBuild) -> Iterator[str]:
    yield from build.project.confidential
    for body in build.services().values():
        yield from secret_values((name, value or "") for name, value in (body["build"].get("args") or {}).items())
    for secret in (build.project.configuration.get("secrets") or {}).values():
        yield from values_in_file(str(secret.get("content", "")).encode())
        if "file" in secret:
            with contextlib.suppress(OSError):
                yield from values_in_file(Path(secret["file"]).read_bytes())


def _needs_buildkit(build: ServiceBuild) -> str:
    """Return what the legacy builder, to which Compose falls back, has silently built differently."""
    if "dockerfile_inline" in build.settings:
        return "dockerfile_inline"
    if (local := build.local) is None:
        return ""
    text = local.file.read_text("utf-8", "replace")
    return first_difference(text, local.args) or ("WORKDIR after USER" if with_owned_workdirs(text) != text else "")
