"""Builds the image that every cluster node runs: Debian with the Docker Engine and `swarmd`.

Each of its three layers is cached under a hash of its inputs: the Debian packages (half a minute to build), the Python
dependencies with Locust, and this project's source (a second or two). Only the engine's API is used.
For a Docker version other than the default, the first layer is the default one with Docker's programs replaced.
A user's own Docker is part of the last layer, so that trying a patch rebuilds nothing else.
"""

from __future__ import annotations

import fcntl
import hashlib
import importlib.metadata
import io
import itertools
import os
import shutil
import tarfile
import tempfile
import time
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, NamedTuple

import docker
from docker.errors import APIError, DockerException
from docker.types import LogConfig, Mount
from packaging.requirements import Requirement
from requests import RequestException

from pytest_swarm.cluster.images.building import BUILD_SECONDS
from pytest_swarm.cluster.images.capabilities import dropped_capabilities
from pytest_swarm.cluster.images.debian_base import (
    EXCLUDED_PATHS,
    BootstrapError,
    can_bootstrap,
    stream_root_file_system,
)
from pytest_swarm.cluster.images.docker_packages import (
    DOWNLOAD_SCRIPT,
    download_arguments,
    download_docker,
    unavailable,
)
from pytest_swarm.cluster.images.locust import GENERATOR, GENERATOR_MOUNT, LOAD_PACKAGES, LOCUST_MOUNT
from pytest_swarm.cluster.images.own_docker import DockerPrograms
from pytest_swarm.cluster.images.packages import LOCKED_VERSIONS, NODE_PYTHON, DownloadError, download
from pytest_swarm.cluster.images.sample_service import ServiceImageError, build_archives
from pytest_swarm.cluster.images.services import Progress, has_image, import_error
from pytest_swarm.cluster.images.shared_programs import NODE_REPOSITORY as NODE_REPOSITORY
from pytest_swarm.cluster.images.shared_programs import share_programs
from pytest_swarm.options import DEFAULT_DOCKER
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import cache_directory, staging_folder
from pytest_swarm.runtime.host.ownership import LABEL, Owner
from pytest_swarm.runtime.host.short_lived import short_lived_container
from pytest_swarm.runtime.one_line import failure_line, one_line
from pytest_swarm.sources import ROOT
from swarm_loadgen.masking import printable

DISTRIBUTION = "pytest-swarm-rollout"
BASE_REPOSITORY = "swarm-rollout-base"
DEPENDENCIES_REPOSITORY = "swarm-rollout-dependencies"
REGISTRY_BASE = "debian:trixie-slim"

SITE_PACKAGES = f"usr/local/lib/python{NODE_PYTHON}/dist-packages"
ENTRYPOINT = "usr/local/bin/node-entrypoint"
_SET_LABEL = f"LABEL {LABEL}=node-image"
_DOWNLOADS = "/tmp/docker"
# Unpacked, not installed: the packages' scripts need systemd's tools, and set up nothing that a node uses.
_REPLACE_DOCKER = f"""
set -e
dpkg --remove docker.io docker-cli containerd
for package in {_DOWNLOADS}/*.deb; do dpkg-deb --extract "$package" /; done
rm -r {_DOWNLOADS}
dockerd --version
"""
# Compiling in the image saves every node and every load from compiling when it starts.
_COMPILE = "python3 -m compileall -q -j0 --invalidation-mode"
_COMPILE_DEPENDENCIES = f"{_COMPILE} unchecked-hash /{SITE_PACKAGES} {LOCUST_MOUNT}"
_COMPILE_SOURCE = f"""
set -e
{_COMPILE} unchecked-hash /{SITE_PACKAGES}/orchestrator
{_COMPILE} checked-hash {GENERATOR_MOUNT}
python3 -m orchestrator.compiled
"""

_PROBE_PACKAGES = ("pymongo",)  # the extra `mongodb`
IMAGES_KEPT = 8  # several checkouts may share an engine, and each needs its latest images
LOCK_SECONDS = 1200.0
DATA = Path(__file__).parent / "node_image"
_BALANCER = Path(__file__).parents[1] / "balancer"
_BALANCER_PATH = "opt/balancer/pytest_swarm/cluster/balancer"


class ImageError(ExpectedError):
    """An image could not be built. The message is one line."""


