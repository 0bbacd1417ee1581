"""The swarm of a pytest session or a command: a new cluster, a reused one, or an existing swarm."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from pytest_swarm.cluster.existing import ExistingSwarm, connect
from pytest_swarm.cluster.images.architecture import require_architecture
from pytest_swarm.cluster.images.services import Found
from pytest_swarm.cluster.images.unpacked import unpack
from pytest_swarm.cluster.lifecycle.docker_trial import version_label
from pytest_swarm.cluster.lifecycle.folder import changed_images, record_images
from pytest_swarm.cluster.lifecycle.persistent import ClusterSpec
from pytest_swarm.cluster.lifecycle.reuse import claimed
from pytest_swarm.cluster.lifecycle.running import persistent_cluster, reused_cluster, running_cluster
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime.host.folders import cache_directory
from pytest_swarm.session.comparison import match_baseline

if TYPE_CHECKING:
    import docker

    from pytest_swarm.session.session import Session


@contextlib.contextmanager
def existing_swarm(session: Session) -> Iterator[ExistingSwarm]:
    """Connect to the existing swarm that the options name."""
    options = session.options
    where = (options.context or "", options.host or "", options.target or "")
    connection = connect(
        *where, session.progress, allow_faults=options.allow_faults, with_registry_auth=options.with_registry_auth
    )
    with session.progress.explaining_waits(), connection as swarm:
        yield swarm


@contextlib.contextmanager
def session_cluster(
    session: Session,
    engine: str,
    host: docker.DockerClient,
    node_image: str,
    images: Mapping[str, Found],
    *,
    reuse: str | None = None,
    expected: Mapping[str, Found] | None = None,
) -> Iterator[Cluster]:
    """Yield a cluster with the images in every node. Raises CannotReuse and BadImage.

    The cluster is removed at the end unless the options keep it; an error in the block counts as a failure for that.
    A cluster named `reuse` is booted only if it does not exist, and is always kept. The `expected` images are
    unpacked without a tag, for stacks that may need them later.
    """
    require_architecture(images, host, node_image)
    options = session.options
    progress = session.progress
    # Each worker of pytest-xdist has a cluster of its own.
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    name = f"{reuse}-{worker}" if reuse and worker else reuse or ""
    version = version_label(host, node_image, options)
    spec = ClusterSpec(name, engine, options.nodes, options.managers, node_image, version, options.allow_host_port)

    def is_kept() -> bool:
        return bool(name) or session.wants_to_keep_cluster()

    error: BaseException | None = None
    with progress.explaining_waits(), contextlib.ExitStack() as stack:
        claim = stack.enter_context(claimed(host, spec)) if name else None
        unpacked = None
        if claim is not None:
            images = changed_images(claim.directory, images)
            cluster = stack.enter_context(reused_cluster(host, spec, claim, progress))
        else:
            unpacked = unpack({**(expected or {}), **images}, host, node_image, cache_directory(), progress)
            booting = (
                persistent_cluster(host, spec, progress, unpacked)
                if name
                else running_cluster(host, spec, progress, unpacked, keep=is_kept)
            )
            cluster = stack.enter_context(booting)
        session.clusters[engine] = cluster
        cluster.limit_factor = options.limit_factor
        try:
            match_baseline(session, cluster.engine)
            if images:
                cluster._distribution().load(images, unpacked.ids if unpacked else {})
            if name:
                record_images(cluster.directory, images)
            yield cluster
        except BaseException as raised:
            session.any_failed |= isinstance(raised, Exception)
            if not is_kept():
                raise
            # An exception that left the exit stack would remove the cluster.
            error = raised
        if is_kept():
            session.kept_clusters.append(cluster)
    progress.clear()
    if error is not None:
        raise error
