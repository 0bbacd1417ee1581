"""Reads and plans a team's project, for `deploy_stack` and `check` alike. Neither step needs a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
import posixpath
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from pytest_swarm.analysis.audits.release.commits import Commits
from pytest_swarm.analysis.audits.release.release import VersionNames
from pytest_swarm.cluster.compose.compose_files import Merged, find_file, resolve
from pytest_swarm.cluster.compose.obstacles import Text
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import Body
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.stack.changes import BuiltVersion, changed_files
from pytest_swarm.stack.discovery import unread_override
from pytest_swarm.stack.file_kinds import may_be_released
from pytest_swarm.stack.git_ref import GitVersions, built_versions
from pytest_swarm.stack.initial_data import InitialCommands
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.migrations import is_setup
from pytest_swarm.stack.preflight import Preflight
from pytest_swarm.stack.release_plan import NoChange, ReleaseRequest, main_service, repository_of
from pytest_swarm.stack.roles import Roles, roles_of
from pytest_swarm.stack.selected import selecting
from pytest_swarm.stack.version_plans import VersionPlans

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True, kw_only=True)
class ProjectOptions:
    """The arguments of `deploy_stack`, or the options of `check`."""

    files: Sequence[str | Path]
    from_ref: str = ""
    release: ReleaseRequest = dataclasses.field(default_factory=ReleaseRequest)
    is_only_release: bool = False
    """Whether `release` is complete, as in a command. A test names its releases later, and may change any service."""
    through: str = ""
    """The service that receives the requests, if it is known before the deploy."""
    seeds: tuple[tuple[str, ...], ...] = dataclasses.field(default=(), repr=False)
    selection: Selection = dataclasses.field(default_factory=Selection)


class Notices(NamedTuple):
    """How a front end shows a note and a warning."""

    note: Callable[[Text], None]
    warn: Callable[[str], None]


@dataclasses.dataclass(frozen=True)
class ProjectFiles:
    """The Compose models of a project. There is no `new` one if a release only names images."""

    options: ProjectOptions
    old: Merged
    new: Merged | None
    request: ReleaseRequest
    """The release of the options, with the files and the names of the versions."""
    selection_files: Sequence[Path] = ()
    versions: GitVersions | None = None
    """The exports, if the old version is a git ref."""


@dataclasses.dataclass(frozen=True)
class StackProject:
    """A planned project: the version to deploy, and what a release without arguments changes."""

    files: ProjectFiles
    plans: VersionPlans
    roles: Roles
    request: ReleaseRequest
    """What a release does unless its arguments say otherwise."""

    @property
    def plan(self) -> StackPlan:
        return self.plans.old

    def with_images(self, images: Mapping[str, Body]) -> StackProject:
        """Return the project with the roles that the configurations of its images show."""
        return dataclasses.replace(self, roles=_roles(self.files, self.plan, images))

    def initial_commands(self) -> InitialCommands:
        """Return the commands that create the old version's data. Raises BadStack if their service is ambiguous."""
        options = self.files.options
        request = self.request
        # Without a ref or seeds, the migration of a command may be meant for the new version alone.
        if options.is_only_release and not (options.from_ref or options.seeds):
            return InitialCommands()
        service = ""
        if request.service:
            service = main_service(request, self.roles.members, (), "")
        elif request.migrate or options.seeds:
            service = self.roles.command_service()
        return InitialCommands(service, request.migrate, options.seeds)

    def doubt(self) -> str:
        """Return why a change may have been missed, given that the working tree changes no service; or ""."""
        versions = self.files.versions
        if versions is None:
            return ""
        exports = (BuiltVersion(checkout.root, self.files.old, {}) for checkout in versions.checkouts)
        # A stack of ready-made images has missed nothing if no code differs.
        may_have_missed = self.roles.own or versions.has_changed or any(map(may_be_released, changed_files(*exports)))
        return str(versions.nothing_to_release().doubt) if may_have_missed else ""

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
    options: ProjectOptions,
    preflight: Preflight,
    notices: Notices,
    resources: contextlib.ExitStack,
    before_builds: Callable[[Merged], None] = lambda _: None,
    on_commits: Callable[[Commits], None] = lambda _: None,
) -> ProjectFiles:
    """Read the Compose files of both versions. With a git ref, export and build them first. Raises BadStack.

    `resources` gets the exports. `before_builds` is called with the old version once the preflight has passed it.
    `on_commits` is called before any build, so that the report of a failed one can name the commits.
    """
    progress = preflight.progress
    files = [find_file(Path(file)) for file in options.files]
    for override in unread_override(files):
        notices.note(f"{override.name} is not read, as with `docker compose -f`: name it too if the stack needs it")

    def check_exports(old: Merged, new: Merged) -> None:
        preflight.check_exports(old, new)
        before_builds(old)

    request = options.release
    versions = None
    with preflight.completing_errors(tuple(files), options.selection):
        added = resources.enter_context(selecting(options.selection, files, notices.note))
        files += added
        if options.from_ref:
            building = built_versions(
                options.from_ref,
                files,
                request,
                preflight.host,
                None,
                progress,
                notices.note,
                before_builds=check_exports,
                on_commits=on_commits,
            )
            versions = resources.enter_context(building)
            files = versions.old_files
            request = versions.request
        elif request.to:
            request = dataclasses.replace(request, to=(*map(find_file, request.to), *added))
        old = read_stack(files, progress)
    new = read_stack(request.to, progress) if request.to else None
    return ProjectFiles(options, old, new, request, added, versions)


