"""Removes the resources of a run: when it ends, or with `cluster prune` if it crashed or kept its cluster."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.lifecycle.folder import (
    is_abandoned,
    is_in_use,
    is_persistent,
    lock_cluster,
    mark_disposable,
    mark_kept,
)
from pytest_swarm.cluster.services.submission import api_errors
from pytest_swarm.runtime.host.engine_address import engine_address
from pytest_swarm.runtime.host.entry_point import with_engine
from pytest_swarm.runtime.host.folders import new_folder, owned_folders, remove_folders
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL, LABEL, Owner, OwnerState, owner_state
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import defer_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker

DESCRIPTION = (
    "Remove the containers, networks, volumes and folders of clusters whose pytest process has exited, including kept "
    "clusters. Clusters in use are never removed. A cluster that may be in use on another machine or in another "
    "container is listed, and removed only if you name it."
)
_NODE_STORAGE = "node-storage"  # the label value of a volume that belongs to its container, not to a run
_PARALLEL_REMOVALS = 8
_REMOVAL_SECONDS = 60.0


def remove_owned(client: docker.DockerClient, owner: Owner) -> list[str]:
    """Remove every container, network, volume and folder with this owner's label, and return their names.

    Raises docker.errors.APIError, OSError, and DeadlineExceeded if a removal by another process does not finish.
    """
    from docker.errors import NotFound

    filters = {"label": f"{LABEL}={owner.label}"}
    containers = client.api.containers(all=True, filters=filters)
    networks = client.api.networks(filters=filters)
    with ThreadPoolExecutor(_PARALLEL_REMOVALS) as pool:
        removed = list(pool.map(lambda container: _remove_container(client, container), containers))
    for network in networks:
        with contextlib.suppress(NotFound):
            client.api.remove_network(network["Id"])
        removed.append(f"network {network['Name']}")
    for volume in _volumes(client, filters):
        with contextlib.suppress(NotFound):
            client.api.remove_volume(volume["Name"], force=True)
        removed.append(f"volume {volume['Name']}")
    return removed + [f"folder {folder}" for folder in remove_folders(owner)]


@contextlib.contextmanager
def owned_resources(
    client: docker.DockerClient, progress: Progress, *, keep: Callable[[], bool] = lambda: False
) -> Iterator[tuple[Owner, Path]]:
    """Yield a new owner and its folder. On exit, remove its resources unless the block succeeded and `keep()`.

    First removes the clusters of killed runs that were not to be kept.
    """
    engine = engine_address().url
    _remove_abandoned(client, engine, progress)
    owner = Owner.current()
    directory = new_folder(owner)
    kept = False
    with lock_cluster(directory, as_owner=True):
        try:
            if not keep():
                mark_disposable(directory, engine)
            yield owner, directory
            kept = keep()
        finally:
            if kept:
                mark_kept(directory)
            else:
                progress.detail("removing the cluster")
                with defer_interrupts(), progress.durations.of("removing the cluster"):
                    remove_owned(client, owner)


def _remove_abandoned(client: docker.DockerClient, engine: str, progress: Progress) -> None:
    for owner, folder in list(owned_folders()):
        if is_abandoned(folder, engine):
            progress(f"removing what the killed run {owner.run} has left")
            with contextlib.suppress(*api_errors(DeadlineExceeded)):  # another run is removing it
                remove_owned(client, owner)


@dataclasses.dataclass(frozen=True)
class RunResources:
    """A run, dead or alive, that still has resources. `is_persistent` marks a cluster of `cluster create`."""

    owner: Owner
    life: OwnerState
    is_in_use: bool = False
    is_persistent: bool = False

    def reason_to_keep(self, *, is_named: bool, standing: bool) -> str:
        """Return why the resources must be kept, or "". `is_named`: the user named the run; `standing`: used --all."""
        run = self.owner.run
        process = f"process {self.owner.process_id}"
        if self.life is OwnerState.ALIVE:
            return f"{process} uses it"
        if self.is_in_use:
            return "a session uses it, or it belongs to another user"
        if self.is_persistent and not standing:
            return f"it is a persistent cluster; remove it with: swarm-rollout cluster rm {run}"
        if self.life is OwnerState.UNKNOWN and not is_named:
            return (
                f"{process} is not visible from here: it belongs to another machine or container, or ran before a "
                f"restart; if the cluster is unused, remove it with: swarm-rollout clean {run}"
            )
        return ""


def find_run_resources(client: docker.DockerClient) -> list[RunResources]:
    """Return every run that has resources on the engine or folders on this machine."""
    filters = {"label": LABEL}
    containers = client.api.containers(all=True, filters=filters)
    networks = client.api.networks(filters=filters)
    labels = [resource["Labels"] for resource in (*containers, *networks, *_volumes(client, filters))]
    folders = [
        (Owner.parse(labelled[LABEL]), Path(labelled[DIRECTORY_LABEL]))
        for labelled in labels
        if DIRECTORY_LABEL in labelled
    ]
    folders += owned_folders()
    used = {owner for owner, folder in folders if is_in_use(folder)}
    persistent = {owner for owner, folder in folders if owner not in used and is_persistent(folder)}
    owners = {Owner.parse(labelled[LABEL]) for labelled in labels} | {owner for owner, _ in folders}
    runs = [
        RunResources(owner, owner_state(owner), owner in used, owner in persistent)
        for owner in owners
        if owner is not None
    ]
    return sorted(runs, key=lambda run: run.owner.label)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of `prune`."""
    parser.add_argument("runs", nargs="*", metavar="RUN", help="runs to remove, as --dry-run lists them (default: all)")
    parser.add_argument("--all", action="store_true", help="also remove the clusters of `cluster create`")
    parser.add_argument("--dry-run", action="store_true", help="list the runs that left resources, and remove nothing")


