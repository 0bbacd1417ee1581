"""Reports everything that keeps a stack from starting, before anything is built."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_swarm.checks.release.stages.compose.files import mounted_sockets, unavailable_files
from pytest_swarm.checks.release.stages.compose.isolation import shared_with_machine
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.env_errors import missing_env_file
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.translation import BadStack, Body


def require_no_obstacles(versions: Sequence[Merged], others: Sequence[str] = ()) -> None:
    """Raise BadStack with the obstacles of all versions, and the `others`."""
    obstacles = (obstacle for merged in versions for obstacle in _obstacles(merged, versions[0].folder))
    if found := list(dict.fromkeys([*obstacles, *others])):
        numbered = "; ".join(f"({number}) {obstacle}" for number, obstacle in enumerate(found, 1))
        raise BadStack(f"the stack has {len(found)} obstacles: {numbered}" if found[1:] else found[0])


def _obstacles(merged: Merged, old_folder: Path) -> Iterator[str]:
    if not merged.model["services"]:
        advice = "no service would start: choose some with --profile or --services"
        yield advice if merged.all_services else "the Compose file has no services"
    for name, body in merged.model["services"].items():
        for env_file in body.get("env_file") or ():
            if env_file.get("required", True) and not os.path.exists(env_file["path"]):
                yield missing_env_file(Path(env_file["path"]))
        if shared := not_isolated(body):
            remedy = f"pass --without {owner_of(name)}, or change that in a second Compose file"
            if body.get("network_mode") == "host" and body.get("build"):  # probably the application itself
                remedy = "give it `network_mode: !reset null` and `ports` in a second Compose file"
            yield f"service {name} {' and '.join(shared)}, which cannot be isolated from this machine: {remedy}"
        yield from unavailable_files(name, body, merged, old_folder)


def not_isolated(body: Body) -> list[str]:
    return [f"has `{key}`" for key in shared_with_machine(body)] + [f"mounts {path}" for path in mounted_sockets(body)]
