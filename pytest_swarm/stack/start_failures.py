"""Explains why a service that starts with `docker compose up` fails in a disposable stack, for every front end."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.cluster.compose.translation import Body

_INSTALLER = re.compile(
    r"\b(?:npm|pnpm|yarn|bun|pip3?|uv|poetry|pipenv|bundle|gem|composer|apt-get|apk|dotnet) "
    r"(?:install|ci|sync|add|restore)\b"
)
_INSTALLING_RUNNER = re.compile(r"Failed to (?:download|fetch|build):? `|npm (?:ERR!|error) (?:network|request to)")
"""What `uv run` and `npx` log if they cannot install what they run."""
_HIDDEN_CRASH = re.compile(
    r"uvicorn/_subprocess\.py|Error loading ASGI app|Application startup failed\. Exiting"
    r"|Exception in thread django-main-thread|app crashed - waiting for file changes|Failed running '"
)
"""The last words of a server under the reloaders of Uvicorn, Django, nodemon and Node."""
_REGISTRY = re.compile(
    r"registry\.(?:npmjs|yarnpkg)|pypi\.org|pythonhosted|/simple/|rubygems\.org|packagist|proxy\.golang|repo\.maven"
    r"|api\.nuget|crates\.io|deb\.debian|alpinelinux"
)
_OFFLINE = re.compile(
    r"EAI_AGAIN|\bENOTFOUND|ENETUNREACH|name resolution|name or service not known|network is unreachable|dns error"
    r"|could(?: not|n't) resolve host|failure resolving|no such host|server misbehaving",
    re.IGNORECASE,
)
_NOT_FETCHED = re.compile(r"could(?: not|n't) (?:resolve|reach|fetch)", re.IGNORECASE)
"""Only an installer means the network by this."""
_PACKAGES = (
    ("package.json", "node_modules", r"node_modules|Cannot find (?:module|package)|: (?:command )?not found"),
    ("composer.json", "vendor", r"vendor/"),
    ("Gemfile", "vendor/bundle", r"vendor/bundle|Bundler::GemNotFound"),
    ("pyproject.toml", ".venv", r"\.venv/"),
)
"""A manifest, the folder of its packages, and what is logged without them."""


def runs_installer(command: str) -> bool:
    """A shell's command line has the installer even after that has ended."""
    return bool(_INSTALLER.search(command)) and not re.search(r"&&|;", command)


def shows_hidden_crash(log: str) -> bool:
    return bool(_HIDDEN_CRASH.search(log))


def explain(service: str, body: Body, log: str, *, still_installs: bool = False) -> Iterator[str]:
    """`body` is in Compose's format, and `log` begins with the service's command."""
    installs = _INSTALLER.search(log) or _INSTALLING_RUNNER.search(log) or _REGISTRY.search(log)
    if still_installs or (installs and (_OFFLINE.search(log) or _NOT_FETCHED.search(log))):
        yield (
            f"{service} installs packages as it starts, but the stack has no route out: install them in the "
            "Dockerfile, and remove that step in a second Compose file"
        )
    elif _OFFLINE.search(log):
        yield (
            f"{service} could not reach a host: if that is outside the stack, which has no route out, turn the call "
            "off or add a stand-in in a second Compose file"
        )
    mounts = {volume["target"].rstrip("/"): volume for volume in body.get("volumes") or ()}
    binds = {target: Path(mount["source"]) for target, mount in mounts.items() if mount["type"] == "bind"}
    for target, source in binds.items():
        for manifest, folder, symptom in _PACKAGES:
            path = posixpath.join(target, folder)
            if re.search(symptom, log) and path not in mounts and _lacks_packages(source, manifest, folder):
                yield (
                    f"the mount of {service} lacks {path} (a checkout has no packages that git ignores): install them "
                    f"in the Dockerfile, and add `volumes: [{path}]` in a second Compose file"
                )


def _lacks_packages(source: Path, manifest: str, folder: str) -> bool:
    """An export has at most links to the working tree's packages, which lead nowhere in a container."""
    with contextlib.suppress(OSError):
        return (source / manifest).is_file() and all(path.is_symlink() for path in (source / folder).glob("[!@]*"))
    return False