def prune(client: docker.DockerClient, options: argparse.Namespace) -> int:
    """Remove the resources of the named runs, or of all runs that are certainly dead. Returns the exit status."""
    removable = []
    for run in find_run_resources(client):
        if options.runs and run.owner.run not in options.runs:
            continue
        reason = run.reason_to_keep(is_named=bool(options.runs), standing=options.all)
        if not reason:
            removable.append(run)
        elif options.runs or run.life is not OwnerState.ALIVE:
            sys.stderr.write(f"run {run.owner.run} is kept: {reason}\n")
    # A node's container that was removed by hand leaves its volume behind.
    orphans = [] if options.runs else _volumes(client, {"label": f"{LABEL}={_NODE_STORAGE}", "dangling": True})
    if not removable and not orphans:
        sys.stdout.write("nothing to clean up\n")
    # One failure does not stop the other removals.
    statuses = [_prune_run(client, run, dry_run=options.dry_run) for run in removable]
    statuses += [_prune_volume(client, volume["Name"], dry_run=options.dry_run) for volume in orphans]
    return max(statuses, default=0)


@with_engine
def prune_command(client: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    return prune(client, options)


def _prune_run(client: docker.DockerClient, run: RunResources, *, dry_run: bool) -> int:
    owner = run.owner
    state = "is gone" if run.life is OwnerState.DEAD else "is not visible from here"
    sys.stdout.write(f"run {owner.run} of process {owner.process_id}, which {state}\n")
    if dry_run:
        return 0
    try:
        removed = remove_owned(client, owner)
    except api_errors(DeadlineExceeded) as error:
        sys.stderr.write(f"run {owner.run} was not fully removed: {one_line(error)}\n")
        return 1
    sys.stdout.writelines(f"  removed {name}\n" for name in removed)
    return 0


def _prune_volume(client: docker.DockerClient, name: str, *, dry_run: bool) -> int:
    from docker.errors import APIError, NotFound

    sys.stdout.write(f"volume {name} of a node that is gone\n")
    if dry_run:
        return 0
    try:
        with contextlib.suppress(NotFound):  # another process removed it first
            client.api.remove_volume(name)
    except APIError as error:
        sys.stderr.write(f"volume {name} was not removed: {one_line(error)}\n")
        return 1
    return 0


def _volumes(client: docker.DockerClient, filters: dict[str, Any]) -> list[dict[str, Any]]:
    return client.api.volumes(filters=filters)["Volumes"] or []


def _remove_container(client: docker.DockerClient, container: dict[str, Any]) -> str:
    from docker.errors import APIError, NotFound

    def is_gone() -> Done[None] | NotYet:
        try:
            client.api.inspect_container(container["Id"])
        except NotFound:
            return Done(None)
        return NotYet("it still exists")

    name = container["Names"][0].lstrip("/")
    try:
        with contextlib.suppress(NotFound):  # another process removed it first
            client.api.remove_container(container["Id"], force=True, v=True)
    except APIError as error:
        if error.status_code != HTTPStatus.CONFLICT:
            raise
        # Another process is removing the container, and its network cannot be removed until that is done.
        wait_until(is_gone, what=f"removal of container {name} by another process", timeout=_REMOVAL_SECONDS)
    return f"container {name}"
