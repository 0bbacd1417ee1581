"""Turns the sources of service images into archives that every node can load.

    {"shop:1": Path("shop-1.tar.gz")}                an archive from `docker export` or `docker save`
    {"shop:1": Path("shop")}                         a folder with a Dockerfile, built by the host's engine
    {"shop:1": Build(Path("shop"), target="small")}  a folder with build options
    {"shop:1": "shop:latest"}                        an image in the host's engine

An image from the host's engine is saved once per ID and platform, and loaded from that file afterwards.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import json
import os
import re
import tarfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from pytest_swarm.cluster.images.building import Build as Build
from pytest_swarm.cluster.images.building import BuildFailed, build_image
from pytest_swarm.cluster.images.new_layers import layers_in, without_layers
from pytest_swarm.cluster.images.platforms import image_key, inspect_image, saved_image
from pytest_swarm.runtime.arguments import read
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.folders import least_recently_used, staging_folder
from pytest_swarm.runtime.host.ownership import Owner
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.waiting import Done, NotYet, cancellable_pool, wait_until

if TYPE_CHECKING:
    import docker
    from docker.models.images import Image

Source = Path | str | Build
Progress = Callable[[str], None]

LOAD_ATTEMPTS = 3
"""An engine that is busy or has just started can drop the connection during a load."""
SAVED_KEPT = 8
"""How many of the most recently used archives stay in the cache."""
RESERVED_SECONDS = 900
"""How long an archive stays after its last use in any case, because another process may be about to load it."""
_LOCK_SECONDS = 60.0
_SAVED_PREFIX = "saved-images-"
_CHUNK_BYTES = 1 << 20
_SAVED_MARKERS = ("manifest.json", "oci-layout")
_LOADED = re.compile(r"^Loaded image(?: ID)?: (.+)$", re.MULTILINE)
# The containerd store does not download a layer that it has unpacked for another image (moby/moby#49473).
_INCOMPLETE_REMEDY = "remove that image and those that share its layers with `docker rmi`, then pull or build it again"


class BadImage(ExpectedError):
    """An image cannot be found, built or loaded. `reason` is the message without the image's key in `swarm_images`."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"swarm_images[{name!r}]: {reason}" if name else reason)
        self.name = name
        self.reason = reason


@dataclasses.dataclass(frozen=True)
class Archive:
    """An image archive: complete images from `docker save` if `is_saved`, otherwise a plain file system."""

    path: Path
    is_saved: bool
    image_id: str = ""
    """Only for an archive in the cache: selects the image if the file contains several."""


Found: TypeAlias = "Archive | Image"
"""An existing archive, or an image in the host's engine."""


def as_archives(
    images: Mapping[str, Source], host: docker.DockerClient, cache: Path, progress: Progress
) -> dict[str, Archive]:
    """Return the archive of each image by name. Raises BadImage for the first unavailable one."""
    return save_images(find_images(images, host, progress), host, cache, progress)


def find_images(images: Mapping[str, Source], host: docker.DockerClient, progress: Progress) -> dict[str, Found]:
    """Locate or build each image. Raises BadImage for the first unavailable one."""
    images = read("swarm_images", images, Mapping[str, Source])
    return {name: _find(name, source, host, progress) for name, source in images.items()}


def save_images(
    images: Mapping[str, Found], host: docker.DockerClient, cache: Path, progress: Progress
) -> dict[str, Archive]:
    """Return the archive of each image. Uncached images are saved together, so shared layers are written once."""
    names = {image_key(image): name for name, image in images.items() if not isinstance(image, Archive)}
    archives = {key: _cached(cache, key) for key in names}
    with _locked(cache):
        missing = [key for key, archive in archives.items() if not _reserve(archive.path)]
    if missing:
        noun = "images" if len(missing) > 1 else "image"
        progress(f"saving {len(missing)} {noun} for the nodes")
    if len(missing) > 1 and keeps_ids(host):
        _save(stream_images(host, missing), [archives[key].path for key in missing], cache)
    else:
        for key in missing:
            _save(_stream_one(names[key], archives[key].image_id, host), [archives[key].path], cache)
    with _locked(cache):
        for archive in archives.values():
            _reserve(archive.path)
        _remove_old(cache)
    return {name: image if isinstance(image, Archive) else archives[image_key(image)] for name, image in images.items()}


def load_archive(engine: docker.DockerClient, name: str, archive: Archive) -> None:
    """Load an image into an engine under `name`, retrying if the connection breaks. Raises BadImage."""
    from requests import ConnectionError as BrokenConnection

    for attempt in range(1, LOAD_ATTEMPTS + 1):
        try:
            _load_once(engine, name, archive)
            return
        except (BrokenConnection, ConnectionError) as error:
            if attempt == LOAD_ATTEMPTS:
                text = f"the connection broke {attempt} times while loading {archive.path}: {one_line(error)}"
                raise BadImage(name, text) from None