class _Tags(NamedTuple):
    base: str
    dependencies: str
    node: str


def ensure_node_image(
    client: docker.DockerClient,
    *,
    progress: Progress,
    docker_version: str = DEFAULT_DOCKER,
    programs: DockerPrograms | None = None,
) -> str:
    """Return the tag of the node image for the current source, building only the layers that have changed."""
    with build_lock(progress), as_image_error("cannot build the node image"):
        tags = layer_tags(client, docker_version, programs)
        if not has_image(client, tags.node):
            _ensure_dependencies(client, tags, docker_version, progress)
            progress("adding the orchestrator to the node image")
            files = _source_files() | (programs.files if programs else {})
            _commit(client, tags.node, tags.dependencies, files, _COMPILE_SOURCE, "compiling")
            try:
                _remove_old_images(client)
            except OSError:  # a timeout: to remove an image, the engine waits for every busy container
                progress("the Docker Engine is busy, so a later build removes the old node images")
        share_programs(client, tags.node, progress)
        return tags.node


def ensure_service_images(client: docker.DockerClient, *, progress: Progress) -> dict[str, Path]:
    """Return the archive of each version of the sample service, by image name."""
    with build_lock(progress), as_image_error("cannot build the sample service's image"):
        tags = layer_tags(client)
        ensure_base(client, tags, progress)
        return build_archives(client, tags.base, cache_directory(), Owner.current().labels, progress)


def node_run_options(host: docker.DockerClient) -> dict[str, object]:
    """Return the `containers.run` options for Docker in Docker, with fewer privileges than --privileged.

    `systempaths=unconfined` exists only in the Docker CLI, so the entrypoint unmasks those paths instead. Remove the
    container with `v=True`, which also removes its anonymous volumes.
    """
    return {
        "detach": True,
        "cap_add": ["ALL"],
        "cap_drop": dropped_capabilities(host),
        "security_opt": ["seccomp=unconfined", "apparmor=unconfined"],
        "device_cgroup_rules": ["a *:* rwm"],
        "cgroupns": "private",
        "tmpfs": {"/run": ""},
        # A cluster may be kept for weeks.
        "log_config": LogConfig(type=LogConfig.types.JSON, config={"max-size": "20m", "max-file": "2"}),
        # The cluster network is isolated, so DNS queries for external names get no response: fail fast.
        # The tasks inherit this. Without a retry, a busy core or the pause of a worker would fail their lookups.
        "dns_opt": ["timeout:1", "attempts:3"],
        # overlayfs cannot be stacked on overlayfs, so the engine's storage needs volumes.
        "mounts": [
            Mount(target=target, source=None, type="volume", labels={LABEL: "node-storage"})
            for target in ("/var/lib/docker", "/var/lib/containerd")
        ],
        "labels": {LABEL: "node"},
    }


def layer_tags(
    client: docker.DockerClient, docker_version: str = DEFAULT_DOCKER, programs: DockerPrograms | None = None
) -> _Tags:
    """Return the tags of the three layers for the current source, whether or not they have been built."""
    architecture = client.version()["Arch"]
    source = sorted(_source_files().items())
    base = _digest(architecture, _packages(), (DATA / "Dockerfile").read_bytes(), EXCLUDED_PATHS)
    if docker_version != DEFAULT_DOCKER:
        base = _digest(base, download_arguments(docker_version), _REPLACE_DOCKER)
    dependencies = _digest(base, node_requirements(), _PROBE_PACKAGES, LOAD_PACKAGES, LOCKED_VERSIONS.read_bytes())
    node = _digest(dependencies, *((name, path.read_bytes()) for name, path in source))
    if programs:
        node = _digest(node, programs.digest)
    return _Tags(f"{BASE_REPOSITORY}:{base}", f"{DEPENDENCIES_REPOSITORY}:{dependencies}", f"{NODE_REPOSITORY}:{node}")


