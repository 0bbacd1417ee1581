"""`deploy_stack`: takes a project through the steps of `project.py`, on a cluster that is already running."""

from __future__ import annotations

import dataclasses
import functools
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import cast

from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.payloads import Given
from pytest_swarm.cluster.compose.plan import stack_name
from pytest_swarm.cluster.compose.provisioning import StackCluster
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.nested import lookup
from pytest_swarm.stack.preflight import Preflight, capacity_of
from pytest_swarm.stack.project import Notices, ProjectOptions, plan_project, read_project
from pytest_swarm.stack.project_images import load_during_builds, load_stack_images
from pytest_swarm.stack.release_plan import ReleaseRequest, parse_command
from pytest_swarm.stack.selected import names_in
from pytest_swarm.stack.stack import Stack, caveats_of, start_project

__tracebackhide__ = is_expected


@dataclasses.dataclass(frozen=True)
class StackArguments:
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

    def as_options(self) -> ProjectOptions:
        """Raises BadStack."""
        return ProjectOptions(
            files=self.files,
            from_ref=self.from_ref,
            release=ReleaseRequest(migrate=self.migrate, service=self.service),
            seeds=tuple(filter(None, (parse_command(line, "seed") for line in self.seed))),
            selection=Selection(profiles=names_in(self.profiles), without=names_in(self.without)),
        )


def deploy_project(swarm: Swarm, arguments: StackArguments, timeout: float | None) -> Stack:
    """Read, plan and start a project. Raises BadStack, OperationFailed and DeadlineExceeded."""
    options = arguments.as_options()
    cluster = cast(StackCluster, swarm)
    progress = swarm.progress
    notices = Notices(lambda text: progress.note(str(text)), warnings.warn)
    if not options.files:
        raise BadStack("deploy_stack needs a compose file")
    try:
        name = arguments.name or stack_name(find_file(Path(options.files[0])).parent)
        preflight = _preflight(swarm, options, name, arguments.contents, notices)
        with progress.durations.of("preparing the versions"):
            before_builds = functools.partial(load_during_builds, cluster)
            on_commits = swarm.compared_commits.append
            files = read_project(options, preflight, notices, cluster._until_closed, before_builds, on_commits)
            project = plan_project(files, preflight, is_checked=bool(options.from_ref))
        load_during_builds(cluster, files.old)  # without a git ref, the builds are still to come
        load_stack_images(cluster, project.plans.needs)
    except BadStack as error:  # pytest would show the frames of git, Compose and contextlib
        raise BadStack(*error.args) from None
    for note in project.plans.notes:
        show = progress.detail if isinstance(note, Detail) else progress.note
        show(f"stack {name}: {note}")
    stack = start_project(swarm, project, notices, timeout)
    for caveat in caveats_of(stack):
        notices.note(caveat)
    return stack


def _preflight(swarm: Swarm, options: ProjectOptions, name: str, contents: Given, notices: Notices) -> Preflight:
    cluster = cast(StackCluster, swarm)
    roles = [node["Spec"]["Role"] for node in swarm.api.nodes()]
    others = [service for service in swarm.api.services() if not service["Spec"]["Name"].startswith(f"{name}_")]
    has_entrance = any(lookup(service, "Spec.EndpointSpec.Ports") for service in others)
    return Preflight(
        host=cluster.host,
        progress=swarm.progress,
        announce=notices.note,
        name=name,
        publish_mode=swarm.engine.publish_mode(),
        capacity=capacity_of(cluster.host, len(roles), roles.count("manager"), has_entrance=has_entrance),
        given=contents,
        labels=cluster._new_labels(),
        provided=cluster.given_images,
        request=options.release,
        has_commands=bool(options.release.migrate or options.seeds),
        accepted_downtime=swarm.accepted_downtime,
    )
