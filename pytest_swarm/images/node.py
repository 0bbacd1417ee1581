"""The image every node of a cluster runs: Debian with an engine, and `swarmd` on top.

Three layers, each cached under a hash of what goes into it: the Debian packages (half a minute), the Python
dependencies, the orchestrator's own source. So a change of the source costs a second or two, and no change
costs the hashing alone. Nothing but the engine's API is used: the machine needs no `docker` command.
"""

from __future__ import annotations

import fcntl
import hashlib
import importlib.metadata
import os
import tarfile
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, NamedTuple

import docker
from docker.errors import APIError, BuildError, DockerException
from docker.types import LogConfig, Mount
from packaging.requirements import Requirement

from pytest_swarm.host.folders import cache_directory, draft_folder
from pytest_swarm.host.ownership import LABEL, Owner
from pytest_swarm.host.short_lived import short_lived_container
from pytest_swarm.images.debian_base import EXCLUDED_PATHS, BootstrapError, stream_root_file_system
from pytest_swarm.images.packages import LOCKED_VERSIONS, NODE_PYTHON, DownloadError, download
from pytest_swarm.images.sample_service import ServiceImageError, build_archives
from pytest_swarm.images.services import has_image, refusal_in
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import cause_in, one_line
from pytest_swarm.sources import ROOT

DISTRIBUTION = "pytest-swarm-rollout"

BASE_REPOSITORY = "swarm-rollout-base"
DEPENDENCIES_REPOSITORY = "swarm-rollout-dependencies"
NODE_REPOSITORY = "swarm-rollout-node"
REGISTRY_BASE = "debian:trixie-slim"

SITE_PACKAGES = f"usr/local/lib/python{NODE_PYTHON}/dist-packages"
ENTRYPOINT = "usr/local/bin/node-entrypoint"

# Several checkouts may share an engine: the images of their latest sources stay.
IMAGES_KEPT = 8

BUILD_SECONDS = 900
LOCK_SECONDS = 1200.0

DATA = Path(__file__).parent / "node_image"

Progress = Callable[[str], None]


class ImageError(ExpectedError):
    """An image could not be made; the message is one line."""


class _Tags(NamedTuple):
    """The three layers as they must be for the present source."""

    base: str
    dependencies: str
    node: str


def ensure_node_image(client: docker.DockerClient, *, progress: Progress) -> str:
    """Return the tag of the node image for the present source, building only what has changed."""
    with build_lock(progress), _as_image_error("cannot build the node image"):
        tags = layer_tags(client)
        if not has_image(client, tags.node):
            _ensure_dependencies(client, tags, progress)
            progress("adding the orchestrator to the node image")
            site = f"{SITE_PACKAGES}/orchestrator"
            _add_layer(client, tags.node, tags.dependencies, _source_files(), site, then="orchestrator.compiled")
            _remove_old_images(client)
        return tags.node


def ensure_service_images(client: docker.DockerClient, *, progress: Progress) -> dict[str, Path]:
    """Return the archive of each version of the sample service, by the name it is imported under."""
    with build_lock(progress), _as_image_error("cannot build the sample service's image"):
        tags = layer_tags(client)
        ensure_base(client, tags, progress)
        return build_archives(client, tags.base, cache_directory(), Owner.current().labels, progress)


def node_run_options() -> dict[str, object]:
    """What `containers.run` needs for an engine inside a container, asking for less than --privileged does.

    The `systempaths=unconfined` of the docker command is its own invention and not in the API; the entrypoint
    uncovers those paths instead. Remove the container with `v=True`: its volumes have no name and go with it.
    """
    return {
        "detach": True,
        "cap_add": ["ALL"],
        # Some hosts lack this one themselves and so refuse --privileged; the engine does without it.
        "cap_drop": ["SYS_RESOURCE"],
        "security_opt": ["seccomp=unconfined", "apparmor=unconfined"],
        "device_cgroup_rules": ["a *:* rwm"],
        "cgroupns": "private",
        "tmpfs": {"/run": ""},
        # A cluster may be kept for weeks.
        "log_config": LogConfig(type=LogConfig.types.JSON, config={"max-size": "20m", "max-file": "2"}),
        # The cluster's network leads nowhere, so a look-up of an outside name gets no answer: give up early.
        "dns_opt": ["timeout:1", "attempts:1"],
        # An overlay file system cannot lie on another one, so the engine's storage needs real volumes.
        "mounts": [
            Mount(target=target, source=None, type="volume", labels={LABEL: "node-storage"})
            for target in ("/var/lib/docker", "/var/lib/containerd")
        ],
        "labels": {LABEL: "node"},
    }


