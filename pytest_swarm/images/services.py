"""The images a test's services need, from wherever they come, as archives that every node can load.

    {"shop:1": Path("shop-1.tar.gz")}   an archive, as `docker export` or `docker save` writes it
    {"shop:1": Path("shop")}            a folder with a Dockerfile, built by the host's engine
    {"shop:1": "shop:latest"}           an image that the host's engine has
    {"shop:1": Build(Path("shop"), target="small")}     the same as a folder, with what its build is told

What comes out of the host's engine is saved once for each image id, and loaded from that file ever after.
"""

from __future__ import annotations

import dataclasses
import json
import os
import tarfile
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from pytest_swarm.host.folders import draft_folder
from pytest_swarm.host.ownership import Owner
from pytest_swarm.images.building import Build as Build
from pytest_swarm.images.building import BuildFailed, build_image
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

if TYPE_CHECKING:
    import docker
    from docker.models.images import Image


Source = Path | str | Build
Progress = Callable[[str], None]

LOAD_ATTEMPTS = 3
"""An engine that is busy, or was started a moment ago, can break off in the middle."""
SAVED_KEPT = 8
"""Files of saved images that stay in the cache, those used last."""
_SAVED_PREFIX = "saved-images-"
_PIECE_BYTES = 1 << 20
_MARKS_OF_A_SAVED_IMAGE = ("manifest.json", "oci-layout")


class BadImage(ExpectedError):
    """An image cannot be had from where `swarm_images` says; the message is one line, and so is its `reason` alone."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"swarm_images[{name!r}]: {reason}")
        self.reason = reason


@dataclasses.dataclass(frozen=True)
class Archive:
    """A file that brings an image into an engine. `is_saved`: whole images, by `docker save`; else a file system."""

    path: Path
    is_saved: bool
    image_id: str = ""
    """Which of several images in the file it is."""


Found: TypeAlias = "Archive | Image"
"""An archive that is there already, or an image of the host's engine."""


def as_archives(
    images: Mapping[str, Source], host: docker.DockerClient, cache: Path, progress: Progress
) -> dict[str, Archive]:
    """Image name -> its archive. Raises BadImage for the first that cannot be had."""
    return saved(find_images(images, host, progress), host, cache, progress)


def find_images(images: Mapping[str, Source], host: docker.DockerClient, progress: Progress) -> dict[str, Found]:
    """Image name -> where it is; what is to be built is built. Raises BadImage for the first that cannot be had."""
    return {name: _find(name, source, host, progress) for name, source in images.items()}


def saved(
    images: Mapping[str, Found], host: docker.DockerClient, cache: Path, progress: Progress
) -> dict[str, Archive]:
    """Each image and its archive. What the cache lacks is saved together: layers that images share are written once."""
    in_engine = {str(image.id): image for image in images.values() if not isinstance(image, Archive)}
    archives = {image_id: _cached(cache, image_id) for image_id in in_engine}
    missing = [image_id for image_id, archive in archives.items() if not archive.path.exists()]
    if missing:
        progress(f"saving {len(missing)} of the images for the nodes")
    if len(missing) > 1 and keeps_ids(host):
        _save(stream_images(host, missing), [archives[each].path for each in missing], cache)
    else:
        for each in missing:
            _save(host.api.get_image(each), [archives[each].path], cache)
    for archive in archives.values():
        os.utime(archive.path)
    _remove_old(cache, {archive.path for archive in archives.values()})
    return {name: image if isinstance(image, Archive) else archives[str(image.id)] for name, image in images.items()}


def load_archive(engine: docker.DockerClient, name: str, archive: Archive) -> None:
    """Bring an image into an engine under its name; a connection that breaks is tried again.

    Raises BadImage for an archive of something else, and when no attempt came to its end.
    """
    from requests import ConnectionError as BrokenConnection

    for attempt in range(1, LOAD_ATTEMPTS + 1):
        try:
            _load_once(engine, name, archive)
            return
        except (BrokenConnection, ConnectionError) as error:
            if attempt == LOAD_ATTEMPTS:
                text = f"the engine broke off {attempt} times while {archive.path} was loaded: {one_line(error)}"
                raise BadImage(name, text) from None


def _load_once(engine: docker.DockerClient, name: str, archive: Archive) -> None:
    from docker.errors import APIError, ImageLoadError, ImageNotFound

    repository, version = _split(name)
    try:
        if archive.is_saved:
            (_known(engine, archive) or _loaded(engine, name, archive)).tag(repository, version)
        else:
            answer = engine.api.import_image_from_file(str(archive.path), repository=repository, tag=version)
            if refusal := refusal_in(answer):
                raise ImageLoadError(refusal)
        engine.api.inspect_image(name)
    except (APIError, ImageLoadError, ImageNotFound) as error:
        raise BadImage(name, f"{archive.path} brought no image: {one_line(error)}") from error


def refusal_in(answer: str) -> str:
    """Why an import has failed: the engine says so inside an answer of status 200. Empty if it has not."""
    messages = [json.loads(line) for line in answer.splitlines() if line.strip()]
    return next((str(message["error"]) for message in messages if "error" in message), "")


def has_image(engine: docker.DockerClient, name: str) -> bool:
    """Whether an engine has it; a name that cannot be one is that of none."""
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


def name_image(engine: docker.DockerClient, name: str, image_id: str) -> bool:
    """Give an image that an engine has a name; whether it has it."""
    from docker.errors import APIError

    try:
        return bool(image_id) and engine.api.tag(image_id, *_split(name))
    except APIError:
        return False


