"""Chooses the services that start, as the arguments of `docker compose up` do. Pure.

A selection travels as one more Compose file, so it applies to either version, whichever services that has.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping

from msgspec import Struct

from pytest_swarm.cluster.compose.translation import Body

SELECTION_FILE = "swarm-rollout-selection.json"
# The profiles of the services that do not start.
NOT_CHOSEN = "swarm-rollout-not-chosen"
LEFT_OUT = "swarm-rollout-left-out"


class Selection(Struct, frozen=True):
    profiles: tuple[str, ...] = ()
    """If there are any, they replace COMPOSE_PROFILES."""
    services: tuple[str, ...] = ()
    """If there are any, only these and their dependencies start, whatever their profiles."""
    without: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    """If there are any, they replace the `.env` beside the first file."""


def override_for(selection: Selection, services: Mapping[str, Body], active: Collection[str]) -> str:
    """Return a Compose file after which exactly the selected services have no profile."""
    available = services.keys() - set(selection.without)
    chosen = [name for name in selection.services or active if name in available]
    for name in chosen:
        needed = (
            dependency
            for dependency, is_required in _dependencies(services[name]).items()
            if is_required or dependency in active
        )
        chosen.extend(sorted(available.intersection(needed).difference(chosen)))
    builders = {services[name].get("image"): name for name in (*active, *chosen) if services[name].get("build")}

    def settings(name: str, body: Body) -> Body:
        # A migration or a test runner may yet be enabled, with its dependencies.
        kept = chosen if name in chosen else available
        depends_on = {
            dependency: how for dependency, how in (body.get("depends_on") or {}).items() if dependency in kept
        }
        if name in selection.without:
            return {"profiles": [LEFT_OUT]}
        if name not in chosen:
            return {"profiles": [NOT_CHOSEN] if name in active else body["profiles"], "depends_on": depends_on}
        # A worker often names the image that another service builds.
        builder = builders.get(body.get("image") or "", name)
        build = {} if builder in chosen else {"build": services[builder]["build"]}
        return {"profiles": [], "depends_on": depends_on, **build}

    lines = ["services:"]
    for name, body in services.items():
        lines.append(f"  {json.dumps(name)}:")
        lines += [
            f"    {key}: !override {json.dumps(value, ensure_ascii=False)}"
            for key, value in settings(name, body).items()
        ]
    return "\n".join(lines).replace("$", "$$") if services else "services: {}"


def _dependencies(body: Body) -> dict[str, bool]:
    """Return whether each is required."""
    linked = {link.partition(":")[0]: True for link in body.get("links") or ()}
    return linked | {name: how.get("required", True) for name, how in (body.get("depends_on") or {}).items()}