def layer_tags(client: docker.DockerClient) -> _Tags:
    """The three layers as they must be for the present source, built or not."""
    architecture = client.version()["Arch"]
    source = sorted(_source_files().items())
    base = _digest(architecture, _packages(), (DATA / "Dockerfile").read_bytes(), EXCLUDED_PATHS)
    dependencies = _digest(base, node_requirements(), LOCKED_VERSIONS.read_bytes())
    node = _digest(dependencies, *((name, path.read_bytes()) for name, path in source))
    return _Tags(
        base=f"{BASE_REPOSITORY}:{base}",
        dependencies=f"{DEPENDENCIES_REPOSITORY}:{dependencies}",
        node=f"{NODE_REPOSITORY}:{node}",
    )


def ensure_base(client: docker.DockerClient, tags: _Tags, progress: Progress) -> None:
    """Make the lowest layer where it is missing."""
    if has_image(client, tags.base):
        return
    if _registry_answers(client):
        progress(f"building the node's base from {REGISTRY_BASE}")
        _build_from_registry(client, tags.base)
        return
    progress("no registry answers: bootstrapping the node's base from Debian packages, about half a minute")
    repository, _, version = tags.base.partition(":")
    answer = client.api.import_image_from_data(
        stream_root_file_system(_packages(), progress),
        repository=repository,
        tag=version,
        changes=[f"LABEL {LABEL}=node-image"],
    )
    if refusal := refusal_in(answer):
        raise ImageError(f"the engine did not import {tags.base}: {refusal}")


def _ensure_dependencies(client: docker.DockerClient, tags: _Tags, progress: Progress) -> None:
    if has_image(client, tags.dependencies):
        return
    ensure_base(client, tags, progress)
    with draft_folder(Owner.current()) as draft:
        packages = draft / "packages"
        progress("downloading the node's Python dependencies")
        download(node_requirements(), client.version()["Arch"], packages)
        progress("adding them to the node image")
        paths = (path for path in packages.rglob("*") if path.is_file())
        files = {f"{SITE_PACKAGES}/{path.relative_to(packages)}": path for path in paths}
        _add_layer(client, tags.dependencies, tags.base, files, SITE_PACKAGES)


def _registry_answers(client: docker.DockerClient) -> bool:
    """Ask the engine, since it is the one that would pull; the client's own timeout bounds the wait."""
    try:
        client.api.inspect_distribution(REGISTRY_BASE)
    except (DockerException, OSError):
        return False
    return True


def _build_from_registry(client: docker.DockerClient, tag: str) -> None:
    try:
        client.images.build(
            path=str(DATA),
            tag=tag,
            buildargs={"BASE": REGISTRY_BASE},
            labels={LABEL: "node-image"},
            rm=True,
            forcerm=True,
            timeout=BUILD_SECONDS,
        )
    except BuildError as error:
        output = [line["stream"].strip() for line in error.build_log if line.get("stream", "").strip()]
        raise ImageError(f"building {tag} failed: {one_line(error)} (after: {' '.join(output[-1:])})") from error


