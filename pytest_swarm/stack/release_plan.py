"""Decides what a release changes, in which order, and which service a load measures. Pure."""

from __future__ import annotations

import dataclasses
import graphlib
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.analysis.audits.release.release import KeptService, VersionNames
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.image_names import tag_or_digest
from pytest_swarm.runtime.arguments import read_command
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.values import BadArgument


class NoChange(BadStack):
    """The release replaces no container."""


@dataclasses.dataclass(frozen=True)
class ReleaseRequest:
    """A release as the user describes it. `updates` override `images`, which override the files in `to`."""

    images: tuple[str, ...] = ()
    """New images, each for all services that run its repository."""
    updates: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """New images by service."""
    to: tuple[Path, ...] = ()
    """The compose files of the new version."""
    migrate: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """A command to run in the new version of the main service before the update."""
    service: str = ""
    """The main service, if the user has chosen it."""
    names: VersionNames | None = None
    old_tree: Callable[[Path], Path] | None = None
    """If the old version is a git ref, this returns the counterpart of a path in its checkout."""
    changed_sources: tuple[ChangedSource, ...] = dataclasses.field(default=(), repr=False)
    source_paths: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    command_service: str = ""
    """Where the commands of the first deploy ran, if it had any. `migrate` then runs in the same way."""
    replaces_entrypoint: bool = False
    """Whether `migrate` runs in place of the service's entrypoint."""
    restart: frozenset[str] = frozenset()
    """The services whose tasks are replaced if the release changes nothing."""


@dataclasses.dataclass(frozen=True)
class Member:
    """What planning needs to know about a service."""

    image: str
    is_one_shot: bool = False
    may_exit: bool = False
    publishes: bool = False
    has_healthcheck: bool = False
    replicas: int | None = 1
    """None for a global service."""
    depends_on: tuple[str, ...] = ()
    build: object = None
    """How its image is built, if that is known. Equal builds give one image under several names."""


@dataclasses.dataclass(frozen=True)
class PlannedMigration:
    """A one-shot service, or a `command` to run in a service."""

    service: str
    needs: tuple[str, ...]
    """The new and changed long-running services that must be up to date before it runs."""
    command: tuple[str, ...] = dataclasses.field(default=(), repr=False)


@dataclasses.dataclass(frozen=True)
class ReleasePlan:
    migrations: Sequence[PlannedMigration]
    lasting: Sequence[str]
    """The long-running services that change or are added."""
    kept: Sequence[KeptService]


def plan_release(
    running: Mapping[str, Member],
    members: Mapping[str, Member],
    images: Mapping[str, str],
    command: tuple[str, ...],
    main: str,
) -> ReleasePlan:
    """`members` adds the new services and dependencies to the `running` ones. Raises BadStack.

    `images` has each service that changes or is added. The migration `command`, if any, runs in `main`.
    """
    lasting = [name for name in images if not members[name].is_one_shot]

    def needs(name: str) -> tuple[str, ...]:
        added = dependencies_of([name], members).difference(running)
        return tuple(sorted((prerequisites(name, members, main) | added).intersection(lasting)))

    migrations = [PlannedMigration(name, needs(name)) for name in in_dependency_order(images.keys() - lasting, members)]
    if command:
        migrations.append(PlannedMigration(main, needs(main), command))
    behind = left_behind(running, images)
    kept = [KeptService(name, running[name].image, running[name].is_one_shot) for name in behind]
    return ReleasePlan(migrations, lasting, kept)


def names_of_versions(given: VersionNames | None, old_image: str, new_image: str) -> tuple[str, str] | None:
    """Without `given` names, the main service's images name the versions, if they differ."""
    if given:
        return given.pair
    return (old_image, new_image) if old_image != new_image else None


def parse_command(command: str | Sequence[str], setting: str = "migrate") -> tuple[str, ...]:
    """Split a command into arguments. Raises BadStack."""
    try:
        return read_command(setting, command)
    except BadArgument as error:
        raise BadStack(*error.args) from None


def repository_of(image: str) -> str:
    """Return an image's name without its tag and digest, and without Docker Hub's optional prefixes."""
    name = image.partition("@")[0]
    if ":" in name.rpartition("/")[2]:
        name = name.rpartition(":")[0]
    return name.removeprefix("index.").removeprefix("docker.io/").removeprefix("library/") if _is_hub(name) else name


def _is_hub(name: str) -> bool:
    return name.startswith(("docker.io/", "index.docker.io/", "library/"))


