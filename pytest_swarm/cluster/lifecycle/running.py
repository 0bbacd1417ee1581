"""Provides a `Cluster` for the duration of a block: a disposable one, a new persistent one, or a reused one."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from pytest_swarm.cluster.images.unpacked import Unpacked
from pytest_swarm.cluster.lifecycle import reuse
from pytest_swarm.cluster.lifecycle.boot import READY_SECONDS, BootPlan, boot
from pytest_swarm.cluster.lifecycle.cleanup import owned_resources
from pytest_swarm.cluster.lifecycle.folder import lock_cluster
from pytest_swarm.cluster.lifecycle.leftovers import remove_stacks
from pytest_swarm.cluster.lifecycle.persistent import ClusterInfo, ClusterSpec
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    import docker

__tracebackhide__ = is_expected


@contextlib.contextmanager
def running_cluster(
    host: docker.DockerClient,
    wanted: ClusterSpec,
    progress: Progress,
    unpacked: Unpacked | None = None,
    *,
    keep: Callable[[], bool],
) -> Iterator[Cluster]:
    """Boot a cluster with the `unpacked` images. Remove it on exit unless `keep()`, and always after an error."""
    with owned_resources(host, progress, keep=keep) as (owner, directory):
        # Shared layers are never removed, so a persistent cluster has none.
        plan = wanted.plan(host, owner, directory, unpacked=unpacked, shares_layers=wanted.nodes > 1)
        with contextlib.closing(_boot(plan, progress)) as cluster:
            yield cluster


@contextlib.contextmanager
def persistent_cluster(
    host: docker.DockerClient, wanted: ClusterSpec, progress: Progress, unpacked: Unpacked | None
) -> Iterator[Cluster]:
    """Boot and lock a cluster for reuse. It is removed only if the boot fails."""
    with contextlib.ExitStack() as stack:
        with owned_resources(host, progress, keep=lambda: True) as (owner, directory):
            stack.enter_context(lock_cluster(directory))
            plan = wanted.plan(host, owner, directory, unpacked=unpacked)
            cluster = stack.enter_context(contextlib.closing(_boot(plan, progress)))
        yield cluster


@contextlib.contextmanager
def reused_cluster(
    host: docker.DockerClient, wanted: ClusterSpec, claim: ClusterInfo, progress: Progress
) -> Iterator[Cluster]:
    """Attach to a cluster and remove what earlier sessions deployed. Raises CannotReuse if either step fails."""
    plan = wanted.plan(host, claim.owner, claim.directory)
    with progress.durations.of("attaching to the cluster"):
        booted = reuse.attach(plan, claim, progress)
    with contextlib.closing(Cluster(plan, booted, progress)) as cluster:
        with progress.durations.of("removing leftovers"):
            try:
                cluster.faults.wait_recovered(READY_SECONDS)
                cluster._restore_roles()
            except api_errors(DeadlineExceeded, RuntimeError) as error:
                raise reuse.does_not_recover(plan, error) from None
            try:
                cluster.names_of_others = reuse.tidy(cluster.api, cluster.activate_all)
                remove_stacks(cluster.api, cluster.nodes, cluster.directory)
            except api_errors(DeadlineExceeded, RuntimeError) as error:
                raise reuse.CannotReuse(
                    f"the leftovers of its last session cannot be removed: {one_line(error)}; "
                    f"remove it: swarm-rollout clean {claim.owner.run}"
                ) from None
        yield cluster


def _boot(plan: BootPlan, progress: Progress) -> Cluster:
    with progress.durations.of("boot"):
        return Cluster(plan, boot(plan, progress), progress)