def ensure_base(client: docker.DockerClient, tags: _Tags, progress: Progress) -> None:
    """Build the base layer with the default Docker version, if it is missing."""
    if has_image(client, tags.base):
        return
    problem = _registry_problem(client)
    # Despite a problem, the engine may have the image, or get it from a mirror.
    if not problem or not can_bootstrap():
        progress(f"building the node's base image from {REGISTRY_BASE}")
        _build_from_registry(client, tags.base)
        return
    progress(f"bootstrapping the node's base image from Debian packages (about 30 s), because {problem}")
    repository, _, version = tags.base.partition(":")
    archive = stream_root_file_system(_packages(), progress)
    try:
        response = client.api.import_image_from_data(archive, repository=repository, tag=version, changes=[_SET_LABEL])
    except BootstrapError as error:
        raise BootstrapError(f"{problem}, and {error}") from error
    if reason := import_error(response):
        raise ImageError(f"importing {tags.base} failed: {reason}")


def _ensure_base_with(client: docker.DockerClient, tag: str, docker_version: str, progress: Progress) -> None:
    """Build the base layer with this Docker version, if it is missing."""
    if has_image(client, tag):
        return
    default = layer_tags(client)
    ensure_base(client, default, progress)
    if docker_version == DEFAULT_DOCKER:
        return
    with staging_folder(Owner.current()) as draft:
        progress(f"downloading Docker {docker_version} for the nodes")
        # As for the default version: with a registry, this machine need not have Debian's tools.
        if not _registry_problem(client) or not shutil.which("apt-get"):
            _download_in_container(client, default.base, docker_version, draft)
        else:
            download_docker(docker_version, draft)
        progress(f"adding Docker {docker_version} to the node image")
        files = {f"{_DOWNLOADS[1:]}/{path.name}": path for path in draft.glob("*.deb")}
        _commit(client, tag, default.base, files, _REPLACE_DOCKER, "unpacking Docker")


def _download_in_container(client: docker.DockerClient, image: str, docker_version: str, folder: Path) -> None:
    command = ["sh", "-c", DOWNLOAD_SCRIPT.read_text(), "sh", _DOWNLOADS, *download_arguments(docker_version)]
    with short_lived_container(client, image, command, network_mode="bridge", working_dir=_DOWNLOADS) as container:
        container.start()
        if container.wait(timeout=BUILD_SECONDS)["StatusCode"] != 0:
            raise unavailable(docker_version, failure_line(container.logs(stdout=False)))
        chunks, _ = container.get_archive(_DOWNLOADS)
        with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
            for member in archive:
                if content := archive.extractfile(member):
                    (folder / Path(member.name).name).write_bytes(content.read())


def _ensure_dependencies(client: docker.DockerClient, tags: _Tags, docker_version: str, progress: Progress) -> None:
    if has_image(client, tags.dependencies):
        return
    with staging_folder(Owner.current()) as draft, ThreadPoolExecutor(2, "downloads") as pool:
        architecture = client.version()["Arch"]
        progress("downloading the node's Python dependencies and Locust")
        downloads = [
            pool.submit(
                download, [*node_requirements(), *_PROBE_PACKAGES], architecture, draft / "root" / SITE_PACKAGES
            ),
            pool.submit(download, LOAD_PACKAGES, architecture, draft / "root" / LOCUST_MOUNT[1:]),
        ]
        _ensure_base_with(client, tags.base, docker_version, progress)
        for finished in downloads:
            finished.result()
        progress("adding the Python dependencies to the node image")
        files = {str(path.relative_to(draft / "root")): path for path in (draft / "root").rglob("*") if path.is_file()}
        _commit(client, tags.dependencies, tags.base, files, _COMPILE_DEPENDENCIES, "compiling")


def _registry_problem(client: docker.DockerClient) -> str:
    """Return why the engine cannot pull the base image, or "". The client's timeout bounds the wait."""
    try:
        client.api.inspect_distribution(REGISTRY_BASE)
    except (DockerException, OSError) as error:
        return _cannot_pull(error)
    return ""


def _cannot_pull(error: object) -> str:
    return f"{REGISTRY_BASE} cannot be pulled ({one_line(error)})"


def _build_from_registry(client: docker.DockerClient, tag: str) -> None:
    options = {"buildargs": {"BASE": REGISTRY_BASE}, "labels": {LABEL: "node-image"}, "rm": True, "forcerm": True}
    # Without a platform, the legacy builder does not pull a base that the engine has only for another CPU.
    options["platform"] = f"linux/{client.version()['Arch']}"
    # `images.build` would stop reading at an error, and leak its connection.
    log = list(client.api.build(str(DATA), tag, timeout=BUILD_SECONDS, decode=True, **options))
    error = next((entry["errorDetail"]["message"] for entry in log if "errorDetail" in entry), None)
    if error is None:
        return
    if not has_image(client, REGISTRY_BASE):
        remedy = "run docker login, or load that image into the engine, or install Debian's mmdebstrap"
        raise ImageError(f"{_cannot_pull(error)}: {remedy}")
    output = "".join(entry.get("stream", "") for entry in log)
    raise ImageError(f"building {tag} failed: {one_line(error)} (after: {printable(failure_line(output.encode()))})")