def new_images(request: ReleaseRequest, members: Mapping[str, Member]) -> dict[str, str]:
    """Return the new image of each service that `updates` or `images` select, in that order. Raises BadStack."""
    for name in request.updates:
        if name not in members:
            template = "{name.update} names {service}, but the stack has only {services}"
            raise BadStack(Message(template, service=name, services=", ".join(members)))
    images = dict(request.updates)
    seen = dict[str, str]()
    for name, member in members.items():
        if (owner := owner_of(name)) in request.updates and member.image == members[owner].image:
            images.setdefault(name, request.updates[owner])
    for image in request.images:
        repository = repository_of(image)
        if (other := seen.setdefault(repository, image)) != image:
            template = "{name.image} names both {other} and {image}: choose one, or use {use.update} for each service"
            raise BadStack(Message(template, other=other, image=image))
        names = [name for name, member in members.items() if repository_of(member.image) == repository]
        if not names:
            running = ", ".join(sorted({repository_of(member.image) for member in members.values()})) or "nothing"
            template = "{name.image} is {image}, but no service runs {repository}: the stack runs {running}"
            raise BadStack(Message(template, image=image, repository=repository, running=running))
        images |= {name: image for name in names if name not in images}
    return images


def left_behind(members: Mapping[str, Member], images: Mapping[str, str]) -> list[str]:
    """Return the unchanged services that run an image which the release replaces in another service.

    A one-shot service need only have the same repository or build: its tag often lags behind.
    """
    replaced = [
        (members[name], image) for name, image in images.items() if name in members and members[name].image != image
    ]

    def is_behind(member: Member, other: Member, new_image: str) -> bool:
        # Services that were deployed at different times may have one tag with and without a digest.
        tag = tag_or_digest(member.image)
        lags = member.is_one_shot and are_related(member, other) and tag != tag_or_digest(new_image)
        return lags or tag == tag_or_digest(other.image)

    unchanged = [name for name in members if name not in images]
    return [name for name in unchanged if any(is_behind(members[name], *change) for change in replaced)]


def have_one_build(first: Member, second: Member) -> bool:
    """Whether both images are built from the same sources."""
    return first.build is not None and first.build == second.build


def are_related(first: Member, second: Member) -> bool:
    """Whether both run a version of one application."""
    return repository_of(first.image) == repository_of(second.image) or have_one_build(first, second)


def dependencies_of(names: Collection[str], members: Mapping[str, Member]) -> set[str]:
    """Return the services that these depend on, directly or not."""
    found: set[str] = set()
    pending = list(names)
    while pending:
        new = {dependency for dependency in members[pending.pop()].depends_on if dependency in members} - found
        found |= new
        pending += new
    return found


def prerequisites(name: str, members: Mapping[str, Member], main: str) -> set[str]:
    """Return the services that must run their new version before a migration in the service `name`.

    The application, which is whatever shares the repository or build of `main`, needs the migration first.
    """
    return {other for other in dependencies_of([name], members) if not are_related(members[other], members[main])}


def needed_early(
    added: Collection[str], changed: Collection[str], members: Mapping[str, Member], main: str
) -> set[str]:
    """Return the added services that must run before the new version of the `changed` ones can.

    An application may use a cache without declaring it, whereas its own new worker can wait for the update.
    """
    independent = {name for name in added if dependencies_of([name], members).isdisjoint(changed)}
    foreign = {
        name for name in independent if not (are_related(members[name], members[main]) or members[name].publishes)
    }
    return (foreign | dependencies_of([*changed, *foreign], members)).intersection(added)


def in_dependency_order(names: Collection[str], members: Mapping[str, Member]) -> list[str]:
    """Sort services so that each follows those that it depends on, and otherwise by name. Raises BadStack."""
    graph = {name: sorted(dependencies_of([name], members).intersection(names)) for name in sorted(names)}
    try:
        return list(graphlib.TopologicalSorter(graph).static_order())
    except graphlib.CycleError as error:
        raise BadStack(f"depends_on has a cycle through {error.args[1][0]}: remove one of its entries") from None


def main_service(request: ReleaseRequest, members: Mapping[str, Member], changed: Collection[str], through: str) -> str:
    """Return the service whose requests, logs and tasks a load follows. Raises BadStack.

    It is the changed service that most likely serves the requests, or any service if only one-shot services change.
    """
    lasting = [name for name, member in members.items() if not member.is_one_shot]
    if request.service:
        if request.service not in lasting:
            template = "{name.service} is {service}, but the stack's long-running services are {services}"
            raise BadStack(Message(template, service=request.service, services=", ".join(lasting) or "none"))
        return request.service
    if not lasting:
        raise BadStack("the stack has only one-shot services: add the service that receives the requests")
    upstreams = {dependency for member in members.values() if member.publishes for dependency in member.depends_on}

    def rank(name: str) -> tuple[int, ...]:
        member = members[name]
        is_entrance = name == through
        is_named = name in request.updates
        hints = name in upstreams, member.has_healthcheck, not member.may_exit
        return is_entrance, member.replicas != 0, member.publishes, is_named, *hints

    candidates = [name for name in changed if name in lasting] or lasting
    # A changed proxy may stand in front of a changed service, but all requests reach the proxy itself.
    return max(candidates, key=rank)
