"""Describes the build of a Compose service apart from its project."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Mapping
from pathlib import Path

from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.translation import Body, word_set
from pytest_swarm.cluster.images.building import Build

_OUTPUTS = word_set("cache_to platforms provenance sbom tags")
"""These would move the user's tags, write to a registry, or build images and attestations that do not run here."""
_OPTIONS = word_set("cache_from labels no_cache pull")
"""Builds that differ only in these are of the same program."""
_PLAIN = word_set("args context dockerfile target")
_SERVICE = "service:"


@dataclasses.dataclass(frozen=True)
class ServiceBuild:
    """Two services that build the same program have equal builds."""

    settings: Body = dataclasses.field(repr=False)
    platform: str
    service: str = dataclasses.field(compare=False)
    project: Merged = dataclasses.field(compare=False, repr=False)

    @property
    def declared(self) -> Body:
        """The service in Compose's own format."""
        return self.project.all_services.get(owner_of(self.service), {})

    @property
    def subject(self) -> str:
        """What the image is named after. It is the same in every checkout."""
        context = self.settings["context"]
        source = os.path.relpath(context, self.project.folder) if os.path.isabs(context) else self.service
        return f"{self.project.project} {source}"

    @property
    def local(self) -> Build | None:
        """The part that `docker build` understands; None unless the Dockerfile is a file on this machine."""
        context = str(self.settings["context"])
        if "dockerfile_inline" in self.settings or "://" in context or context.startswith("git@"):
            return None
        arguments = {name: value for name, value in (self.settings.get("args") or {}).items() if value is not None}
        dockerfile = self.settings.get("dockerfile") or "Dockerfile"
        return Build(Path(context), dockerfile, arguments, self.settings.get("target") or "", self.platform)

    @property
    def plain(self) -> Build | None:
        """None if only Compose can build it."""
        return self.local if self.settings.keys() <= _PLAIN else None

    def services(self) -> dict[str, Body]:
        """Return the service, and those whose images are its build contexts, with only the keys for building."""
        found: dict[str, Body] = {}
        pending = [self.service]
        while pending:
            name = pending.pop()
            if name not in found and (settings := _settings_of(self.project, name)):
                found[name] = {"build": settings, "platform": _platform_of(self.project, name)}
                contexts = (settings.get("additional_contexts") or {}).values()
                pending += [context.removeprefix(_SERVICE) for context in contexts if context.startswith(_SERVICE)]
        return found

    def secrets(self) -> Mapping[str, Body]:
        """Return the secrets that the build uses. Each has a `file` or its `content`."""
        used = {entry["source"] for body in self.services().values() for entry in body["build"].get("secrets") or ()}
        return {name: body for name, body in (self.project.configuration.get("secrets") or {}).items() if name in used}


def build_of(merged: Merged, service: str) -> ServiceBuild:
    settings = {key: value for key, value in _settings_of(merged, service).items() if key not in _OPTIONS}
    return ServiceBuild(settings, _platform_of(merged, service), service, merged)


def _settings_of(merged: Merged, service: str) -> Body:
    body = merged.configuration["services"].get(service) or merged.all_services.get(service) or {}
    declared = body.get("build") or {}
    return {key: value for key, value in declared.items() if key not in _OUTPUTS and not key.startswith("x-")}


def _platform_of(merged: Merged, service: str) -> str:
    return str(merged.all_services.get(owner_of(service), {}).get("platform") or "")
