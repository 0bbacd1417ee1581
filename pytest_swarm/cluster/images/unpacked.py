"""Unpacks images once for all nodes of all clusters, into a volume that every node mounts.

Unpacking is most of the work of `docker load`. Here a helper engine does it when an image is first used, and each
node's engine starts with links to the layers in the volume. If this optimization fails, each node loads the images.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import json
import os
import platform
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.images import layer_links
from pytest_swarm.cluster.images.platforms import image_key
from pytest_swarm.cluster.images.services import (
    Archive,
    BadImage,
    Found,
    discarding_on_failure,
    is_cached,
    keeps_ids,
    load_archive,
    save_images,
    stream_images,
)
from pytest_swarm.runtime.host.engine_client import connect_node
from pytest_swarm.runtime.host.folders import staging_folder
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL, LABEL, PREFIX, Owner
from pytest_swarm.runtime.host.relay.container import Relay, RelayFailed
from pytest_swarm.runtime.host.relay.listeners import Listeners
from pytest_swarm.runtime.host.short_lived import output_of
from pytest_swarm.runtime.host.writable import write_atomically
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker

VOLUME_MOUNT = "/var/lib/swarm-images"
"""Where nodes mount the volume."""
VOLUME_KIND = "unpacked-images"
"""The value of the volume's label."""
IMAGES_KEPT = 24
"""Beyond this number, a new volume is created, and earlier ones are removed unless they are in use."""
_INDEX = "unpacked-images.json"
_MACHINE_LABEL = f"{LABEL}.machine"
_ROOT = "/var/lib/docker"
_SOCKET = "/run/docker.sock"
_ENGINE_SECONDS = 60.0
_ENGINE = f"""
printf 'version = 2\\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\\n' >/run/containerd.toml
containerd --config /run/containerd.toml >/dev/null 2>&1 &
(
  until [ -S /run/containerd/containerd.sock ]; do sleep 0.05; done
  exec dockerd --host unix://{_SOCKET} --containerd /run/containerd/containerd.sock \
    --data-root {_ROOT} --storage-driver overlay2 --bridge none --iptables=false --ip6tables=false
) >/dev/null 2>&1 &
"""


@dataclasses.dataclass(frozen=True)
class Unpacked:
    """The images that a node's engine has when it starts."""

    volume: str
    archive: str
    """The path, inside a node, of the archive that registers the images with its engine."""
    ids: Mapping[str, str]
    """The image IDs in the node's engine, by image name."""


@dataclasses.dataclass
class _Index:
    """The volume's contents: an image ID for each fingerprint, and an archive for each set of images."""

    volume: str
    images: dict[str, str] = dataclasses.field(default_factory=dict)
    archives: list[str] = dataclasses.field(default_factory=list)


def unpack(
    images: Mapping[str, Found], host: docker.DockerClient, node_image: str, cache: Path, progress: Progress
) -> Unpacked | None:
    """Unpack the images that the volume lacks. Return None if there are no images or unpacking fails."""
    from docker.errors import DockerException

    from pytest_swarm.cluster.images.node import ImageError, build_lock

    if not images:
        return None
    try:
        with build_lock(progress), progress.durations.of("images: unpacking"):
            return _unpack(images, host, node_image, cache, progress)
    except (BadImage, DeadlineExceeded, ImageError, RelayFailed, DockerException, OSError) as error:
        # A bad image raises an error later, when a node loads it.
        progress(f"each node has to unpack the images itself: {one_line(error)}")
        return None


def _unpack(
    images: Mapping[str, Found], host: docker.DockerClient, node_image: str, cache: Path, progress: Progress
) -> Unpacked:
    fingerprints = {name: fingerprint(image) for name, image in images.items()}
    index = _read_index(cache, host)
    missing = {fingerprints[name]: image for name, image in images.items() if fingerprints[name] not in index.images}
    if missing and len(index.images) + len(missing) > IMAGES_KEPT:
        index = _new_volume(cache, host)
        missing = {fingerprints[name]: image for name, image in images.items()}
    if missing:
        noun = "images" if len(missing) > 1 else "image"
        progress(f"unpacking {len(missing)} {noun} for the nodes")
        with _engine(host, node_image, index.volume) as engine:
            index.images |= _load(engine, missing, host, cache, progress)
    ids = {name: index.images[key] for name, key in fingerprints.items()}
    archive = f"archives/{hashlib.sha256(' '.join(sorted(ids.values())).encode()).hexdigest()[:24]}.tar"
    if archive not in index.archives:
        _write_archive(host, node_image, index.volume, archive, sorted(set(ids.values())))
        index.archives.append(archive)
        write_atomically(cache / _INDEX, json.dumps(dataclasses.asdict(index)))
    return Unpacked(index.volume, f"{VOLUME_MOUNT}/{archive}", ids)


