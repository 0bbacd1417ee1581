"""Decides which changed files a release may have missed, if they changed no service.

If the repository's code is in all of the stack's applications, their unchanged images prove that the changed code is
unused. That does not hold for migrations, nor for the code of a service that is prebuilt or does not start.
"""

from __future__ import annotations

import contextlib
import functools
import json
import re
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.cluster.compose.translation import word_set
from pytest_swarm.stack.changes import BuiltVersion
from pytest_swarm.stack.file_kinds import may_be_migration, may_be_released
from pytest_swarm.stack.members import declared_members
from pytest_swarm.stack.roles import roles_of

_MANIFESTS = word_set(
    "*.csproj Cargo.toml Dockerfile Gemfile build.gradle* composer.json go.mod mix.exs package.json pom.xml "
    "pubspec.yaml pyproject.toml requirements.txt setup.py"
)


def untested_files(changed: Sequence[Path], old: BuiltVersion, new: BuiltVersion, *, lacks_output: bool) -> list[Path]:
    """If the exports lack the ignored output of a build, such as `dist`, any code may be its source."""
    files = [path for path in changed if may_be_released(path) and not new.is_left_out(path)]
    if not files:
        return []
    applications = _applications(new)
    prebuilt = applications - new.with_own_code()
    if prebuilt and prebuilt == applications:
        return files  # any folder may have their source
    mentioned = _words_of_stack(new)

    @functools.cache
    def is_other_program(folder: Path) -> bool:
        is_program = any(any((version.root / folder).glob(name)) for version in (old, new) for name in _MANIFESTS)
        return is_program and not may_be_migration(folder) and _words(folder.name) not in mentioned

    files = [path for path in files if not any(map(is_other_program, path.parents[:-1]))]
    if prebuilt or lacks_output:
        return files
    return [path for path in files if may_be_migration(path) or new.dormant_with(path)]


def _applications(version: BuiltVersion) -> set[str]:
    services = version.merged.configuration["services"]
    images = {name: body.get("image") or name for name, body in services.items()}
    bodies = {name: {**body, "image": images[name]} for name, body in services.items()}
    roles = roles_of(declared_members(version.merged, images), bodies, {}, ())
    return set(version.released) - roles.stores - roles.proxies - roles.tools


def _words_of_stack(version: BuiltVersion) -> str:
    """Return the text of all services' names, settings and Dockerfiles."""
    services = version.merged.all_services
    texts = [json.dumps(services, ensure_ascii=False).replace(str(version.root), "")]
    for build in filter(None, (body.get("build") for body in services.values())):
        with contextlib.suppress(OSError):  # the context may be a URL
            texts.append(Path(build["context"], build.get("dockerfile") or "Dockerfile").read_text("utf-8", "replace"))
    return _words(" ".join(texts))


def _words(text: str) -> str:
    """Return the words between single spaces, so that `in` finds only whole ones."""
    return re.sub(r"[\W_]+", " ", f" {text.lower()} ")