def load_into_all(engines: Sequence[docker.DockerClient], archives: Mapping[str, Archive]) -> None:
    """Bring archives into every engine, in parallel. Raises BadImage for one that holds no image."""
    is_over = threading.Event()

    def load(engine: docker.DockerClient) -> None:
        for name, archive in archives.items():
            if not is_over.is_set():
                load_archive(engine, name, archive)

    with ThreadPoolExecutor(len(engines)) as pool:
        try:
            list(pool.map(load, engines))
        finally:
            # After an error or Ctrl-C, nobody wants to wait for all the others.
            is_over.set()


def _known(engine: docker.DockerClient, archive: Archive) -> Image | None:
    """The image, if another one of the same file has brought it."""
    from docker.errors import ImageNotFound

    try:
        return engine.images.get(archive.image_id) if archive.image_id else None
    except ImageNotFound:
        return None


def _loaded(engine: docker.DockerClient, name: str, archive: Archive) -> Image:
    with archive.path.open("rb") as file:
        images = {image.id: image for image in engine.images.load(file)}
    # Of several images without a name, docker-py finds none in the engine's answer.
    if known := _known(engine, archive):
        return known
    if len(images) != 1:
        raise BadImage(name, f"{archive.path} holds {len(images)} images, not one")
    return next(iter(images.values()))


def _find(name: str, source: Source, host: docker.DockerClient, progress: Progress) -> Found:
    _split(name)
    if isinstance(source, str):
        return _local_image(name, source, host)
    if isinstance(source, Build) or source.is_dir():
        try:
            return build_image(name, source if isinstance(source, Build) else Build(source), host, progress)
        except BuildFailed as error:
            raise BadImage(name, str(error)) from None
    if not source.is_file():
        raise BadImage(
            name,
            f"there is no {source.absolute()}: expected an archive or a folder with a Dockerfile as a "
            "Path, or the name of an image of the local engine as a string",
        )
    try:
        return Archive(source, _is_saved_image(source))
    except (tarfile.TarError, EOFError, OSError) as error:
        raise BadImage(
            name, f"{source} is no archive as docker export or docker save writes it: {one_line(error)}"
        ) from None


def _split(name: str) -> tuple[str, str]:
    repository, colon, version = name.rpartition(":")
    if not colon or not repository or "/" in version:
        raise BadImage(name, "an image is given under a name with a tag, such as shop:1")
    return repository, version


def _is_saved_image(path: Path) -> bool:
    with tarfile.open(path) as archive:
        return any(member.name.removeprefix("./") in _MARKS_OF_A_SAVED_IMAGE for member in archive)


def tag_in(archive: Path) -> str:
    """The name that an archive gives its image: the first of `docker save`, or the file's for a mere file system.

    Raises BadImage for what is no archive.
    """
    try:
        with tarfile.open(archive) as files:
            for member in files:
                content = files.extractfile(member) if member.name == _MARKS_OF_A_SAVED_IMAGE[0] else None
                if content is not None:
                    tags = [tag for image in json.load(content) for tag in image.get("RepoTags") or []]
                    if tags:
                        return str(tags[0])
    except (tarfile.TarError, EOFError, OSError, ValueError, AttributeError):
        raise BadImage(archive.name, f"{archive} is no archive as docker export or docker save writes it") from None
    return archive.name.partition(".tar")[0].lower()


def _local_image(name: str, reference: str, host: docker.DockerClient) -> Image:
    from docker.errors import APIError, ImageNotFound

    try:
        return host.images.get(reference)
    except ImageNotFound:
        raise BadImage(
            name, f"the local engine has no image {reference!r}: build or pull it first, or give an archive as a Path"
        ) from None
    except (APIError, ValueError) as error:
        raise BadImage(name, f"{reference!r} is no image of the local engine: {one_line(error)}") from None


def _cached(cache: Path, image_id: str) -> Archive:
    """Where the cache has an image, or is to have it."""
    return Archive(cache / f"{_SAVED_PREFIX}{image_id.rpartition(':')[2][:24]}.tar", is_saved=True, image_id=image_id)


def keeps_ids(host: docker.DockerClient) -> bool:
    """Whether the nodes' engines give its images the same ids: those of containerd's image store are others."""
    return not any("containerd.snapshotter" in str(entry) for entry in host.info().get("DriverStatus") or ())


def stream_images(host: docker.DockerClient, image_ids: Sequence[str]) -> Iterator[bytes]:
    """What `docker save` writes of several images; docker-py asks for one only."""
    api = host.api
    url = f"{api.base_url}/v{api.api_version}/images/get"
    with api.get(url, params={"names": image_ids}, stream=True, timeout=api.timeout) as answer:
        answer.raise_for_status()
        yield from answer.iter_content(_PIECE_BYTES)


def _save(pieces: Iterable[bytes], targets: Sequence[Path], cache: Path) -> None:
    """Write one file under all these names."""
    # Filled under another name and renamed at the end: a half-filled file is never taken for a good one.
    with draft_folder(Owner.current(), cache) as draft:
        partial = draft / "images.tar"
        with partial.open("wb") as file:
            file.writelines(pieces)
        for number, target in enumerate(targets):
            name = draft / str(number)
            os.link(partial, name)
            name.rename(target)


def _remove_old(cache: Path, in_use: set[Path]) -> None:
    """The files used last stay: another run may be about to read one of them."""
    # Other versions of this package say `saved-image-`.
    saved = sorted(cache.glob("saved-image*.tar"), key=lambda path: path.stat().st_mtime)
    for path in saved[:-SAVED_KEPT]:
        if path not in in_use:
            path.unlink(missing_ok=True)