def _commit(client: docker.DockerClient, tag: str, base: str, files: dict[str, Path], script: str, what: str) -> None:
    """Copy files into a container of `base`, run a shell script there, and save the result as `tag`.

    Committing a container takes one step, whereas some storage drivers need seconds for each step of a Dockerfile.
    """
    with short_lived_container(client, base, entrypoint=["sh", "-c", script]) as container:
        with tempfile.TemporaryFile() as archive:
            _write_archive(archive, files)
            archive.seek(0)
            container.put_archive("/", archive)
        container.start()
        if container.wait(timeout=BUILD_SECONDS)["StatusCode"] != 0:
            raise ImageError(f"{what} for {tag} failed: {failure_line(container.logs())}")
        repository, _, version = tag.partition(":")
        container.commit(repository, version, changes=[f'ENTRYPOINT ["/{ENTRYPOINT}"]', _SET_LABEL])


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
    """Return the requirements of the `node` extra, normalized so that a checkout and a wheel give the same list."""
    checkout = Path(__file__).parents[3] / "pyproject.toml"
    if checkout.exists():  # more recent than the metadata recorded at installation
        project = tomllib.loads(checkout.read_text())["project"]
        declared = [Requirement(line) for line in project["optional-dependencies"]["node"]]
    else:
        recorded = map(Requirement, importlib.metadata.requires(DISTRIBUTION) or [])
        declared = [requirement for requirement in recorded if str(requirement.marker) == 'extra == "node"']
    return sorted(f"{requirement.name}{requirement.specifier}" for requirement in declared)


def _source_files() -> dict[str, Path]:
    """Map each path inside the node to its local source file."""
    files = {ENTRYPOINT: DATA / "entrypoint.sh"}
    for folder, package in ((SITE_PACKAGES, ROOT / "orchestrator"), (GENERATOR_MOUNT[1:], GENERATOR)):
        files |= {f"{folder}/{path.relative_to(package.parent)}": path for path in package.rglob("*.py")}
    files |= {f"{_BALANCER_PATH}/{path.name}": path for path in _BALANCER.glob("*.py")}
    return files


def _remove_old_images(client: docker.DockerClient) -> None:
    for repository in (NODE_REPOSITORY, DEPENDENCIES_REPOSITORY, BASE_REPOSITORY):
        images = client.images.list(repository, filters={"label": LABEL})
        images.sort(key=lambda image: str(image.attrs["Created"]), reverse=True)
        for image in images[IMAGES_KEPT:]:
            for tag in image.tags:
                with suppress(APIError):  # a running cluster uses it; a later build removes it
                    client.images.remove(tag)


def _digest(*parts: object) -> str:
    digest = hashlib.sha256()
    for part in parts:
        data = part if isinstance(part, bytes) else repr(part).encode()
        digest.update(len(data).to_bytes(8, "big"))
        digest.update(data)
    return digest.hexdigest()[:16]


@contextmanager
def build_lock(progress: Progress) -> Iterator[None]:
    """Allow one build at a time on this machine, so that a second process reuses the first one's result."""
    with (cache_directory() / "build.lock").open("w") as lock:
        deadline = time.monotonic() + LOCK_SECONDS
        for attempt in itertools.count():
            with suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            if attempt == 0:
                progress("waiting for another process that is building the images")
            if time.monotonic() > deadline:
                raise ImageError(f"another process has been building for {LOCK_SECONDS:.0f} s")
            time.sleep(0.1)
        yield


@contextmanager
def as_image_error(what: str) -> Iterator[None]:
    try:
        yield
    except (BootstrapError, DownloadError, ServiceImageError, DockerException, OSError) as error:
        if isinstance(error, RequestException) and not isinstance(error, APIError):
            raise  # the connection broke, which has its own message and advice
        raise ImageError(f"{what}: {one_line(error)}") from error
