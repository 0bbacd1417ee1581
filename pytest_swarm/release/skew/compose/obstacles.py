"""Finds the team's stack, and reports all that keeps it from starting before anything is built."""

from __future__ import annotations

import contextlib
import dataclasses
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from pytest_swarm.analysis.load_settings.url import Destination
from pytest_swarm.cluster.compose.compose_files import Merged, find_file, outline
from pytest_swarm.cluster.compose.env_errors import missing_env_file
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.selection import SELECTION_FILE, Selection
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.release.skew.compose.entrance import NoEntrance, entrances_of, main_of, web_ports
from pytest_swarm.release.skew.compose.files import mounted_sockets, unavailable_files
from pytest_swarm.release.skew.compose.isolation import shared_with_machine
from pytest_swarm.release.stack.discovery import default_files, env_files_for, unread_override
from pytest_swarm.release.stack.members import declared_members
from pytest_swarm.release.stack.release_plan import ReleaseRequest, repository_of
from pytest_swarm.release.stack.runner_service import is_runner
from pytest_swarm.runtime.host.folders import scratch_folder


@dataclasses.dataclass(frozen=True)
class StackRequest:
    """The stack as the user describes it. The fields are those of ComposeConfig, but `files` may be empty."""

    files: Sequence[Path]
    release: ReleaseRequest
    selection: Selection = dataclasses.field(default_factory=Selection)
    through: str = ""
    destination: Destination | None = None
    needs_entrance: bool = True
    run_in: str = ""


@contextlib.contextmanager
def chosen_stack(
    request: StackRequest, progress: Callable[[str], None], notes: Callable[..., None]
) -> Iterator[tuple[tuple[Path, ...], ReleaseRequest]]:
    """Yield the Compose files and the release, both limited to the selected services. Raises BadStack."""
    selection, to = request.selection, [find_file(each) for each in request.release.to]
    if files := [find_file(each) for each in request.files]:
        for each in unread_override(files):
            notes(f"{each.name} is not read, as with `docker compose -f`: name it too, or name no file")
    else:
        files = default_files(Path.cwd(), progress)
        selection = msgspec.structs.replace(selection, env_files=env_files_for(files, Path.cwd()))
        notes(f"using {' and '.join(os.path.relpath(each) for each in files)}")
    with scratch_folder() as folder:
        versions = [each for each in (files, to) if each]
        if selection != Selection():
            (folder / SELECTION_FILE).write_bytes(msgspec.json.encode(selection))
            for version in versions:
                version.append(folder / SELECTION_FILE)
        outlines = [_outline(each, request.run_in, progress) for each in versions]
        services = {name: body for each in outlines for name, body in each.all_services.items()}
        problems = _unknown_names(selection, services)
        if unknown := [each for each in selection.without if each not in services]:  # the ref of --from may have them
            notes(f"--without names {', '.join(unknown)}, but the Compose file has {', '.join(services)}")
        require_no_obstacles(outlines, [*problems, *_entrance_problems(outlines[0], request)])
        yield tuple(files), dataclasses.replace(request.release, to=tuple(to), has_default_files=not request.files)


def vet_ref(run_in: str, progress: Callable[[str], None], files: Sequence[Path]) -> None:
    """Raise BadStack with the obstacles that the working tree no longer has."""
    try:
        require_no_obstacles([_outline(files, run_in, progress)])
    except BadStack as error:
        raise BadStack(f"in the old version, {error}") from None


def _outline(files: Sequence[Path], run_in: str, progress: Callable[[str], None]) -> Merged:
    services = (merged := outline(files, progress)).model["services"]
    if run_in in services and is_runner(run_in, services, services):
        services[run_in].pop("ipc", None)  # it gets shared memory of its own
    return merged


def require_no_obstacles(versions: Sequence[Merged], others: Sequence[str] = ()) -> None:
    """Raise BadStack with the obstacles of all versions, and the `others`."""
    found = list(
        dict.fromkeys([*(each for merged in versions for each in _obstacles(merged, versions[0].folder)), *others])
    )
    if found:
        numbered = "; ".join(f"({number}) {each}" for number, each in enumerate(found, 1))
        raise BadStack(f"the stack has {len(found)} obstacles: {numbered}" if found[1:] else found[0])


def _obstacles(merged: Merged, old_folder: Path) -> Iterator[str]:
    if not merged.model["services"]:
        advice = "no service would start: choose some with --profile or --services"
        yield advice if merged.all_services else "the Compose file has no services"
    for name, body in merged.model["services"].items():
        for each in body.get("env_file") or ():
            if each.get("required", True) and not os.path.exists(each["path"]):
                yield missing_env_file(Path(each["path"]))
        if shared := _not_isolated(body):
            remedy = f"pass --without {owner_of(name)}, or change that in a second Compose file"
            if body.get("network_mode") == "host" and body.get("build"):  # probably the application itself
                remedy = "give it `network_mode: !reset null` and `ports` in a second Compose file"
            yield f"service {name} {' and '.join(shared)}, which cannot be isolated from this machine: {remedy}"
        yield from unavailable_files(name, body, merged, old_folder)


def _not_isolated(body: Body) -> list[str]:
    return [
        *(f"has `{each}`" for each in shared_with_machine(body)),
        *(f"mounts {each}" for each in mounted_sockets(body)),
    ]


def _unknown_names(selection: Selection, services: Mapping[str, Body]) -> Iterator[str]:
    profiles = {each for body in services.values() for each in body.get("profiles") or ()}
    for option, names, known in (
        ("--services", selection.services, set(services)),
        ("--profile", [each for each in selection.profiles if each != "*"], profiles),
    ):
        if unknown := [each for each in names if each not in known]:
            yield f"{option} names {', '.join(unknown)}, but the Compose file has {', '.join(sorted(known)) or 'none'}"


def _entrance_problems(merged: Merged, request: StackRequest) -> Iterator[str]:
    """Judge the stack that remains without the refused services. Only the builds will show which services change."""
    declared, release, named = merged.model["services"], request.release, request.through.partition(":")[0]
    bodies = {
        name: body
        for name, body in merged.configuration["services"].items()
        if name in (named, release.service) or not _not_isolated(declared[name])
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
        entrances_of(merged, main, request.through, request.destination)
    except NoEntrance as error:
        if request.needs_entrance and not (release.to and web_ports(merged)):
            yield str(error)
    except BadStack as error:
        if not isinstance(error.args[0], str):  # the front end spells its settings
            raise
        yield str(error)
