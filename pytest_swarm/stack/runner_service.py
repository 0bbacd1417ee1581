"""Decides whether the service of --run-in exists only to run tests, and what it needs. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.stack.accessories import is_accessory
from pytest_swarm.stack.migrations import is_migration, why_dormant

_WORD = re.compile(r"tests?|tester|e2e|specs?|pytest|rspec|phpunit|cypress|playwright|behave|jest|vitest|hurl")
_IDLE: Body = {"entrypoint": [], "command": ["tail", "-f", "/dev/null"]}
"""Its own command would run the tests, and its image may have none."""


def is_runner(name: str, services: Mapping[str, Body], active: Collection[str]) -> bool:
    """Such a service is no part of the release. Raises BadStack if it does not exist."""
    if name not in services:
        raise BadStack(f"--run-in names {name}, but the old version has only {', '.join(services)}: name one of them")
    body = services[name]
    if is_migration(name, body):
        return False
    if why_dormant(name, body, active):
        return True
    is_needed = body.get("ports") or any(name in (services[other].get("depends_on") or ()) for other in active)
    return not is_needed and names_tests(name, body)


def names_tests(name: str, body: Body) -> bool:
    """Whether its name or its program is that of a test runner."""
    # Later words may be options, as in `sidekiq -e test`.
    program = [*(body.get("entrypoint") or ()), *(body.get("command") or ())][:2]
    return any(map(_WORD.fullmatch, [*re.split(r"[-_.]", name.lower()), *program]))


def stands_alone(name: str, services: Mapping[str, Body], active: Collection[str]) -> bool:
    """Whether a runner has only databases and tools beside it. It then holds the application, and its migrations."""
    others = {*active, *_inactive_dependencies(name, services, active)} - {name}
    return all(is_accessory(other, services[other]) for other in others)


def overrides(name: str, services: Mapping[str, Body], active: Collection[str]) -> dict[str, Body]:
    """Return the settings that let Compose create a runner and its dependencies, by service. None removes a key."""
    found: dict[str, Body] = {other: {"profiles": None} for other in _inactive_dependencies(name, services, active)}
    if name in services:
        found[name] = {"profiles": None, "ports": None, **_IDLE}
        # Browsers are given the host's IPC namespace for its shared memory.
        if services[name].get("ipc") == "host":
            found[name] |= {"ipc": None, "shm_size": "2g"}
    return found


def _inactive_dependencies(name: str, services: Mapping[str, Body], active: Collection[str]) -> list[str]:
    """Return the inactive services that `docker compose run` would start."""
    found = [name] if name in services else []
    for dependent in found:
        needs = (services[dependent].get("depends_on") or {}).items()
        found += [other for other, how in needs if how.get("required", True) and other not in found]
    return [service for service in found if service not in active]
