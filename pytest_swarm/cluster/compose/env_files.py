"""Finds the values in the `.env` files that services can read themselves, so that they are masked."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.cluster.confidential import values_in_dotenv

_NAME = re.compile(r"\.env(?!.*\.(?:example|sample|template|dist)$)(?:\..+)?|(?!example|sample).+\.env")
_MAX_BYTES = 1_000_000


def readable_values(model: Body) -> Iterator[str]:
    """Yield the values of the env files that are mounted, or are at the top of a mounted folder or a build context."""
    for source, target in dict.fromkeys(_sources(model)):
        yield from values_in_env_files(source.glob("*.env*"))
        if any(_NAME.fullmatch(path.name) for path in (source, Path(target))):
            yield from values_of(source)


def values_in_env_files(paths: Iterable[Path]) -> Iterator[str]:
    """Yield the values of those paths that are named like an env file."""
    for path in paths:
        yield from values_of(path) if _NAME.fullmatch(path.name) else ()


def values_of(file: Path) -> Iterator[str]:
    with contextlib.suppress(OSError):  # then no container gets a copy either
        if file.is_file() and file.stat().st_size <= _MAX_BYTES:
            yield from values_in_dotenv(file.read_text(encoding="utf-8-sig", errors="replace"))


def _sources(model: Body) -> Iterator[tuple[Path, str]]:
    for body in (model.get("services") or {}).values():
        binds = (
            volume for volume in body.get("volumes") or () if volume.get("type") == "bind" and volume.get("source")
        )
        yield from ((Path(bind["source"]), bind.get("target", "")) for bind in binds)
        if context := (body.get("build") or {}).get("context"):
            yield Path(context), ""
        for config in body.get("configs") or ():
            if file := ((model.get("configs") or {}).get(config["source"]) or {}).get("file"):
                yield Path(file), config.get("target", "")
