"""Reads the distributions that are installed beside pytest."""

from __future__ import annotations

import contextlib
import csv
import functools
import importlib.metadata
import json
import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from pytest_swarm.load.project.dependencies import InstalledPackage
from pytest_swarm.load.project.selection import whole


def installed_in(sites: Iterable[Path]) -> dict[str, InstalledPackage]:
    """Return the distributions by their canonical names. As with imports, the first of a name wins."""
    installed: dict[str, InstalledPackage] = {}
    for site in sites:
        for info in (*site.glob("*.dist-info"), *site.glob("*.egg-info")):
            if distribution := _read(info):
                installed.setdefault(distribution.name, distribution)
    return installed


@functools.cache  # each twin of a release needs them again
def _read(info: Path) -> InstalledPackage | None:
    source = importlib.metadata.Distribution.at(info)
    if not any(map(source.read_text, ("METADATA", "PKG-INFO"))):  # left by an interrupted installation
        return None
    metadata = source.metadata
    origin = json.loads(source.read_text("direct_url.json") or "{}")
    # An editable install's source is scanned as part of the project, so only its metadata is needed.
    is_editable = origin.get("dir_info", {}).get("editable", False)
    return InstalledPackage(
        name=canonicalize_name(metadata["Name"]),
        version=metadata["Version"],
        site=str(info.parent),
        files=tuple(file for file in _files(source, info) if not is_editable or file.startswith(info.name)),
        requirements=() if is_editable else tuple(_requirements(source)),
        extras=tuple(metadata.get_all("Provides-Extra") or ()),
        tags=tuple(re.findall(r"^Tag: (\S+)", source.read_text("WHEEL") or "", re.MULTILINE)),
        is_from_index=not origin,
    )


def _files(source: importlib.metadata.Distribution, info: Path) -> list[str]:
    # `source.files` takes seconds for a large environment.
    if record := source.read_text("RECORD"):
        names = [row[0] for row in csv.reader(record.splitlines()) if row]
        return [name for name in names if not name.startswith(("..", "/")) and "__pycache__" not in name]
    # The packages of an operating system have no record.
    site = info.parent
    modules = (source.read_text("top_level.txt") or info.name.partition("-")[0]).split()
    roots = [info, *(path for name in modules for path in (site / name, *site.glob(f"{name}.*")))]
    return [str(path.relative_to(site)) for root in roots for path in whole(root)]


def _requirements(source: importlib.metadata.Distribution) -> Iterator[Requirement]:
    for line in source.requires or ():
        with contextlib.suppress(InvalidRequirement):  # old versions of pip accepted these
            yield Requirement(line)
