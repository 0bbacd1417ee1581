"""Decides which services a copy of a version needs, so that requests arrive at the changed ones. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from pytest_swarm.cluster.compose.translation import Body

_NO_DATA = re.compile(r"/etc/.*|/var/cache/.*|.*/logs?(?:/.*)?")


def keeps_data(body: Body, mounted: Collection[str]) -> bool:
    """Whether a service can write more than settings, caches and logs to the `mounted` paths."""
    read_only = {volume["target"].rstrip("/") for volume in body.get("volumes") or () if volume.get("read_only")}
    return any(target not in read_only and not _NO_DATA.fullmatch(target) for target in mounted)


def called_from(name: str, calls: Mapping[str, Collection[str]]) -> list[str]:
    """Return the services that this one calls, directly or not, with the nearest first."""
    found = [name]
    for caller in found:
        found.extend(sorted(set(calls.get(caller, ())).difference(found)))
    return found[1:]


def between(entrance: str, changed: Collection[str], calls: Mapping[str, Collection[str]]) -> list[str]:
    """Return the unchanged services that requests pass before they first arrive at a changed one."""
    unchanged = {name: called for name, called in calls.items() if name not in changed}
    return [name for name in called_from(entrance, unchanged) if set(called_from(name, unchanged)) & set(changed)]