def _load_once(engine: docker.DockerClient, name: str, archive: Archive) -> None:
    from docker.errors import APIError, ImageLoadError, ImageNotFound

    repository, version = _split_tag(name)
    try:
        if archive.is_saved:
            (_find_loaded(engine, archive) or _load_saved(engine, name, archive)).tag(repository, version)
        else:
            response = engine.api.import_image_from_file(str(archive.path), repository=repository, tag=version)
            if reason := import_error(response):
                raise ImageLoadError(reason)
        engine.api.inspect_image(name)
    except (APIError, ImageLoadError, ImageNotFound) as error:
        reason = f"cannot load an image from {archive.path}: {one_line(error)}"
        if archive.image_id and "no such file or directory" in str(error):
            reason = f"the local engine's `docker save` omits a layer of {name}: {_INCOMPLETE_REMEDY}"
        raise BadImage(name, reason) from error


@contextlib.contextmanager
def discarding_on_failure(archives: Mapping[str, Archive]) -> Iterator[None]:
    """Remove an archive that the block cannot load from the cache. A repaired image has the same ID."""
    try:
        yield
    except BadImage as error:
        if archives[error.name].image_id:
            archives[error.name].path.unlink(missing_ok=True)
        raise


def import_error(response: str) -> str:
    """Return why an import failed, or "". The engine reports the error in the body of a 200 response."""
    return _first_error(json.loads(line) for line in response.splitlines() if line.strip())


def _first_error(messages: Iterable[Mapping[str, Any]]) -> str:
    # The field `error` is deprecated.
    errors = (message.get("error") or (message.get("errorDetail") or {}).get("message") for message in messages)
    return next((str(error) for error in errors if error), "")


def has_image(engine: docker.DockerClient, name: str) -> bool:
    """Whether the engine has the image. False for an invalid name."""
    from docker.errors import APIError, ImageNotFound

    try:
        engine.images.get(name)
    except (ImageNotFound, ValueError):
        return False
    except APIError as error:
        if error.status_code == HTTPStatus.BAD_REQUEST:
            return False
        raise
    return True


def tag_image(engine: docker.DockerClient, name: str, image_id: str) -> bool:
    """Tag an image by its ID. Return False if the engine does not have it."""
    from docker.errors import APIError

    try:
        return bool(image_id) and engine.api.tag(image_id, *_split_tag(name))
    except APIError:
        return False


def tag_in_all(engines: Sequence[docker.DockerClient], ids: Mapping[str, str]) -> set[str]:
    """Tag images by their IDs in parallel, and return the names that all engines now have."""

    def tag(engine: docker.DockerClient) -> set[str]:
        return {name for name, image_id in ids.items() if tag_image(engine, name, image_id)}

    with cancellable_pool(len(engines)) as (pool, _):
        return set(ids).intersection(*pool.map(tag, engines))


def load_into_all(engines: Sequence[docker.DockerClient], archives: Mapping[str, Archive]) -> None:
    """Load archives into all engines in parallel. Raises BadImage for an archive without an image."""

    def load(engine: docker.DockerClient) -> None:
        for name, archive in archives.items():
            if not cancelled.is_set():
                load_archive(engine, name, archive)

    with discarding_on_failure(archives), cancellable_pool(len(engines)) as (pool, cancelled):
        list(pool.map(load, engines))


def _find_loaded(engine: docker.DockerClient, archive: Archive) -> Image | None:
    """Return the image if the engine already has it, because it shares its archive with one loaded earlier."""
    from docker.errors import ImageNotFound

    try:
        return engine.images.get(archive.image_id) if archive.image_id else None
    except ImageNotFound:
        return None


def _load_saved(engine: docker.DockerClient, name: str, archive: Archive) -> Image:
    from docker.errors import ImageLoadError

    with archive.path.open("rb") as file:
        # Only an archive of the cache is known to come straight from an engine.
        known = layers_in(engine) if archive.image_id else ()
        # `images.load` would stop reading at an error, and leak its connection.
        log = list(engine.api.load_image(without_layers(file, known) if known else file))
    if reason := _first_error(log):
        raise ImageLoadError(reason)
    if loaded := _find_loaded(engine, archive):
        return loaded
    names = _LOADED.findall("".join(entry.get("stream", "") for entry in log))
    images = {image.id: image for image in map(engine.images.get, names)}
    if len(images) != 1:
        raise BadImage(name, f"{archive.path} contains {len(images)} images, not one")
    return next(iter(images.values()))


