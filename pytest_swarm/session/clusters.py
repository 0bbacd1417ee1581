"""The cluster of a session, whether for tests or for a command: a new one, or one that it takes up."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from pytest_swarm.cluster.folder import changed_images, note_images
from pytest_swarm.cluster.persistent import ClusterSpec
from pytest_swarm.host.folders import cache_directory
from pytest_swarm.images.architecture import require_processor
from pytest_swarm.images.services import Found, name_image, saved
from pytest_swarm.images.unpacked import Unpacked, unpack
from pytest_swarm.providers.local import Cluster, reused_cluster, running_cluster, staying_cluster
from pytest_swarm.providers.reuse import claimed

if TYPE_CHECKING:
    import docker

    from pytest_swarm.session.session import Session


@contextlib.contextmanager
def session_cluster(
    session: Session,
    engine: str,
    host: docker.DockerClient,
    node_image: str,
    images: Mapping[str, Found],
    *,
    reuse: str | None = None,
) -> Iterator[Cluster]:
    """A cluster as the session's options say, with the images in every node.

    It is removed at the end, or kept and noted for the report. The one called `reuse` is taken up, or booted now if
    there is none, and always stays. An error in the block counts as a failure, and is raised once that is done.
    Raises CannotReuse for a cluster that cannot be taken up, and BadImage for what is no image.
    """
    require_processor(images, host, node_image)
    options, progress = session.options, session.progress
    # Each worker of pytest-xdist has a cluster of its own.
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    name = f"{reuse}-{worker}" if reuse and worker else reuse or ""
    wanted = ClusterSpec(name, engine, options.nodes, options.managers, node_image)

    def stays() -> bool:
        return bool(name) or session.wants_to_keep_cluster()

    error: BaseException | None = None
    with contextlib.ExitStack() as stack:
        claim = stack.enter_context(claimed(host, wanted)) if name else None
        unpacked = None
        if claim is not None:
            images = changed_images(claim.directory, images)
            cluster = stack.enter_context(reused_cluster(host, wanted, claim, progress))
        else:
            unpacked = unpack(images, host, node_image, cache_directory(), progress)
            booting = (
                staying_cluster(host, wanted, progress, unpacked)
                if name
                else running_cluster(host, wanted, progress, unpacked, keep=stays)
            )
            cluster = stack.enter_context(booting)
        session.clusters[engine] = cluster
        try:
            deliver(cluster, images, unpacked)
            if name:
                note_images(cluster.directory, images)
            yield cluster
        except BaseException as raised:
            session.any_failed |= isinstance(raised, Exception)
            if not stays():
                raise
            # Whatever leaves the next block removes the cluster.
            error = raised
        if stays():
            session.kept_clusters.append(cluster)
    progress.clear()
    if error is not None:
        raise error


def deliver(cluster: Cluster, images: Mapping[str, Found], unpacked: Unpacked | None) -> None:
    """Give each node the images. What was unpacked before, its engine has, and only the name is missing.

    Raises BadImage for what is no image.
    """
    if not images:
        return
    ids = unpacked.ids if unpacked else {}
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        named = pool.map(
            lambda node: {name for name in images if name_image(node.client, name, ids.get(name, ""))}, cluster.nodes
        )
        everywhere = set(images).intersection(*named)
    if missing := {name: image for name, image in images.items() if name not in everywhere}:
        cluster.progress("loading the images into the nodes")
        with cluster.progress.durations.of("images: loading"):
            cluster.load_archives(saved(missing, cluster.host, cache_directory(), cluster.progress))
