"""Plans both versions of the stack of `check` and `advise`, before anything boots."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from typing import TYPE_CHECKING

from pytest_swarm.cli.release.check_config import DeploymentConfig
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack, stack_name
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import note
from pytest_swarm.cluster.engines import PublishMode
from pytest_swarm.release.stack.members import planned_members
from pytest_swarm.release.stack.preflight import Preflight, capacity_of
from pytest_swarm.release.stack.preparation import needs_of, with_new_images
from pytest_swarm.release.stack.project import read_stack
from pytest_swarm.release.stack.release_plan import NoChange, ReleaseRequest, new_images
from pytest_swarm.release.stack.roles import Roles, roles_of
from pytest_swarm.runtime.messages import Message

if TYPE_CHECKING:
    import docker


@dataclasses.dataclass(frozen=True)
class Plans:
    """The stack before the release, and after it if `--to` names other files."""

    old: StackPlan
    new: StackPlan | None
    needs: StackPlan
    """Lists the images of both versions, and what is missing."""
    request: ReleaseRequest
    """Names the main service, and the images as the nodes know them."""
    roles: Roles
    notes: tuple[str, ...]


def preflight_of(
    config: DeploymentConfig, reporter: Reporter, host: docker.DockerClient, mode: PublishMode
) -> Preflight:
    session = reporter.session
    return Preflight(
        host=host,
        progress=session.progress,
        announce=lambda text: reporter.console.notes(Message("{text}", text=text).render(session.dialect)),
        name=stack_name(find_file(config.files[0]).parent),
        publish_mode=mode,
        capacity=capacity_of(host, session.options.nodes, session.options.managers),
        given=config.external_files,
        request=config.release,
    )


def plan_versions(config: DeploymentConfig, preflight: Preflight) -> Plans:
    """Read the compose files, and choose the service to measure. Raises BadStack."""
    request = config.release
    files, next_files = ([find_file(path) for path in paths] for paths in (config.files, request.to))
    name = preflight.name
    publish_mode = preflight.publish_mode
    with preflight.completing_errors(files, Selection()):  # the files have their selection
        merged = read_stack(files, preflight.progress)
    next_merged = read_stack(next_files, preflight.progress) if next_files else None

    def plan(updated: Collection[str]) -> tuple[StackPlan, StackPlan | None]:
        old = plan_stack(name, merged, publish_mode, preflight.given, updated, capacity=preflight.capacity)
        return old, plan_stack(name, next_merged, publish_mode, None, updated, old) if next_merged else None

    # Placement depends on which services change, and the first plan shows that.
    old, new = plan(())
    members = planned_members(old)
    before = old.configuration["services"]
    final = new or old
    after = final.configuration["services"]
    changed = [*new_images(request, members | planned_members(final))]
    changed += [name for name in after if after[name] != before.get(name)]
    roles = roles_of(members, before, {}, ())
    main = roles.main(request, changed, config.through.partition(":")[0])
    config.require_replicas(main, members[main].replicas)
    if new and new.configuration == old.configuration and not (changed or request.migrate):
        raise NoChange(f"--to {request.to[-1]} describes the same stack: change an image or a setting in it")
    preflight.check(merged, next_merged)
    old, new = plan({*changed, main})
    needs, request = with_new_images(needs_of(old, new), dataclasses.replace(request, service=main), old)
    removed = [name for name in before if name not in after]
    notes = note("the new file lacks {}, which docker stack deploy leaves running", removed)
    notes += final.refusals
    late = [name for name in sorted(final.one_shots) if name in changed and main in final.depends_on[name]]
    notes += note(f"{{}} depends on {main}, but one-shot services run before its update", late, " and ")
    return Plans(
        old, new, needs, request, roles, tuple(dict.fromkeys([*old.notes, *(new.notes if new else ()), *notes]))
    )
