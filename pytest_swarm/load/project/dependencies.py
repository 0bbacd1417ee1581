"""Decides which of the installed distributions a Locust file needs. Pure."""

from __future__ import annotations

import dataclasses
import functools
import re
from collections.abc import Collection, Iterable, Mapping

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

_DEVELOPMENT_EXTRA = re.compile(r"all|full|(dev|test|doc|lint|typ|mypy|check|cover|bench).*")


@dataclasses.dataclass(frozen=True)
class InstalledPackage:
    name: str
    version: str
    site: str
    files: tuple[str, ...]
    """Relative to `site`."""
    requirements: tuple[Requirement, ...]
    extras: tuple[str, ...]
    tags: tuple[str, ...]
    """Those of its wheel, such as `py3-none-any`."""
    is_from_index: bool

    @functools.cached_property
    def modules(self) -> set[str]:
        """The names of its top-level modules."""
        return {file.partition("/")[0].partition(".")[0] for file in self.files if file.endswith((".py", ".so"))}

    def runs_on(self, tags: Collection[str]) -> bool:
        """Whether the installed files work on a Python that supports these wheel tags."""
        if not self.tags:
            return not any(file.endswith(".so") for file in self.files)
        return any(tag.endswith("-any") or tag in tags for tag in self.tags)


def named_requirements(names: Collection[str], installed: Mapping[str, InstalledPackage]) -> list[Requirement]:
    """Return the distributions that have one of these names or modules.

    Nothing records which extras were installed, so all count, except those for the distribution's own developers.
    """
    canonical = set(map(canonicalize_name, names))
    requirements = []
    for distribution in installed.values():
        if distribution.name in canonical or not distribution.modules.isdisjoint(names):
            requirement = Requirement(distribution.name)
            requirement.extras = {extra for extra in distribution.extras if not _DEVELOPMENT_EXTRA.fullmatch(extra)}
            requirements.append(requirement)
    return requirements


def with_dependencies(
    requirements: Iterable[Requirement], installed: Mapping[str, InstalledPackage], markers: Mapping[str, str]
) -> dict[str, Requirement]:
    """Return the requirements and their dependencies by name, on the platform that `markers` describes.

    One that is not installed counts only if that platform requires it, and this one does not.
    """
    found: dict[str, Requirement] = {}
    visited: set[tuple[str, str]] = set()
    pending = list(requirements)
    while pending:
        requirement = pending.pop()
        name = canonicalize_name(requirement.name)
        if name in installed:
            found[name] = requirement
            extras = [extra for extra in ("", *requirement.extras) if (name, extra) not in visited]
            visited.update((name, extra) for extra in extras)
            pending += [other for other in installed[name].requirements if _applies(other, markers, extras)]
        elif _applies(requirement, markers, [""]) and not _applies(requirement, {}, [""]):
            found[name] = requirement
    return found


def _applies(requirement: Requirement, markers: Mapping[str, str], extras: Iterable[str]) -> bool:
    marker = requirement.marker
    return any(marker is None or marker.evaluate({**markers, "extra": extra}) for extra in extras)
