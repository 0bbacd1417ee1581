"""Packs a build context for the legacy builder. Unlike Docker, docker-py would match .dockerignore in any case."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from pathlib import Path
from typing import IO


@contextlib.contextmanager
def packed(folder: Path, dockerfile: str) -> Iterator[tuple[IO[bytes], str]]:
    """Yield the archive, and the Dockerfile's name in it."""
    from docker.api.build import process_dockerfile
    from docker.utils.build import PatternMatcher, create_archive
    from docker.utils.fnmatch import fnmatchcase

    root = str(folder.absolute())
    name, content = process_dockerfile(dockerfile, root)
    ignore_file = folder / ".dockerignore"
    lines = ignore_file.read_text("utf-8-sig", "replace").splitlines() if ignore_file.is_file() else []
    patterns = [line.strip() for line in lines if not line.startswith("#")]
    matcher = PatternMatcher([*patterns, f"!{name}"])
    for pattern in matcher.patterns:
        pattern.match = functools.partial(fnmatchcase, pat=pattern.cleaned_pattern)
    # A Dockerfile from outside the context gets a random name, which `COPY .` must not take.
    ignored = "\n".join([*(patterns or [ignore_file.name]), name])
    added = [] if content is None else [(name, content), (ignore_file.name, ignored)]
    with create_archive(root, sorted(matcher.walk(root)), extra_files=added) as archive:
        yield archive, name
