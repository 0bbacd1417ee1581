"""Images that are unpacked once for all nodes of all clusters, in a volume that every node mounts.

Unpacking is most of the work of `docker load`. Here an engine in a container of its own does it, when an image is met
for the first time. A node's engine then finds the images at its start, with links to the layers in the volume.

Nothing depends on it: where it fails, each node loads the images itself.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.host.engine_client import connect_node
from pytest_swarm.host.folders import draft_folder
from pytest_swarm.host.ownership import DIRECTORY_LABEL, LABEL, PREFIX, Owner
from pytest_swarm.host.short_lived import output_of, short_lived_container
from pytest_swarm.host.writable import write_atomically
from pytest_swarm.images import layer_links
from pytest_swarm.images.services import (
    Archive,
    BadImage,
    Found,
    keeps_ids,
    load_archive,
    saved,
    stream_images,
)
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker

SEEN_AT = "/var/lib/swarm-images"
"""Where a node sees the volume."""
VOLUME_KIND = "unpacked-images"
"""What the volume's label says."""
IMAGES_KEPT = 24
"""With more, a new volume is begun. One that is not used any more goes when the next is begun."""
_INDEX = "unpacked-images.json"
_ROOT = "/var/lib/docker"
_SOCKET = "docker.sock"
_ENGINE_SECONDS = 60.0
_ENGINE = f"""
printf 'version = 2\\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\\n' >/run/containerd.toml
containerd --config /run/containerd.toml >/dev/null 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.05; done
exec dockerd --host unix:///run/swarm-api/{_SOCKET} --group "$1" --containerd /run/containerd/containerd.sock \
  --data-root {_ROOT} --storage-driver overlay2 --bridge none --iptables=false --ip6tables=false
"""


@dataclasses.dataclass(frozen=True)
class Unpacked:
    """What a node's engine finds at its start."""

    volume: str
    archive: str
    """The path in a node of what tells its engine of the images."""
    ids: Mapping[str, str]
    """The images' names, and the ids under which the engine knows them."""


@dataclasses.dataclass
class _Index:
    """What is in the volume: an image for each source, and an archive for each set of images."""

    volume: str
    images: dict[str, str] = dataclasses.field(default_factory=dict)
    archives: list[str] = dataclasses.field(default_factory=list)


def unpack(
    images: Mapping[str, Found], host: docker.DockerClient, node_image: str, cache: Path, progress: Progress
) -> Unpacked | None:
    """Unpack what has not been yet; None where that cannot be done."""
    from docker.errors import DockerException

    from pytest_swarm.images.node import ImageError, build_lock

    if not images:
        return None
    try:
        with build_lock(progress), progress.durations.of("images: unpacking"):
            return _unpack(images, host, node_image, cache, progress)
    except (BadImage, DeadlineExceeded, ImageError, DockerException, OSError) as error:
        # What is wrong with an image is told as an error when a node loads it.
        progress(f"each node has to unpack the images itself: {one_line(error)}")
        return None


def _unpack(
    images: Mapping[str, Found], host: docker.DockerClient, node_image: str, cache: Path, progress: Progress
) -> Unpacked:
    sources = {name: _source(image) for name, image in images.items()}
    index = _read(cache, host)
    missing = {sources[name]: image for name, image in images.items() if sources[name] not in index.images}
    if missing and len(index.images) + len(missing) > IMAGES_KEPT:
        index = _new_volume(cache, host)
        missing = {sources[name]: image for name, image in images.items()}
    if missing:
        progress(f"unpacking {len(missing)} of the images for the nodes")
        with _engine(host, node_image, index.volume) as engine:
            index.images |= _load(engine, missing, host, cache, progress)
    ids = {name: index.images[source] for name, source in sources.items()}
    archive = f"archives/{hashlib.sha256(' '.join(sorted(ids.values())).encode()).hexdigest()[:24]}.tar"
    if archive not in index.archives:
        _write_archive(host, node_image, index.volume, archive, sorted(set(ids.values())))
        index.archives.append(archive)
        write_atomically(cache / _INDEX, json.dumps(dataclasses.asdict(index)))
    return Unpacked(index.volume, f"{SEEN_AT}/{archive}", ids)


