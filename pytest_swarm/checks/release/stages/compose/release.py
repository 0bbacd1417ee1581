"""Decides what a release does to a running Compose project, and which services a request passes."""

from __future__ import annotations

import contextlib
import dataclasses
import posixpath
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

from pytest_swarm.analysis.audits.release.release import SkippedMigration
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.stages.backend import UNNAMED
from pytest_swarm.checks.release.stages.compose.entrance import Entrance, main_of
from pytest_swarm.checks.release.stages.compose.files import SeparateCopy
from pytest_swarm.checks.release.stages.compose.project import RELAY, ComposeProject
from pytest_swarm.checks.release.stages.compose.request_path import between, called_from, keeps_data
from pytest_swarm.checks.release.stages.compose.sockets import ContainerSockets
from pytest_swarm.checks.release.stages.compose.stack import ComposeStack
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.waiting import DeadlineExceeded
from pytest_swarm.stack.database.container_access import Container, read_errors
from pytest_swarm.stack.database.sqlite_files import find_files
from pytest_swarm.stack.members import has_overlap
from pytest_swarm.stack.migrations import appears_to_migrate, is_migration
from pytest_swarm.stack.release_plan import (
    Member,
    ReleasePlan,
    ReleaseRequest,
    are_related,
    names_of_versions,
    needed_early,
    plan_release,
)

_ROUNDING_SECONDS = 1.0
_EXIT_SECONDS = 10.0
_MIGRATION_EXIT_SECONDS = 60.0


@dataclasses.dataclass(frozen=True, kw_only=True)
class ComposeRelease(ReleasePlan):
    layout: Layout
    entrance: Entrance | None
    main: str
    """The service that holds the application."""
    path: Sequence[str]
    """The services that a copy of a version has, with the entrance first; empty if none of them changes."""
    one_shots: frozenset[str]
    early: Sequence[str]
    """The added services that start before any container of the new version."""
    application: frozenset[str]
    """The services that share the web service's repository."""
    skipped: Sequence[SkippedMigration]


def prepare_release(
    stack: ComposeStack,
    request: ReleaseRequest,
    entrance: Entrance | None,
    skipped: Sequence[SkippedMigration],
    run_in: str,
) -> ComposeRelease:
    """Plan the release from the running services. Call this once the old version serves. Raises BadStack."""
    project = stack.project
    require_shared_data(stack)
    with ThreadPoolExecutor(thread_name_prefix="sockets") as threads:
        sockets = dict(zip(stack.live, threads.map(stack.sockets_of, stack.live.values()), strict=True))
    members = _members(stack, sockets)
    running = {name: members[name] for name in project.old}
    front = entrance.service if entrance else run_in
    main = main_of(project.before, running, project.new, request, front if len(project.new) > 1 else "")
    path = _path(stack, members, sockets, front, main) if entrance else []
    images = {name: template.image for name, template in project.new.items()}
    plan = plan_release(running, members, images, request.migrate, command_service(project, request, main, run_in))
    started = [name for name in plan.lasting if not stack.is_idle(project.new[name])]
    added = {name for name in started if name not in stack.live}
    current = members | {name: dataclasses.replace(members[name], image=images[name]) for name in images}
    early = sorted(needed_early(added, set(started) - added, current, main))
    application = frozenset(name for name in current if are_related(current[name], current[main]))
    others = [name for name in started if name not in (main, front, *early)]
    bodies = project.after.configuration["services"]
    overlapping = [
        name
        for name in started
        if name not in (*path, *added) and has_overlap(bodies[name])
        if not _is_database(stack, name, may_be_store=bool(sockets[name].ports) and name not in application)
    ]
    layout = Layout(
        *(names_of_versions(request.names, project.old[main].image, project.newest(main).image) or UNNAMED),
        has_migration=bool(plan.migrations),
        back_ends=tuple(name for name in others if name in path),
        workers=tuple(name for name in others if name not in path),
        overlapping_workers=tuple(overlapping),
        has_overlap=has_overlap(bodies.get(main, {})) or (members[main].replicas or 1) > 1,
        is_disposable=True,
    )
    return ComposeRelease(
        migrations=plan.migrations,
        lasting=plan.lasting,
        kept=plan.kept,
        layout=layout,
        entrance=entrance,
        main=main,
        path=path,
        one_shots=frozenset(name for name in members if members[name].is_one_shot),
        early=early,
        application=application,
        skipped=skipped,
    )


