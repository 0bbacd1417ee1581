"""Reads a team's project for `deploy_stack`: the version to deploy, and what a release without arguments changes."""

from __future__ import annotations

import contextlib
import dataclasses
import posixpath
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import cast

from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.cluster.compose.compose_files import Merged, find_file, resolve
from pytest_swarm.cluster.compose.payloads import Given
from pytest_swarm.cluster.compose.plan import StackPlan, stack_name
from pytest_swarm.cluster.compose.provisioning import StackCluster, image_sources
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack, Body
from pytest_swarm.cluster.images.services import has_image
from pytest_swarm.cluster.stack_images import HasStackImages
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.stack.changes import BuiltVersion, changed_files
from pytest_swarm.stack.discovery import unread_override
from pytest_swarm.stack.file_kinds import may_be_released
from pytest_swarm.stack.git_ref import Versions, built_versions
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.migrations import is_setup
from pytest_swarm.stack.preflight import Preflight, capacity_of
from pytest_swarm.stack.release_plan import ReleaseRequest, repository_of
from pytest_swarm.stack.roles import Roles, roles_of
from pytest_swarm.stack.selected import selecting
from pytest_swarm.stack.version_plans import VersionPlans

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class ProjectOptions:
    """The arguments of `deploy_stack`."""

    files: Sequence[str | Path]
    name: str
    from_ref: str
    migrate: tuple[str, ...] = dataclasses.field(repr=False)
    seed: Sequence[str] = dataclasses.field(repr=False)
    service: str
    without: Sequence[str]
    profiles: Sequence[str]
    contents: Given = dataclasses.field(repr=False)
    """Those of `secrets` and `configs`."""


@dataclasses.dataclass(frozen=True)
class StackProject:
    plans: VersionPlans
    """The new version is the working tree, if the deployed one is a git ref."""
    roles: Roles
    request: ReleaseRequest = dataclasses.field(default_factory=ReleaseRequest)
    """What a release does unless its arguments say otherwise."""
    selection_files: Sequence[Path] = ()
    doubt: Callable[[], str] = str
    """If the working tree changes no service, this returns why a change may have been missed, or ""."""

    @property
    def plan(self) -> StackPlan:
        return self.plans.old

    def restarted_with(self, main: str) -> frozenset[str]:
        """Return the services whose tasks a release without a new version replaces. `main` is under load, if known.

        If the project builds none, those are the applications whose images have the same publisher as that of `main`.
        """
        roles = self.roles
        if roles.own or not roles.applications:
            return roles.own
        if main not in roles.members:
            main = roles.likeliest(roles.applications)
        publishers = {name: posixpath.dirname(repository_of(member.image)) for name, member in roles.members.items()}
        related = [name for name in roles.applications if publishers[name] == publishers[main]]
        return frozenset([main, *related]) - roles.stores

    def with_defaults(self, given: ReleaseRequest) -> ReleaseRequest:
        default = self.request
        request = dataclasses.replace(
            default, images=given.images, updates=given.updates, migrate=given.migrate or default.migrate
        )
        if given.to:
            request = dataclasses.replace(request, to=given.to, names=None)
        if given.service and given.migrate:
            return dataclasses.replace(request, service=given.service, command_service="", replaces_entrypoint=False)
        return dataclasses.replace(request, service=given.service or default.service)


def read_project(
    swarm: Swarm, options: ProjectOptions, selection: Selection, resources: contextlib.ExitStack
) -> StackProject:
    """Begin to load the images of both versions into the nodes. `resources` gets the checkouts. Raises BadStack."""
    cluster = cast(StackCluster, swarm)
    progress = swarm.progress
    files = [find_file(Path(file)) for file in options.files]
    if not files:
        raise BadStack("deploy_stack needs a compose file")
    name = options.name or stack_name(files[0].parent)
    for override in unread_override(files):
        progress.note(f"{override.name} is not read, as with `docker compose -f`: name it too if the stack needs it")
    request = ReleaseRequest(migrate=options.migrate, service=options.service)
    versions = None
    preflight = _preflight(swarm, name, options, request)

    def before_builds(old: Merged, new: Merged) -> None:
        preflight.check_exports(old, new)
        _load_during_builds(cluster, old)

    with progress.durations.of("preparing the versions"), preflight.completing_errors(tuple(files), selection):
        added = resources.enter_context(selecting(selection, files, progress.note))
        files += added
        if options.from_ref:
            building = built_versions(
                options.from_ref,
                files,
                request,
                cluster.host,
                None,
                progress,
                progress.note,
                before_builds=before_builds,
                on_commits=swarm.compared_commits.append,
            )
            versions = resources.enter_context(building)
            files = versions.old_files
            request = versions.request
        merged = read_stack(files, progress)
        if versions is None:
            preflight.check(merged)
            _load_during_builds(cluster, merged)
        # A command or a new version must find a service's volumes. Otherwise tasks stay free to move, as in a drain.
        is_pinned = options.from_ref or options.migrate or options.seed
        pinned = list(merged.configuration["services"]) if is_pinned else []
        plans = preflight.plan(merged, read_stack(request.to, progress) if request.to else None, pinned)
    load_stack_images(cluster, plans.needs)
    roles = observed_roles(swarm, plans.old, _built_services(merged, request.names))
    mounting = BuiltVersion(merged.folder, merged, {}).with_own_code() - roles.stores - roles.proxies - roles.tools
    roles = dataclasses.replace(roles, own=roles.own | mounting)
    project = StackProject(plans, roles, request, added)
    if versions is None:
        return project
    return dataclasses.replace(project, doubt=lambda: _doubt(versions, merged, roles))