def plan_project(files: ProjectFiles, preflight: Preflight, *, is_checked: bool = False) -> StackProject:
    """Plan both versions, and run the preflight unless it `is_checked`. Raises BadStack."""
    options = files.options
    request = files.request
    # A pinned service stays with its volumes, where a command or a new version must find them. Others are free to
    # move, as in a drain.
    pinned: set[str] = set()
    if options.is_only_release:
        main, changed = _released_services(files, preflight.plan(files.old, files.new))
        request = dataclasses.replace(request, service=main)
        pinned = {main, *changed}
    elif options.from_ref or request.migrate or options.seeds:
        pinned = set(files.old.configuration["services"])
    if not is_checked:
        preflight.check(files.old, files.new)
    plans = preflight.plan(files.old, files.new, pinned)
    return StackProject(files, plans, _roles(files, plans.old, {}), request)


def _released_services(files: ProjectFiles, draft: VersionPlans) -> tuple[str, list[str]]:
    """Return the service to measure, and all that the release changes. Raises NoChange, and BadStack."""
    request = files.request
    changed = draft.changed_by(request)
    main = _roles(files, draft.old, {}).main(request, changed, files.options.through)
    if draft.new and draft.new.configuration == draft.old.configuration and not (changed or request.migrate):
        raise NoChange(f"--to {request.to[-1]} describes the same stack: change an image or a setting in it")
    return main, changed


def _roles(files: ProjectFiles, plan: StackPlan, images: Mapping[str, Body]) -> Roles:
    """Tell the services apart. The project's own are those that build or mount its code."""
    merged = files.old
    built = _built_services(merged, files.request.names)
    roles = roles_of(planned_members(plan), plan.configuration["services"], images, built)
    mounting = BuiltVersion(merged.folder, merged, {}).with_own_code() - roles.stores - roles.proxies - roles.tools
    return dataclasses.replace(roles, own=roles.own | mounting)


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


def _built_services(merged: Merged, names: VersionNames | None) -> set[str]:
    """A worker often names the image that another service builds."""
    bodies: Mapping[str, Body] = merged.configuration["services"]
    built = {body["image"] for body in bodies.values() if "build" in body and "image" in body}
    built.update(names.old_images if names else ())
    return {name for name, body in bodies.items() if "build" in body or body["image"] in built}
