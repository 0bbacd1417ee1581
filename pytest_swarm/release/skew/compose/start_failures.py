"""Explains why a service that starts with `docker compose up` fails in an isolated copy."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.release.database.container_access import read_errors
from pytest_swarm.release.skew.compose.containers import Task
from pytest_swarm.release.skew.compose.project import Project

_INSTALLER = re.compile(
    r"\b(?:npm|pnpm|yarn|bun|pip3?|uv|poetry|pipenv|bundle|gem|composer|apt-get|apk|dotnet) "
    r"(?:install|ci|sync|add|restore)\b"
)
_REGISTRY = re.compile(
    r"registry\.(?:npmjs|yarnpkg)|pypi\.org|pythonhosted|/simple/|rubygems\.org|packagist|proxy\.golang|repo\.maven"
    r"|api\.nuget|crates\.io|deb\.debian|alpinelinux"
)
_OFFLINE = re.compile(
    r"EAI_AGAIN|ENOTFOUND|ENETUNREACH|name resolution|name or service not known|network is unreachable|dns error"
    r"|could(?: not|n't) (?:resolve|reach|fetch)|failure resolving|no such host|server misbehaving",
    re.IGNORECASE,
)
_PACKAGES = (
    ("package.json", "node_modules", r"node_modules|Cannot find (?:module|package)|: (?:command )?not found"),
    ("composer.json", "vendor", r"vendor/"),
    ("Gemfile", "vendor/bundle", r"vendor/bundle|Bundler::GemNotFound"),
    ("pyproject.toml", ".venv", r"\.venv/"),
)
"""A manifest, the folder of its packages, and what is logged without them."""


def is_installing(task: Task) -> bool:
    """An installer may retry for minutes before it logs anything."""
    with contextlib.suppress(*read_errors()):  # it may have exited
        rows = task.template.engine.client.api.top(task.name)["Processes"] or ()
        return any(_INSTALLER.search(row[-1]) and not re.search(r"&&|;", row[-1]) for row in rows)
    return False


def explanations(project: Project, task: Task) -> list[str]:
    lines = [" ".join(task.template.details["Config"]["Cmd"] or ())]
    with contextlib.suppress(*read_errors()):
        lines += [line.text for line in task.log(0.0, ())]
    body = project.before.model["services"].get(task.template.service, {})
    return list(explain(task.template.service, body, "\n".join(lines), still_installs=is_installing(task)))


def explain(service: str, body: Body, log: str, *, still_installs: bool = False) -> Iterator[str]:
    if still_installs or ((_INSTALLER.search(log) or _REGISTRY.search(log)) and _OFFLINE.search(log)):
        yield (
            f"{service} installs packages as it starts, but the stack has no route out: install them in the "
            "Dockerfile, and remove that step in a second Compose file"
        )
    mounts = {volume["target"].rstrip("/"): volume for volume in body.get("volumes") or ()}
    binds = {target: Path(mount["source"]) for target, mount in mounts.items() if mount["type"] == "bind"}
    for target, source in binds.items():
        for manifest, folder, symptom in _PACKAGES:
            path = posixpath.join(target, folder)
            if re.search(symptom, log) and path not in mounts and _lacks_packages(source, manifest, folder):
                yield (
                    f"the mount of {service} lacks {path} (--from copies no packages that git ignores): install them "
                    f"in the Dockerfile, and add `volumes: [{path}]` in a second Compose file"
                )


def _lacks_packages(source: Path, manifest: str, folder: str) -> bool:
    """An export has at most links to the working tree's packages, which lead nowhere in a container."""
    with contextlib.suppress(OSError):
        return (source / manifest).is_file() and all(path.is_symlink() for path in (source / folder).glob("[!@]*"))
    return False