def fingerprint(image: Found) -> str:
    """Identify an image without reading it: by its key in the host, or by its archive's path, size and time."""
    if not isinstance(image, Archive):
        return image_key(image)
    status = image.path.stat()
    return f"{image.path.absolute()} {status.st_size} {status.st_mtime_ns}"


def fingerprint_digest(key: str) -> str:
    """Return a fingerprint in a form that can be a tag."""
    return hashlib.sha256(os.fsencode(key)).hexdigest() if os.path.isabs(key) else key.rpartition(":")[2]


def _read_index(cache: Path, host: docker.DockerClient) -> _Index:
    """Read the index, or create a new volume if the indexed one is gone, as after `docker volume prune`."""
    from docker.errors import NotFound

    try:
        index = _Index(**json.loads((cache / _INDEX).read_text(encoding="utf-8")))
    except (OSError, ValueError, TypeError):  # it is missing, damaged, or of another version
        return _new_volume(cache, host)
    try:
        host.api.inspect_volume(index.volume)
    except (OSError, ValueError, NotFound):
        return _new_volume(cache, host)
    return index


def _new_volume(cache: Path, host: docker.DockerClient) -> _Index:
    """Create a volume, and remove those that belong to this cache or to a deleted cache of this machine."""
    from docker.errors import APIError

    machine = platform.node()
    for volume in host.api.volumes(filters={"label": f"{LABEL}={VOLUME_KIND}"})["Volumes"] or []:
        folder = volume["Labels"].get(DIRECTORY_LABEL, "")
        is_from_here = volume["Labels"].get(_MACHINE_LABEL, machine) == machine
        if is_from_here and (folder == str(cache) or not os.path.isdir(folder)):
            with contextlib.suppress(APIError):  # a container still uses it
                host.api.remove_volume(volume["Name"])
    name = Owner.current().name_of("images")
    host.api.create_volume(name, labels={LABEL: VOLUME_KIND, DIRECTORY_LABEL: str(cache), _MACHINE_LABEL: machine})
    return _Index(name)


@contextlib.contextmanager
def _engine(host: docker.DockerClient, node_image: str, volume: str) -> Iterator[docker.DockerClient]:
    """Run a helper engine that stores its images in the volume."""
    from pytest_swarm.cluster.images.node import node_run_options

    owner = Owner.current()
    options: dict[str, Any] = node_run_options(host) | {"mounts": [], "labels": owner.labels, "network_mode": "none"}
    options |= {"volumes": {volume: {"bind": _ROOT}}, "name": owner.name_of("unpacking")}
    with (
        staging_folder(owner) as folder,
        contextlib.closing(Relay(host, node_image, prelude=_ENGINE, **options)) as relay,
        contextlib.closing(Listeners(relay.carry)) as listeners,
    ):
        listeners.serve_socket(folder / "docker.sock", _SOCKET)
        with contextlib.closing(_wait_for_engine(folder / "docker.sock")) as engine:
            yield engine


def _wait_for_engine(socket: Path) -> docker.DockerClient:
    from docker.errors import DockerException

    def connect() -> Done[docker.DockerClient] | NotYet:
        try:
            return Done(connect_node(socket))
        except (DockerException, OSError) as error:
            return NotYet(str(error))

    return wait_until(connect, what="the engine that unpacks images", timeout=_ENGINE_SECONDS, interval=0.05)


def _load(
    engine: docker.DockerClient, images: Mapping[str, Found], host: docker.DockerClient, cache: Path, progress: Progress
) -> dict[str, str]:
    """Load the images, transferring shared layers once. Return their IDs in `engine` by fingerprint."""
    in_host = {key: image for key, image in images.items() if not (isinstance(image, Archive) or is_cached(cache, key))}
    ids = {}
    if in_host and keeps_ids(host):
        engine.api.load_image(stream_images(host, list(in_host)))
        ids = {key: str(engine.api.inspect_image(key)["Id"]) for key in in_host}
    rest = {key: image for key, image in images.items() if key not in ids}
    for number, (key, archive) in enumerate(save_images(rest, host, cache, progress).items() if rest else ()):
        name = f"{PREFIX}unpacked:{number}"
        with discarding_on_failure({name: archive}):
            load_archive(engine, name, archive)
        ids[key] = str(engine.api.inspect_image(name)["Id"])
    return ids


def _write_archive(host: docker.DockerClient, node_image: str, volume: str, archive: str, image_ids: list[str]) -> None:
    program = Path(layer_links.__file__).read_text(encoding="utf-8")
    arguments = ["-c", program, _ROOT, VOLUME_MOUNT, f"{_ROOT}/{archive}", *image_ids]
    output_of(host, node_image, arguments, entrypoint="python3", volumes={volume: {"bind": _ROOT}})
