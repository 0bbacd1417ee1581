"""Finds the values in the `.env` files that services can read themselves, so that they are masked."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.runtime.env_values import ENV_FILE_NAME, values_in_env_files, values_of


def readable_values(model: Body) -> Iterator[str]:
    """Yield the values of the env files that are mounted, or are at the top of a mounted folder or a build context."""
    for source, target in dict.fromkeys(_sources(model)):
        yield from values_in_env_files(source.glob("*.env*"))
        if any(ENV_FILE_NAME.fullmatch(path.name) for path in (source, Path(target))):
            yield from values_of(source)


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