def _preflight(swarm: Swarm, name: str, options: ProjectOptions, request: ReleaseRequest) -> Preflight:
    cluster = cast(StackCluster, swarm)
    roles = [node["Spec"]["Role"] for node in swarm.api.nodes()]
    others = [service for service in swarm.api.services() if not service["Spec"]["Name"].startswith(f"{name}_")]
    has_entrance = any(lookup(service, "Spec.EndpointSpec.Ports") for service in others)
    return Preflight(
        host=cluster.host,
        progress=swarm.progress,
        announce=lambda text: swarm.progress.note(str(text)),
        name=name,
        publish_mode=swarm.engine.publish_mode(),
        capacity=capacity_of(cluster.host, len(roles), roles.count("manager"), has_entrance=has_entrance),
        given=options.contents,
        labels=cluster._new_labels(),
        provided=cluster.given_images,
        request=request,
        has_commands=bool(options.migrate or options.seed),
    )


def _doubt(versions: Versions, merged: Merged, roles: Roles) -> str:
    """A stack of ready-made images has missed nothing if no code differs."""
    exports = (BuiltVersion(checkout.root, merged, {}) for checkout in versions.checkouts)
    may_have_missed = roles.own or versions.has_changed or any(map(may_be_released, changed_files(*exports)))
    return str(versions.nothing_to_release().doubt) if may_have_missed else ""


def read_stack(files: Sequence[Path], progress: Callable[[str], None]) -> Merged:
    """As `resolve`. A set-up step may exit, as it does under Compose; a swarm would run it again and again."""
    merged = resolve(files, progress)
    services = dict(merged.configuration["services"])
    notes = []
    for name, body in services.items():
        if "deploy" not in body and is_setup(name, merged.all_services.get(name, {})):
            services[name] = {**body, "deploy": {"restart_policy": {"condition": "on-failure"}}}
            notes.append(f"{name} runs once here, but a swarm would restart it: give it a deploy.restart_policy")
    configuration = {**merged.configuration, "services": services}
    return dataclasses.replace(merged, configuration=configuration, notes=(*merged.notes, *notes))


def observed_roles(swarm: Swarm, plan: StackPlan, own: Collection[str] = ()) -> Roles:
    return roles_of(planned_members(plan), plan.configuration["services"], image_settings(swarm, plan), own)


def image_settings(swarm: Swarm, plan: StackPlan) -> dict[str, Body]:
    """Return the configuration of each service's image in the nodes, or on its way there."""
    from docker.errors import NotFound

    found = {}
    for name, body in plan.configuration["services"].items():
        pending = swarm._stack_images.pending_settings(body["image"]) if isinstance(swarm, HasStackImages) else None
        if pending is not None:
            found[name] = pending
            continue
        with contextlib.suppress(NotFound):  # the service's tasks report that
            found[name] = swarm.api.inspect_image(body["image"]).get("Config") or {}
    return found


def _built_services(merged: Merged, names: VersionNames | None) -> set[str]:
    """A worker often names the image that another service builds."""
    bodies: Mapping[str, Body] = merged.configuration["services"]
    built = {body["image"] for body in bodies.values() if "build" in body and "image" in body}
    built.update(names.old_images if names else ())
    return {name for name, body in bodies.items() if "build" in body or body["image"] in built}


def _load_during_builds(cluster: StackCluster, merged: Merged) -> None:
    """Begin to load the ready-made images. Without a build, one transfer of all images sends shared layers once."""
    bodies: Collection[Body] = merged.configuration["services"].values()
    if built := {body.get("image") for body in bodies if "build" in body}:
        ready_made = {body["image"] for body in bodies if "image" in body} - built - cluster.given_images
        cast(HasStackImages, cluster)._stack_images.expect(ready_made)


def load_stack_images(cluster: StackCluster, plan: StackPlan, *, is_release: bool = False) -> None:
    """Load the plan's images, except those of `swarm_images`. Raises BadStack."""

    def is_provided(tag: str, name: str) -> bool:
        if tag in cluster.given_images:
            return True
        # The first deploy has built it, and the old version still runs it.
        return is_release and not has_image(cluster.host, name) and has_image(cluster.nodes[0].client, tag)

    images = {tag: name for tag, name in plan.images.items() if not is_provided(tag, name)}
    needed = dataclasses.replace(plan, images=images)
    sources = image_sources(cluster.host, needed, cluster.progress, cluster.progress.note)
    if is_release:
        cluster._load_stack_images(sources)
    else:  # the first deploy waits for each image when it needs it
        cast(HasStackImages, cluster)._stack_images.begin(sources)