def _find(name: str, source: Source, host: docker.DockerClient, progress: Progress) -> Found:
    _split_tag(name)
    if isinstance(source, str):
        return _local_image(name, source, host)
    if isinstance(source, Path) and source.is_file() and "dockerfile" in source.name.lower().split("."):
        source = Build(source.parent, source.name)
    if isinstance(source, Build) or source.is_dir():
        try:
            return build_image(name, source if isinstance(source, Build) else Build(source), host, progress)
        except BuildFailed as error:
            raise BadImage(name, str(error)) from None
    if not source.is_file():
        expected = "an archive or a folder with a Dockerfile as a Path, or the name of a local image as a string"
        raise BadImage(name, f"there is no {source.absolute()}: expected {expected}")
    try:
        with tarfile.open(source) as files:
            return Archive(source, is_saved=any(file.name.removeprefix("./") in _SAVED_MARKERS for file in files))
    except (tarfile.TarError, EOFError, OSError) as error:
        raise BadImage(name, f"{source} is not a docker export or docker save archive: {one_line(error)}") from None


def _split_tag(name: str) -> tuple[str, str]:
    repository, colon, version = name.rpartition(":")
    if not colon or not repository or "/" in version:
        raise BadImage(name, "the image name needs a tag, such as shop:1")
    return repository, version


def archive_tag(archive: Path) -> str:
    """Return the first tag in a `docker save` archive, or else the file's base name. Raises BadImage."""
    try:
        with tarfile.open(archive) as files:
            for member in files:
                content = files.extractfile(member) if member.name == "manifest.json" else None
                images = json.load(content) if content is not None else []
                if tags := [tag for image in images for tag in image.get("RepoTags") or []]:
                    return str(tags[0])
    except (tarfile.TarError, EOFError, OSError, ValueError, AttributeError):
        raise BadImage(archive.name, f"{archive} is not a docker export or docker save archive") from None
    return archive.name.partition(".tar")[0].lower()


def _local_image(name: str, reference: str, host: docker.DockerClient) -> Image:
    from docker.errors import APIError, ImageNotFound

    try:
        return inspect_image(host, reference)
    except ImageNotFound:
        raise BadImage(
            name, f"the local engine has no image {reference!r}: build or pull it first, or pass an archive as a Path"
        ) from None
    except (APIError, ValueError) as error:
        raise BadImage(name, f"cannot look up the local image {reference!r}: {one_line(error)}") from None


def is_cached(cache: Path, key: str) -> bool:
    return _cached(cache, key).path.exists()


def _cached(cache: Path, key: str) -> Archive:
    """Return the image's place in the cache. The file may not exist yet."""
    image_id, hyphen, platform = key.partition("-")
    file = f"{_SAVED_PREFIX}{image_id.rpartition(':')[2][:24]}{hyphen}{platform}.tar"
    return Archive(cache / file, is_saved=True, image_id=image_id)


def keeps_ids(host: docker.DockerClient) -> bool:
    """Whether the host's image IDs are valid on the nodes. The containerd image store uses different IDs."""
    return not any("containerd.snapshotter" in str(entry) for entry in host.info().get("DriverStatus") or ())


def stream_images(host: docker.DockerClient, image_ids: Sequence[str]) -> Iterator[bytes]:
    """Stream the `docker save` archive of several images. docker-py can save only one at a time."""
    api = host.api
    url = f"{api.base_url}/v{api.api_version}/images/get"
    with api.get(url, params={"names": image_ids}, stream=True, timeout=api.timeout) as response:
        response.raise_for_status()
        yield from response.iter_content(_CHUNK_BYTES)


def _stream_one(name: str, image_id: str, host: docker.DockerClient) -> Iterator[bytes]:
    from docker.errors import NotFound

    try:
        yield from saved_image(host, image_id)
    except NotFound as error:
        remedy = "pull it for this machine's CPU, or upgrade to Docker 28"
        raise BadImage(name, f"the engine cannot save the image ({one_line(error)}): {remedy}") from None


def _save(chunks: Iterable[bytes], targets: Sequence[Path], cache: Path) -> None:
    """Write one file, hard-linked at every target."""
    # Stage and rename, so that an incomplete file is never mistaken for a complete one.
    with staging_folder(Owner.current(), cache) as draft:
        partial = draft / "images.tar"
        partial.touch(0o600)  # private even in a cache folder that belongs to another user
        with partial.open("wb") as file:
            file.writelines(chunks)
        for number, target in enumerate(targets):
            name = draft / str(number)
            os.link(partial, name)
            name.rename(target)


@contextlib.contextmanager
def _locked(cache: Path) -> Iterator[None]:
    """Keep other processes from removing an archive while this one reserves it."""

    def acquire() -> Done[None] | NotYet:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return NotYet("another process holds it")
        return Done(None)

    with (cache / "saved.lock").open("w") as lock:
        wait_until(acquire, what=f"the lock of the image cache {cache}", timeout=_LOCK_SECONDS)
        yield


def _reserve(path: Path) -> bool:
    """Mark an archive as used now. Return False if the cache lacks it."""
    try:
        os.utime(path)
    except FileNotFoundError:
        return False
    return True


def _remove_old(cache: Path) -> None:
    # Other versions of this package use the prefix `saved-image-`, and take no lock.
    for path in least_recently_used(cache.glob("saved-image*.tar"), kept=SAVED_KEPT, reserved_seconds=RESERVED_SECONDS):
        path.unlink(missing_ok=True)
