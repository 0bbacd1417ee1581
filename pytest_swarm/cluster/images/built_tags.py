"""Names the images that the plugin builds, and removes those that no run has used lately.

The engine does not record when an image was used, so each tag has a file in the cache, whose time does.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
import secrets
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.runtime.host.folders import cache_directory, least_recently_used

if TYPE_CHECKING:
    import docker

PREFIX = "swarm-rollout-"
TAGS_KEPT = 20
RESERVED_SECONDS = 6 * 3600
"""How long a tag stays after its last use in any case, because another process may still need it."""
_MAX_NAME_LENGTH = 200
_SETTINGS = ("Cmd", "Entrypoint", "Env", "ExposedPorts", "Healthcheck", "StopSignal", "User", "Volumes", "WorkingDir")


def fingerprint(image: Mapping[str, Any]) -> str:
    """Return a digest of an inspected image's layers, and of the settings that affect its containers.

    Its ID may change with every cached build.
    """
    settings = [(image.get("Config") or {}).get(name) or None for name in _SETTINGS]
    content = [image["RootFS"].get("Layers"), image.get("Architecture"), settings]
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


def tag_for(subject: str, digest: str) -> str:
    words = re.findall(r"[a-z0-9]+", subject.lower()[:_MAX_NAME_LENGTH])
    return f"{PREFIX}{'-'.join(words) or 'image'}:{digest.removeprefix('sha256:')[:12]}"


@contextlib.contextmanager
def draft_tag(host: docker.DockerClient) -> Iterator[str]:
    """Yield a temporary tag to build under. The containerd image store may not know the ID that buildx reports."""
    record = _records() / tag_for("draft", secrets.token_hex())
    record.touch()
    try:
        yield record.name
    finally:
        _remove(host, record, keep_parents=True)


def keep_as(tag: str, draft: str, host: docker.DockerClient) -> None:
    """An image that already has the tag keeps it, because the nodes' caches know its ID."""
    from docker.errors import NotFound

    (_records() / tag).touch()
    try:
        host.images.get(tag)
    except NotFound:
        host.images.get(draft).tag(*tag.split(":"))
    records = _records().glob(f"{PREFIX}*")
    for unused in least_recently_used(records, kept=TAGS_KEPT, reserved_seconds=RESERVED_SECONDS):
        _remove(host, unused)


def _remove(host: docker.DockerClient, record: Path, *, keep_parents: bool = False) -> None:
    """The parents of an image are the legacy builder's cache."""
    from docker.errors import APIError, NotFound

    with contextlib.suppress(APIError):  # a container uses the image, so a later build tries again
        with contextlib.suppress(NotFound):
            host.api.remove_image(record.name, noprune=keep_parents)
        record.unlink(missing_ok=True)


def _records() -> Path:
    folder = cache_directory() / "built-images"
    folder.mkdir(parents=True, exist_ok=True)
    return folder