def _source(image: Found) -> str:
    """What tells an image from all others."""
    if not isinstance(image, Archive):
        return str(image.id)
    status = image.path.stat()
    return f"{image.path.absolute()} {status.st_size} {status.st_mtime_ns}"


def _read(cache: Path, host: docker.DockerClient) -> _Index:
    """The index, or that of a new volume when the old one is gone: `docker volume prune` may take it."""
    from docker.errors import NotFound

    try:
        index = _Index(**json.loads((cache / _INDEX).read_text(encoding="utf-8")))
        host.api.inspect_volume(index.volume)
    except (OSError, ValueError, TypeError, NotFound):
        return _new_volume(cache, host)
    return index


def _new_volume(cache: Path, host: docker.DockerClient) -> _Index:
    """Begin a volume, and remove those that this cache has had, or one that is gone."""
    from docker.errors import APIError

    for volume in host.api.volumes(filters={"label": f"{LABEL}={VOLUME_KIND}"})["Volumes"] or []:
        folder = volume["Labels"].get(DIRECTORY_LABEL, "")
        if folder == str(cache) or not os.path.isdir(folder):
            with contextlib.suppress(APIError):  # the engine keeps what a container uses
                host.api.remove_volume(volume["Name"])
    name = Owner.current().name_of("images")
    host.api.create_volume(name, labels={LABEL: VOLUME_KIND, DIRECTORY_LABEL: str(cache)})
    return _Index(name)


@contextlib.contextmanager
def _engine(host: docker.DockerClient, node_image: str, volume: str) -> Iterator[docker.DockerClient]:
    """An engine that does nothing but unpack images into the volume."""
    from pytest_swarm.host.engine_client import API_MOUNT
    from pytest_swarm.images.node import node_run_options

    owner = Owner.current()
    with draft_folder(owner) as folder:
        options: dict[str, Any] = node_run_options() | {"mounts": [], "labels": owner.labels, "network_mode": "none"}
        with short_lived_container(
            host,
            node_image,
            ["-c", _ENGINE, "sh", str(os.getgid())],
            entrypoint="sh",
            volumes={volume: {"bind": _ROOT}, str(folder): {"bind": API_MOUNT}},
            name=owner.name_of("unpacking"),
            **options,
        ) as container:
            container.start()
            with contextlib.closing(_answering(folder / _SOCKET)) as engine:
                yield engine


def _answering(socket: Path) -> docker.DockerClient:
    from docker.errors import DockerException

    def answers() -> Done[docker.DockerClient] | NotYet:
        try:
            return Done(connect_node(socket))
        except (DockerException, OSError) as error:
            return NotYet(str(error))

    return wait_until(answers, what="the engine that unpacks images", timeout=_ENGINE_SECONDS, interval=0.05)


def _load(
    engine: docker.DockerClient,
    images: Mapping[str, Found],
    host: docker.DockerClient,
    cache: Path,
    progress: Progress,
) -> dict[str, str]:
    """Source -> the image's id in this engine. Layers that images share come once."""
    in_host = {source: image for source, image in images.items() if not isinstance(image, Archive)}
    ids = {}
    if in_host and keeps_ids(host):
        engine.api.load_image(stream_images(host, list(in_host)))
        ids = {source: str(engine.api.inspect_image(source)["Id"]) for source in in_host}
    rest = {source: image for source, image in images.items() if source not in ids}
    for number, (source, archive) in enumerate(saved(rest, host, cache, progress).items() if rest else ()):
        name = f"{PREFIX}unpacked:{number}"
        load_archive(engine, name, archive)
        ids[source] = str(engine.api.inspect_image(name)["Id"])
    return ids


def _write_archive(host: docker.DockerClient, node_image: str, volume: str, archive: str, image_ids: list[str]) -> None:
    program = Path(layer_links.__file__).read_text(encoding="utf-8")
    output_of(
        host,
        node_image,
        ["-c", program, _ROOT, SEEN_AT, f"{_ROOT}/{archive}", *image_ids],
        entrypoint="python3",
        volumes={volume: {"bind": _ROOT}},
    )