def _add_layer(
    client: docker.DockerClient, tag: str, base: str, files: dict[str, Path], compiled_path: str, then: str = ""
) -> None:
    """Copy files onto an image and compile those below a path. `then`: a Python module that runs in it afterwards.

    A container that is committed, not a Dockerfile: some storage drivers need seconds for each step of a build,
    and this takes one step. Compiled here once, the source need not be compiled by every node at every boot.
    """
    command = f"python3 -m compileall -q -j0 --invalidation-mode=unchecked-hash /{compiled_path}"
    entrypoint = ["sh", "-c", f"{command} && python3 -m {then}" if then else command]
    with short_lived_container(client, base, entrypoint=entrypoint) as container:
        with tempfile.TemporaryFile() as archive:
            _write_archive(archive, files)
            archive.seek(0)
            container.put_archive("/", archive)
        container.start()
        if container.wait(timeout=BUILD_SECONDS)["StatusCode"] != 0:
            raise ImageError(f"compiling for {tag} failed: {cause_in(container.logs())}")
        repository, _, version = tag.partition(":")
        container.commit(
            repository,
            version,
            changes=[f'ENTRYPOINT ["/{ENTRYPOINT}"]', f"LABEL {LABEL}=node-image"],
        )


def _write_archive(target: IO[bytes], files: dict[str, Path]) -> None:
    with tarfile.open(fileobj=target, mode="w") as archive:
        for name, path in sorted(files.items()):
            member = tarfile.TarInfo(name)
            member.size = path.stat().st_size
            member.mode = 0o755 if os.access(path, os.X_OK) else 0o644
            with path.open("rb") as content:
                archive.addfile(member, content)


def _packages() -> list[str]:
    lines = (DATA / "packages.txt").read_text().splitlines()
    return [line.strip() for line in lines if line.strip() and not line.startswith("#")]


def node_requirements() -> list[str]:
    """The extra `node` of this distribution, written alike wherever it was read."""
    checkout = Path(__file__).parents[2] / "pyproject.toml"
    if checkout.exists():  # then it is newer than what was recorded at the installation
        project = tomllib.loads(checkout.read_text())["project"]
        declared = [Requirement(line) for line in project["optional-dependencies"]["node"]]
    else:
        recorded = map(Requirement, importlib.metadata.requires(DISTRIBUTION) or [])
        declared = [each for each in recorded if str(each.marker) == 'extra == "node"']
    return sorted(f"{requirement.name}{requirement.specifier}" for requirement in declared)


def _source_files() -> dict[str, Path]:
    """Path in the node -> file here, of all that `swarmd` consists of."""
    root = ROOT / "orchestrator"
    source = {f"{SITE_PACKAGES}/orchestrator/{path.relative_to(root)}": path for path in sorted(root.rglob("*.py"))}
    return source | {ENTRYPOINT: DATA / "entrypoint.sh"}


def _remove_old_images(client: docker.DockerClient) -> None:
    for repository in (NODE_REPOSITORY, DEPENDENCIES_REPOSITORY, BASE_REPOSITORY):
        images = client.images.list(repository, filters={"label": LABEL})
        images.sort(key=lambda image: str(image.attrs["Created"]), reverse=True)
        for image in images[IMAGES_KEPT:]:
            for tag in image.tags:
                try:
                    client.images.remove(tag)
                except APIError:  # in use by a running cluster: its turn comes later
                    continue


def _digest(*parts: object) -> str:
    digest = hashlib.sha256()
    for part in parts:
        data = part if isinstance(part, bytes) else repr(part).encode()
        digest.update(len(data).to_bytes(8, "big"))
        digest.update(data)
    return digest.hexdigest()[:16]


@contextmanager
def build_lock(progress: Progress) -> Iterator[None]:
    """One build at a time on this machine: the second process then finds what the first one made."""
    with (cache_directory() / "build.lock").open("w") as lock:
        deadline = time.monotonic() + LOCK_SECONDS
        waiting = False
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if not waiting:
                    progress("waiting for another process that builds the images")
                waiting = True
                if time.monotonic() > deadline:
                    raise ImageError(f"another process has been building for {LOCK_SECONDS:.0f} s") from None
                time.sleep(0.1)
        yield


@contextmanager
def _as_image_error(what: str) -> Iterator[None]:
    try:
        yield
    except (BootstrapError, DownloadError, ServiceImageError, DockerException, OSError) as error:
        raise ImageError(f"{what}: {one_line(error)}") from error
