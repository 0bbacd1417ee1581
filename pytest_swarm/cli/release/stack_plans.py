"""Decides what `check` and `advise` deploy and measure, before anything boots."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING

from pytest_swarm.cli.release.check_config import DeploymentConfig
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.plan import StackPlan, stack_name
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import note
from pytest_swarm.cluster.engines import PublishMode
from pytest_swarm.runtime.messages import Message
from pytest_swarm.stack.members import planned_members
from pytest_swarm.stack.preflight import Preflight, capacity_of
from pytest_swarm.stack.preparation import with_new_images
from pytest_swarm.stack.project import read_stack
from pytest_swarm.stack.release_plan import NoChange, ReleaseRequest
from pytest_swarm.stack.roles import Roles, roles_of
from pytest_swarm.stack.version_plans import VersionPlans

if TYPE_CHECKING:
    import docker


@dataclasses.dataclass(frozen=True)
class Plans:
    versions: VersionPlans
    needs: StackPlan
    """With the images that the request names."""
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
        accepted_downtime=session.options.loss_budget.downtimes,
    )


def plan_check(config: DeploymentConfig, preflight: Preflight) -> Plans:
    """Read the compose files, and choose the service to measure. Raises BadStack."""
    request = config.release
    files, next_files = ([find_file(path) for path in paths] for paths in (config.files, request.to))
    with preflight.completing_errors(files, Selection()):  # the files have their selection
        merged = read_stack(files, preflight.progress)
    next_merged = read_stack(next_files, preflight.progress) if next_files else None
    # Placement depends on which services change, and the first plan shows that.
    draft = preflight.plan(merged, next_merged)
    changed = draft.changed_by(request)
    roles = roles_of(planned_members(draft.old), draft.old.configuration["services"], {}, ())
    main = roles.main(request, changed, config.through.partition(":")[0])
    config.require_replicas(main, roles.members[main].replicas)
    if draft.new and draft.new.configuration == draft.old.configuration and not (changed or request.migrate):
        raise NoChange(f"--to {request.to[-1]} describes the same stack: change an image or a setting in it")
    preflight.check(merged, next_merged)
    versions = preflight.plan(merged, next_merged, {*changed, main})
    final = versions.final
    needs, request = with_new_images(versions.needs, dataclasses.replace(request, service=main), versions.old)
    removed = [name for name in roles.members if name not in final.configuration["services"]]
    notes = versions.notes + note("the new file lacks {}, which docker stack deploy leaves running", removed)
    notes += final.refusals
    late = [name for name in sorted(final.one_shots) if name in changed and main in final.depends_on[name]]
    notes += note(f"{{}} depends on {main}, but one-shot services run before its update", late, " and ")
    return Plans(versions, needs, request, roles, tuple(notes))
