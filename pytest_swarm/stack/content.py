"""Reads what an image contains."""

from __future__ import annotations

import contextlib
import tarfile
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath
from typing import IO, TYPE_CHECKING

from pytest_swarm.runtime.signals import defer_interrupts

if TYPE_CHECKING:
    import docker


@contextlib.contextmanager
def opened(api: docker.APIClient, image: str, labels: Mapping[str, str]) -> Iterator[str]:
    """Yield a container that never starts: the Engine API reads files only from containers."""
    with contextlib.ExitStack() as cleanup:
        with defer_interrupts():
            container = api.create_container(image, ["unused"], labels=dict(labels), network_disabled=True)["Id"]
            cleanup.callback(api.remove_container, container, v=True, force=True)
        yield container


def files_at(api: docker.APIClient, container: str, path: PurePosixPath) -> Iterator[tuple[PurePosixPath, IO[bytes]]]:
    """Yield the regular files at or below a path, which may be a link, or absent."""
    from docker.errors import NotFound

    with contextlib.suppress(NotFound), tempfile.TemporaryFile() as file:
        chunks, status = api.get_archive(container, str(path))
        if link := (status or {}).get("linkTarget"):
            list(chunks)  # releases the connection
            chunks, _ = api.get_archive(container, link)
        file.writelines(chunks)
        file.seek(0)
        with tarfile.open(fileobj=file) as archive:
            for entry in archive:
                if (entry.isfile() or entry.islnk()) and (content := archive.extractfile(entry)):
                    yield path.joinpath(*PurePosixPath(entry.name).parts[1:]), content
