"""Keeps a service's anonymous volumes from one container to the next, as `docker compose up` does."""

from __future__ import annotations

import hashlib
import io
import itertools
import re
from collections.abc import Iterator
from typing import cast

from pytest_swarm.checks.release.stages.compose.containers import Template
from pytest_swarm.checks.release.stages.compose.project import ComposeProject
from pytest_swarm.cluster.compose.translation import note
from pytest_swarm.stack.database.container_access import Container

_ANONYMOUS = re.compile(r"[0-9a-f]{64}")


def kept_volumes(project: ComposeProject) -> tuple[dict[Template, dict[str, str]], list[str]]:
    """Return the name of each version's volumes by their paths, and notes.

    The versions do not share a volume that their images fill differently: it would hide the new version's code.
    """
    volumes: dict[Template, dict[str, str]] = {}
    numbers = itertools.count(1)
    separate = []
    for template in (*project.old.values(), *project.new.values()):
        old = project.old.get(template.service, template)
        inherited = volumes.get(old, {})
        own = {}
        for path in _anonymous_paths(template):
            if path in inherited and _have_same_content(old, template, path):
                own[path] = inherited[path]
            else:
                own[path] = template.engine.owner.name_of(f"volume{next(numbers)}")
                if path in inherited:
                    separate.append(f"{path} of {template.service}")
        volumes[template] = own
    return volumes, note("the images differ there, so these volumes are renewed, as by `up -V`: {}", separate)


def _anonymous_paths(template: Template) -> list[str]:
    mounts = template.details["Mounts"]
    in_memory = template.details["HostConfig"].get("Tmpfs") or ()
    paths = (mount["Destination"] for mount in mounts if _ANONYMOUS.fullmatch(mount.get("Name", "")))
    return [path for path in paths if path not in in_memory]


def _have_same_content(old: Template, new: Template, path: str) -> bool:
    return old.details["Image"] == new.details["Image"] or set(_files(old, path)) == set(_files(new, path))


def _files(template: Template, path: str) -> Iterator[tuple[str, bytes]]:
    with Container(template.service, template.engine.client.api, template.container).archive(path) as entries:
        for entry, file in entries:
            if file:
                yield entry.name, hashlib.file_digest(cast(io.BufferedReader, file), "sha256").digest()