def require_shared_data(stack: ComposeStack) -> None:
    """Raise BadStack if a version has written to its own copy of a SQLite file, which the other one cannot see."""
    relay = Container(RELAY, stack.engine.client.api, stack.project.relay)

    def is_written(path: str, copy: SeparateCopy) -> bool:
        source = copy.source / posixpath.relpath(path, copy.in_relay)
        now = relay.stat(path)
        journal = relay.stat(f"{path}-wal")
        if not (now and source.is_file()) or (journal and journal["size"]):
            return True
        # An archive may round the time.
        return abs(datetime.fromisoformat(now["mtime"]).timestamp() - source.stat().st_mtime) > _ROUNDING_SECONDS

    for copy in stack.project.separate:
        written = []
        with contextlib.suppress(*read_errors()):
            written = [path for path in find_files(relay, [copy.in_relay]) if is_written(path, copy)]
        if written:
            name = f"{posixpath.basename(written[0])} in {copy.name}"
            raise BadStack(f"each version has its own copy of the database {name}: move it to a volume")


def command_service(project: ComposeProject, request: ReleaseRequest, main: str, run_in: str) -> str:
    """Return the service that migrates and seeds. A test runner that the release keeps has no new migration."""
    # A pull request may change only a front end, which cannot run the command.
    has_code = run_in in project.old and (run_in in project.new or request.names is not None)
    return request.service or (run_in if has_code else main)


def _members(stack: ComposeStack, sockets: Mapping[str, ContainerSockets]) -> dict[str, Member]:
    """Return the services with the new version's dependencies, and with the undeclared one-shot services marked."""
    project = stack.project
    members = {}
    for name, member in project.members.items():
        body = project.after.model["services"].get(name, {})
        task = stack.live.get(name)
        if task is None:
            exits = name in project.new and not stack.is_idle(project.new[name]) and is_migration(name, body)
        else:
            if name in project.new and not sockets[name].ports:
                usual = _EXIT_SECONDS if member.may_exit else 0.0
                seconds = _MIGRATION_EXIT_SECONDS if appears_to_migrate(name, body) else usual
                with contextlib.suppress(DeadlineExceeded):
                    task.wait_until_exited(task.started + seconds - time.monotonic())
            exits = task.exit_code() == 0
        depends_on = tuple(project.after.depends_on.get(name, member.depends_on))
        members[name] = dataclasses.replace(member, is_one_shot=member.is_one_shot or exits, depends_on=depends_on)
    return members


def _keeps_data(project: ComposeProject, name: str) -> bool:
    mounted = [mount["Destination"] for mount in project.old[name].details["Mounts"] if mount["Type"] == "volume"]
    return keeps_data(project.before.model["services"][name], mounted)


def _is_database(stack: ComposeStack, name: str, *, may_be_store: bool) -> bool:
    """Whether the service may be a database. It must not overlap, because two servers would corrupt its volume."""
    has_data = may_be_store and any(mount["RW"] for mount in stack.project.old[name].details["Mounts"])
    return stack.live[name].runs_database_server() or has_data


def _path(
    stack: ComposeStack,
    members: Mapping[str, Member],
    sockets: Mapping[str, ContainerSockets],
    entrance: str,
    main: str,
) -> list[str]:
    project = stack.project
    if entrance not in stack.live:
        raise BadStack(f"{entrance} has 0 replicas: choose another service with --through")

    addresses = {name: task.addresses for name, task in stack.live.items()}

    def has_called(client: str, server: str) -> bool:
        is_seen = sockets[client].servers & {*addresses[server]} or sockets[server].clients & {*addresses[client]}
        return bool(is_seen) or server in members[client].depends_on

    calls = {client: [server for server in sockets if has_called(client, server)] for client in sockets}
    proxies = between(entrance, project.new, calls)
    order = [*called_from(entrance, calls), *sockets]

    def is_on_path(name: str) -> bool:
        if name == main:
            return bool(sockets[name].ports)
        # Behind an unchanged proxy, there may be stateless ones that no request has passed yet.
        is_between = name in proxies or (entrance not in project.new and not _keeps_data(project, name))
        return (name in project.new or is_between) and stack.serves_http(stack.live[name], sockets[name].ports)

    names = [name for name in stack.live if name != entrance and not members[name].is_one_shot]
    with ThreadPoolExecutor(thread_name_prefix="ports") as threads:
        found = [name for name, is_on in zip(names, threads.map(is_on_path, names), strict=True) if is_on]
    # The last ones start first, and a proxy needs its upstreams.
    path = [entrance, *sorted(found, key=lambda name: (name in project.new, order.index(name)))]
    return path if any(name in project.new for name in path) else []
