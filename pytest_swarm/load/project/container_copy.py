"""Reproduces a Locust file's project and packages in the load's container."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import certifi

from pytest_swarm.cluster.images.locust import GENERATOR_MOUNT, LOCUST_MOUNT
from pytest_swarm.cluster.images.packages import NODE_PYTHON
from pytest_swarm.cluster.lifecycle.link import LOADS_MOUNT
from pytest_swarm.load.container_files import FILES_LINK, HOME, RESULTS_LINK, archive_of
from pytest_swarm.load.project.distributions import installed_in
from pytest_swarm.load.project.remedies import Gaps, missing_file, remedy_for
from pytest_swarm.load.project.scan import LocustProject
from pytest_swarm.load.project.search_path import site_folders
from pytest_swarm.load.project.selection import MAX_MEGABYTES, project_files
from pytest_swarm.load.project.site_packages import SitePackages, collect_packages

_RESERVED = (
    *("/bin", "/dev", "/etc", "/lib", "/lib64", "/proc", "/sbin", "/sys"),
    *("/usr/bin", "/usr/lib", "/usr/local/bin", "/usr/local/lib", "/usr/sbin"),
    *(FILES_LINK, RESULTS_LINK, GENERATOR_MOUNT, LOCUST_MOUNT, LOADS_MOUNT),
)
_OTHER_ROOT = "/opt/user"
_USER_BASE = "/opt/packages"
"""Python's user site follows the standard library, and precedes the packages of `swarmd`."""
_CERTIFI = f"{GENERATOR_MOUNT}/certifi"
"""Shadows the pinned package, which is read-only, with this machine's CA bundle: a team may have added its own CA."""
CERTIFI_FILES = {f"{_CERTIFI}/cacert.pem": Path(certifi.where())}
CERTIFI_LINKS = {f"{_CERTIFI}/{name}": f"{LOCUST_MOUNT}/certifi/{name}" for name in ("__init__.py", "core.py")}
_UPLOADING = threading.Lock()
"""Loads that start together may need the same packages."""


class ContainerCopy:
    """Files keep their absolute paths, unless the project lies in a folder that the container needs itself."""

    def __init__(self, project: LocustProject) -> None:
        self.project = project
        collides = any(_is_reserved(str(path)) for path in (project.working_directory, *project.modules))
        self._root = _OTHER_ROOT if collides else ""
        self._gaps = Gaps()
        self.variables = {**project.variables, "PYTHONUSERBASE": _USER_BASE}

    def place(self, path: Path) -> str:
        """Return where a path of this machine is in the container."""
        return f"{self._root}{path}"

    def files(self) -> dict[str, Path]:
        """Return the project's files by their paths in the container."""
        files = {self.place(path): path for path in project_files(self.project)}
        files[f"{HOME}/.locust.conf"] = Path(os.path.expanduser("~/.locust.conf"))
        return {name: path for name, path in files.items() if not _is_reserved(name)}

    def packages(self, machine: str, progress: Callable[[str], None]) -> SitePackages:
        """Return the packages that the project needs. Those with compiled code may have to be downloaded."""
        installed = installed_in(site_folders())
        packages = collect_packages(self.project.names, installed, machine, progress)
        modules = {module for distribution in installed.values() for module in distribution.modules}
        modules |= {package.name for package in self.project.packages}
        self._gaps = Gaps(packages.problems, modules, sys.stdlib_module_names, os.environ.keys() - self.variables)
        return packages

    def remedy(self, error: str) -> str:
        file = missing_file(error).removeprefix(self._root)
        if file and os.path.exists(self.project.working_directory / file):
            remedy = f"name its path in one string of the locustfile, and keep it under {MAX_MEGABYTES} MB"
            return f"it was not copied to the load's container: {remedy}"
        return remedy_for(error, self._gaps)


def install_packages(packages: SitePackages, container: Any) -> dict[str, str]:
    """Copy the packages to the cluster's volume, and return the links to them that the container needs."""
    if not packages.files:
        return {}
    with _UPLOADING:
        return {f"{_USER_BASE}/lib/python{NODE_PYTHON}/site-packages": _upload(packages, container)}


def _upload(packages: SitePackages, container: Any) -> str:
    """Return the packages' folder. Later loads on the cluster reuse it, with its bytecode."""
    from docker.errors import NotFound

    folder = f"packages-{packages.fingerprint()}"
    marker = f"{folder}.complete"
    try:
        chunks, _ = container.get_archive(f"{LOADS_MOUNT}/{marker}")
        list(chunks)  # the engine locks the container until the response is read
    except NotFound:
        files = {f"{folder}/{name}": path for name, path in packages.files.items()}
        # Links come last, so an interrupted upload leaves no marker.
        with archive_of(files, {marker: folder}) as archive:
            container.put_archive(LOADS_MOUNT, archive)
    return f"{LOADS_MOUNT}/{folder}"


def _is_reserved(path: str) -> bool:
    return any(f"{path}/".startswith(f"{folder}/") for folder in _RESERVED)
