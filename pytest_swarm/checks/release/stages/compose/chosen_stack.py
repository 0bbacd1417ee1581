"""Finds the team's stack and both of its versions, and validates them before anything is built."""

from __future__ import annotations

import contextlib
import dataclasses
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from pytest_swarm.checks.release.stages.compose.deployment import ComposeConfig
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine
from pytest_swarm.checks.release.stages.compose.entrance import entrances_of, main_of, reachable_ports
from pytest_swarm.checks.release.stages.compose.obstacles import not_isolated, require_no_obstacles
from pytest_swarm.cluster.compose.compose_files import Merged, find_file, outline
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.runtime.host.folders import scratch_folder
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.discovery import default_files, env_files_for, unread_override
from pytest_swarm.stack.entrance_choice import NoEntrance
from pytest_swarm.stack.git_ref import Checkout, built_versions, releasable
from pytest_swarm.stack.members import declared_members
from pytest_swarm.stack.release_plan import repository_of
from pytest_swarm.stack.runner_service import is_runner
from pytest_swarm.stack.selected import profiles_of, selection_files


@contextlib.contextmanager
def chosen_stack(
    engine: ComposeEngine, config: ComposeConfig, progress: Progress, notes: Callable[..., None]
) -> Iterator[tuple[ComposeConfig, Checkout | None]]:
    """Yield the configuration with the files of both versions, and the checkout of `from_ref`. Raises BadStack."""

    def vet_ref(files: Sequence[Path]) -> None:
        try:
            require_no_obstacles([_outline(files, config.run_in, progress)])
        except BadStack as error:
            raise BadStack(f"in the old version, {error}") from None

    with scratch_folder() as folder, contextlib.ExitStack() as resources:
        files, to = _selected_files(config, folder, progress, notes)
        release = dataclasses.replace(config.release, to=tuple(to))
        checkout = None
        with progress.durations.of("preparing the versions"):
            if ref := config.from_ref:
                versions = built_versions(
                    ref, files, release, engine.client, engine.environment, progress, notes, vet_ref, not config.files
                )
                checkout, files, release = resources.enter_context(releasable(versions))
        yield dataclasses.replace(config, files=files, release=release), checkout


def _selected_files(
    config: ComposeConfig, folder: Path, progress: Progress, notes: Callable[..., None]
) -> tuple[list[Path], list[Path]]:
    """Return the old and the new (--to) Compose files. An extra file in `folder` selects the services of both."""
    selection = config.selection
    to = list(map(find_file, config.release.to))
    if files := list(map(find_file, config.files)):
        for override in unread_override(files):
            notes(f"{override.name} is not read, as with `docker compose -f`: name it too, or name no file")
    else:
        files = default_files(Path.cwd(), progress)
        selection = msgspec.structs.replace(selection, env_files=env_files_for(files, Path.cwd()))
        notes(f"using {' and '.join(map(os.path.relpath, files))}")
    versions = [files, to] if to else [files]
    added = selection_files(selection, folder)
    for version in versions:
        version.extend(added)
    outlines = [_outline(version, config.run_in, progress) for version in versions]
    services = {name: body for merged in outlines for name, body in merged.all_services.items()}
    if unknown := [name for name in selection.without if name not in services]:  # the ref of --from may have them
        notes(f"--without names {', '.join(unknown)}, but the Compose file has {', '.join(services)}")
    require_no_obstacles(outlines, [*_unknown_names(selection, services), *_entrance_problems(outlines[0], config)])
    return files, to


def _outline(files: Sequence[Path], run_in: str, progress: Progress) -> Merged:
    services = (merged := outline(files, progress)).model["services"]
    if run_in in services and is_runner(run_in, services, services):
        services[run_in].pop("ipc", None)  # it gets shared memory of its own
    return merged


def _unknown_names(selection: Selection, services: Mapping[str, Body]) -> Iterator[str]:
    for option, names, known in (
        ("--services", selection.services, set(services)),
        ("--profile", [profile for profile in selection.profiles if profile != "*"], profiles_of(services)),
    ):
        if unknown := [name for name in names if name not in known]:
            yield f"{option} names {', '.join(unknown)}, but the Compose file has {', '.join(sorted(known)) or 'none'}"


def _entrance_problems(merged: Merged, config: ComposeConfig) -> Iterator[str]:
    """Yield the errors in choosing an entrance, ignoring refused services. Any built service is assumed to change."""
    declared = merged.model["services"]
    release = config.release
    named = config.through.partition(":")[0]
    bodies = {
        name: body
        for name, body in merged.configuration["services"].items()
        if name in (named, release.service) or not not_isolated(declared[name])
    }
    if not bodies:
        return
    merged = dataclasses.replace(merged, configuration={"services": bodies})
    images = {name: body.get("image") or name for name, body in bodies.items()}
    replaced = {
        *release.images,
        *(images[name] for name in bodies if name in release.updates or bodies[name].get("build")),
    }
    changed = [name for name in bodies if repository_of(images[name]) in map(repository_of, replaced)]
    try:
        main = main_of(merged, declared_members(merged, images), changed, release, named)
        entrances_of(merged, main, config.through, config.workload.destination)
    except NoEntrance as error:
        if config.needs_entrance and not (release.to and reachable_ports(merged)):
            yield str(error)
    except BadStack as error:
        if not isinstance(error.args[0], str):  # the front end formats a message that names its options
            raise
        yield str(error)
