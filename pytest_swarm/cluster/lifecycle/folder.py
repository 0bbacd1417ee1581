"""The state files in a cluster's folder: its locks, the images it has, and whether it outlives its owner."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.images.platforms import image_key
from pytest_swarm.cluster.images.services import Archive, Found

_LOCK_FILE = "use.lock"
_OWNER_LOCK_FILE = "run.lock"
_PERSISTENT_FILE = "standing"
_DISPOSABLE_FILE = "disposable"
_IMAGES_FILE = "images.json"


class InUse(Exception):
    """Another process holds the cluster's lock."""


@contextlib.contextmanager
def lock_cluster(directory: Path, *, as_owner: bool = False) -> Iterator[None]:
    """Lock a cluster until the block ends or this process exits. Raises InUse.

    The run that creates a cluster also locks it `as_owner`, so containers that share the folder see that it is alive.
    """
    with (directory / (_OWNER_LOCK_FILE if as_owner else _LOCK_FILE)).open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise InUse from None
        yield


def is_in_use(directory: Path) -> bool:
    """Whether a process has locked the cluster, or it belongs to another user."""
    try:
        for as_owner, name in ((False, _LOCK_FILE), (True, _OWNER_LOCK_FILE)):
            if (directory / name).exists():
                with lock_cluster(directory, as_owner=as_owner):
                    pass
    except FileNotFoundError:  # removed meanwhile
        return False
    except (InUse, PermissionError):
        return True
    return False


def mark_persistent(directory: Path) -> None:
    """Record that the cluster has booted completely and is meant to outlive its owner."""
    (directory / _PERSISTENT_FILE).touch()


def is_persistent(directory: Path) -> bool:
    return (directory / _PERSISTENT_FILE).exists()


def mark_disposable(directory: Path, engine: str) -> None:
    """Record that the cluster, on the engine at this URL, is of no use without its owner, who has locked it."""
    (directory / _DISPOSABLE_FILE).write_text(engine, encoding="utf-8")


def mark_kept(directory: Path) -> None:
    (directory / _DISPOSABLE_FILE).unlink(missing_ok=True)


def is_abandoned(directory: Path, engine: str) -> bool:
    """Whether the owner of a disposable cluster on this engine has ended without removing it."""

    def is_disposable() -> bool:
        try:
            return (directory / _DISPOSABLE_FILE).read_text(encoding="utf-8") == engine
        except (OSError, ValueError):
            return False

    # An owner that keeps its cluster removes the mark just before it releases the lock.
    return is_disposable() and not is_in_use(directory) and is_disposable()


def changed_images(directory: Path, images: Mapping[str, Found]) -> dict[str, Found]:
    """Return the images that the cluster lacks, or has with different content."""
    known = read_state(directory / _IMAGES_FILE)
    return {tag: image for tag, image in images.items() if known.get(tag) != _fingerprint(image)}


def record_images(directory: Path, images: Mapping[str, Found]) -> None:
    """Record that the cluster has these images."""
    _record(directory, {tag: _fingerprint(image) for tag, image in images.items()})


def record_names(directory: Path, tags: Iterable[str]) -> None:
    """Record that a session has given these tags to images, so that a later session may replace them."""
    _record(directory, dict.fromkeys(tags, ""))


def forget_name(directory: Path, tag: str) -> None:
    """Record that the user has given this tag to an image."""
    _record(directory, {tag: None})


def recorded_names(directory: Path) -> Collection[str]:
    """Return the tags that sessions have given to images."""
    return read_state(directory / _IMAGES_FILE).keys()


def _record(directory: Path, fingerprints: Mapping[str, str | None]) -> None:
    known = read_state(directory / _IMAGES_FILE) | dict(fingerprints)
    kept = {tag: fingerprint for tag, fingerprint in known.items() if fingerprint is not None}
    (directory / _IMAGES_FILE).write_text(json.dumps(kept), encoding="utf-8")


def read_state(file: Path) -> dict[str, Any]:
    """Return the JSON object in a file, or an empty one if the file is missing or invalid."""
    try:
        state = json.loads(file.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return {}
    return state if isinstance(state, dict) else {}


def _fingerprint(image: Found) -> str:
    if not isinstance(image, Archive):
        return image_key(image)
    if image.image_id:
        return image.image_id
    with image.path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
