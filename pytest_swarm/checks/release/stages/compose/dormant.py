"""Enables a migration or test runner that `docker compose up` would not start, by adding Compose files."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from pytest_swarm.cluster.compose.compose_files import declared_services, find_file, resolve
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.stack.migrations import DormantPlan, plan_dormant
from pytest_swarm.stack.release_plan import ReleaseRequest
from pytest_swarm.stack.runner_service import is_runner, overrides, stands_alone

_AS_JOB: Body = {"profiles": None, "scale": None, "deploy": {"mode": "replicated-job", "replicas": 1}}


class _Declared(NamedTuple):
    services: dict[str, Body]
    active: frozenset[str]


def with_dormant_migration(
    files: Sequence[Path], request: ReleaseRequest, folder: Path, progress: Callable[[str], None], run_in: str = ""
) -> tuple[Sequence[Path], ReleaseRequest, DormantPlan]:
    """Return the old version's files and the request, with any further files in `folder`. Raises BadStack."""
    old = _read(files, progress)
    new = _read(request.to, progress) if request.to else old
    runner = run_in if run_in and is_runner(run_in, old.services, old.active) else ""
    released = {name: body for name, body in new.services.items() if name != runner}
    plan = plan_dormant(old.services, released, {*new.active, *overrides(runner, *new)}, request)
    if runner and runner != request.service and not stands_alone(runner, *old):
        plan = dataclasses.replace(plan, runner=runner)
    if request.to:
        enabling = _write_override(_enabled(new, runner, plan.run), folder / "new.yml")
        request = dataclasses.replace(request, to=(*request.to, *enabling))
    return [*files, *_write_override(_enabled(old, runner, plan.run), folder / "old.yml")], request, plan


def _enabled(version: _Declared, runner: str, migration: str) -> dict[str, Body]:
    """Return the settings that enable both services, and keep the images that `_read` has found."""
    changes = overrides(runner, *version)
    if migration in version.services:
        changes[migration] = _AS_JOB
    for name, settings in changes.items():
        if image := version.services[name].get("image"):
            changes[name] = settings | {"image": image}
    return changes


def _write_override(services: dict[str, Body], file: Path) -> list[Path]:
    """Return the file, unless there is nothing to write."""
    if not services:
        return []
    # JSON is YAML, but has no tags. No service's name or image has a space, so this matches only values.
    file.write_text(json.dumps({"services": services}).replace(": null", ": !reset null"), "utf-8")
    return [file]


def _read(paths: Sequence[Path], progress: Callable[[str], None]) -> _Declared:
    merged = resolve(files := [find_file(path) for path in paths], progress)
    active = merged.model.get("services") or {}
    services = dict(merged.all_services)
    if files[1:] and (inactive := services.keys() - active.keys()):
        # A later file, such as the one for --from, may replace a shared image only in the active services.
        first = declared_services(files[0], progress)
        images = {first[name].get("image"): body.get("image") for name, body in active.items() if name in first}
        for body in (services[name] for name in inactive if services[name].get("image")):
            body["image"] = images.get(body["image"]) or body["image"]
    return _Declared(services, frozenset(active))
