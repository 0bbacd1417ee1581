"""Collects the files of the distributions that a Locust file needs, for the Python and the CPU of its container."""

from __future__ import annotations

import dataclasses
import functools
import hashlib
import os
from collections.abc import Callable, Collection, Mapping
from pathlib import Path

from packaging.requirements import Requirement

from pytest_swarm.cluster.images.locust import LOAD_PACKAGES
from pytest_swarm.cluster.images.packages import NODE_PYTHON, DownloadError, cached_wheel, node_markers, node_tags
from pytest_swarm.load.project.dependencies import InstalledPackage, named_requirements, with_dependencies
from pytest_swarm.load.project.distributions import installed_in
from pytest_swarm.load.project.selection import MAX_MEGABYTES

_failed_downloads: dict[tuple[str, str], str] = {}
"""Without an index, each attempt takes seconds, so a process makes only one for each requirement and CPU."""


@dataclasses.dataclass
class SitePackages:
    files: dict[str, Path] = dataclasses.field(default_factory=dict)
    """By their paths in `site-packages`."""
    problems: dict[str, str] = dataclasses.field(default_factory=dict)
    """Why the import of a top-level module may fail, with the remedy."""

    def fingerprint(self) -> str:
        versions = [(name, str(path), path.stat().st_mtime_ns) for name, path in sorted(self.files.items())]
        return hashlib.sha256(repr(versions).encode()).hexdigest()[:16]


def collect_packages(
    names: Collection[str], installed: Mapping[str, InstalledPackage], machine: str, progress: Callable[[str], None]
) -> SitePackages:
    """Collect what `names` refer to, except what the image has. A problem is no error: the load may not import it."""
    markers = node_markers(machine)
    needed = with_dependencies(named_requirements(names, installed), installed, markers)
    in_image = with_dependencies(map(Requirement, LOAD_PACKAGES), installed, markers)
    download = functools.partial(_download, machine=machine, progress=progress)
    packages = SitePackages()
    for name in sorted(needed.keys() - in_image.keys()):
        if name in installed:
            files, problem = _provide(installed[name], machine, download)
            modules = installed[name].modules
        else:
            files, problem = download(f"{name}{needed[name].specifier}")
            modules = {name.replace("-", "_")}
        packages.files |= files
        if problem:
            packages.problems |= dict.fromkeys(sorted(modules), problem)
    return packages


def _provide(
    distribution: InstalledPackage, machine: str, download: Callable[[str], tuple[dict[str, Path], str]]
) -> tuple[dict[str, Path], str]:
    """Return the files and any problem. Without a wheel, the installed files serve: many C extensions are optional."""
    name = distribution.name
    files = _files_of(distribution)
    if sum(map(os.path.getsize, files.values())) > MAX_MEGABYTES * 1e6:
        return {}, f"{name} has more than {MAX_MEGABYTES} MB, too much for the load's container: remove its import"
    if distribution.runs_on(node_tags(machine)):
        return files, ""
    if not distribution.is_from_index:
        # An index may have an unrelated package of that name.
        remedy = "install it by name, from an index or PIP_FIND_LINKS that has such a wheel"
        return files, f"{_needs_wheel(name, machine)}, but was installed from a path or URL: {remedy}"
    downloaded, problem = download(f"{name}=={distribution.version}")
    return downloaded or files, problem


def _download(requirement: str, machine: str, progress: Callable[[str], None]) -> tuple[dict[str, Path], str]:
    key = (requirement, machine)
    if key in _failed_downloads:
        return {}, _failed_downloads[key]
    try:
        folder = cached_wheel(requirement, machine, progress)
    except DownloadError as error:
        remedy = "install a version that has one, or point PIP_INDEX_URL or PIP_FIND_LINKS to it"
        _failed_downloads[key] = f"{_needs_wheel(requirement, machine)}: {remedy} ({error})"
        return {}, _failed_downloads[key]
    (distribution,) = installed_in([folder]).values()
    return _files_of(distribution), ""


def _needs_wheel(requirement: str, machine: str) -> str:
    return f"{requirement} needs a wheel for the load's container (Python {NODE_PYTHON}, Linux, {machine})"


def _files_of(distribution: InstalledPackage) -> dict[str, Path]:
    paths = {name: Path(distribution.site, name) for name in distribution.files}
    return {name: path for name, path in paths.items() if os.path.isfile(path)}
