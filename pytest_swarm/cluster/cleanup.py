"""Remove what a run made, and with `pytest-swarm-cleanup` what crashed runs left behind or were told to keep."""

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

from pytest_swarm.cluster.folder import holding, is_in_use, is_standing
from pytest_swarm.host.entry_point import run_command, with_engine
from pytest_swarm.host.folders import new_folder, owned_folders, remove_folders
from pytest_swarm.host.ownership import DIRECTORY_LABEL, LABEL, Owner, OwnerState, life_of
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.signals import ending_before_interrupts
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until

if TYPE_CHECKING:
    import docker

DESCRIPTION = (
    "Remove the containers, networks, volumes and folders of clusters whose pytest is gone, kept clusters included. "
    "Clusters that something still uses are never touched. What may be in use on another machine or in another "
    "container is named and left: it is removed by its name only."
)
_NODE_STORAGE = "node-storage"
"""What the label of a volume says that has no owner but the container that it was made for."""
_PARALLEL_REMOVALS = 8
_REMOVAL_SECONDS = 60.0


def remove_owned(client: docker.DockerClient, owner: Owner) -> list[str]:
    """Remove every container, network, volume and folder with this owner's label; return their names.

    What somebody else removes meanwhile is waited for. Raises docker.errors.APIError for what the engine refuses,
    OSError for what the system does, DeadlineExceeded for a removal by others that does not end.
    """
    from docker.errors import NotFound

    filters = {"label": f"{LABEL}={owner.label}"}
    containers = client.api.containers(all=True, filters=filters)
    networks = client.api.networks(filters=filters)
    with ThreadPoolExecutor(_PARALLEL_REMOVALS) as pool:
        removed = list(pool.map(lambda item: _remove_container(client, item), containers))
    for network in networks:
        with contextlib.suppress(NotFound):
            client.api.remove_network(network["Id"])
        removed.append(f"network {network['Name']}")
    for volume in client.api.volumes(filters=filters)["Volumes"] or []:
        with contextlib.suppress(NotFound):
            client.api.remove_volume(volume["Name"], force=True)
        removed.append(f"volume {volume['Name']}")
    removed += [f"folder {folder}" for folder in remove_folders(owner)]
    return removed


@contextlib.contextmanager
def owning(
    client: docker.DockerClient, progress: Progress, *, keep: Callable[[], bool] = lambda: False
) -> Iterator[tuple[Owner, Path]]:
    """A new owner and its folder. What bears its label is removed in the end, unless `keep` says otherwise then.

    After an error all of it goes, whatever `keep` would say.
    """
    owner = Owner.current()
    directory = new_folder(owner)
    kept = False
    with holding(directory, as_owner=True):
        try:
            yield owner, directory
            kept = keep()
        finally:
            if not kept:
                progress("removing the cluster")
                with ending_before_interrupts(), progress.durations.of("removing the cluster"):
                    remove_owned(client, owner)


@dataclasses.dataclass(frozen=True)
class Remains:
    """What there is of a run, dead or not."""

    owner: Owner
    life: OwnerState
    is_in_use: bool = False
    """Some process holds the cluster."""
    is_standing: bool = False
    """`cluster create` made it to outlive its owner."""

    def reason_to_stay(self, *, is_named: bool, standing: bool) -> str:
        """Why it may not be removed now, and what would; empty when it may. `is_named`: the user named it. Pure."""
        run, process = self.owner.run, f"process {self.owner.process_id}"
        if self.life is OwnerState.ALIVE:
            return f"{process} uses it"
        if self.is_in_use:
            return "a session uses it, or it is another user's"
        if self.is_standing and not standing:
            return f"it was made to stay; remove it with: swarm-rollout cluster rm {run}"
        if self.life is OwnerState.UNKNOWN and not is_named:
            return (
                f"{process} cannot be seen from here, for it is of another machine or container, or of before a "
                f"restart; if nobody uses it, remove it with: pytest-swarm-cleanup {run}"
            )
        return ""


def find_remains(client: docker.DockerClient) -> list[Remains]:
    """Every run of which there is something, on the engine or in this machine's folders."""
    filters = {"label": LABEL}
    labels: list[dict[str, str]] = [
        item["Labels"]
        for listing in (
            client.api.containers(all=True, filters=filters),
            client.api.networks(filters=filters),
            client.api.volumes(filters=filters)["Volumes"] or [],
        )
        for item in listing
    ]
    folders = [(Owner.parse(each[LABEL]), Path(each[DIRECTORY_LABEL])) for each in labels if DIRECTORY_LABEL in each]
    folders += owned_folders()
    used = {owner for owner, folder in folders if is_in_use(folder)}
    standing = {owner for owner, folder in folders if owner not in used and is_standing(folder)}
    owners = {Owner.parse(each[LABEL]) for each in labels} | {owner for owner, _ in folders}
    return sorted(
        (Remains(owner, life_of(owner), owner in used, owner in standing) for owner in owners if owner is not None),
        key=lambda remains: remains.owner.label,
    )


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare what `prune` reads."""
    parser.add_argument(
        "runs", nargs="*", metavar="RUN", help="only these runs, as --dry-run names them (default: all)"
    )
    parser.add_argument("--all", action="store_true", help="the clusters of `cluster create` too")
    parser.add_argument("--dry-run", action="store_true", help="only say which runs left something")


def prune(client: docker.DockerClient, options: argparse.Namespace) -> int:
    """Remove what is left of runs that are gone for sure, or of those that are named; returns the exit status."""
    removable = []
    for remains in find_remains(client):
        if options.runs and remains.owner.run not in options.runs:
            continue
        reason = remains.reason_to_stay(is_named=bool(options.runs), standing=options.all)
        if not reason:
            removable.append(remains)
        elif options.runs or remains.life is not OwnerState.ALIVE:
            sys.stderr.write(f"run {remains.owner.run} is left: {reason}\n")
    storage = [] if options.runs else _abandoned_storage(client)
    if not removable and not storage:
        sys.stdout.write("nothing to clean up\n")
    # Every one is tried, whatever became of those before it.
    statuses = [_clean_up(client, each, dry_run=options.dry_run) for each in removable]
    statuses += [_remove_storage(client, name, dry_run=options.dry_run) for name in storage]
    return max(statuses, default=0)


@with_engine
def prune_command(client: docker.DockerClient, options: argparse.Namespace, progress: Progress) -> int:
    """`prune` as a command."""
    return prune(client, options)


def main(arguments: list[str] | None = None) -> int:
    """Entry point of `pytest-swarm-cleanup`; returns the exit status."""
    parser = argparse.ArgumentParser(prog="pytest-swarm-cleanup", description=DESCRIPTION)
    add_arguments(parser)
    options, silent = parser.parse_args(arguments), Progress(None)
    return run_command(lambda: prune_command(options, silent), silent, "pytest-swarm-cleanup: ")


def _clean_up(client: docker.DockerClient, remains: Remains, *, dry_run: bool) -> int:
    """Say whose remains are there and remove them; the exit status."""
    from docker.errors import DockerException

    owner = remains.owner
    fate = "is gone" if remains.life is OwnerState.DEAD else "cannot be seen from here"
    sys.stdout.write(f"run {owner.run} of process {owner.process_id}, which {fate}\n")
    if dry_run:
        return 0
    try:
        removed = remove_owned(client, owner)
    except (DockerException, OSError, DeadlineExceeded) as error:
        reason = one_line(error)
        sys.stderr.write(f"pytest-swarm-cleanup: run {owner.run} is not all gone: {reason}\n")
        return 1
    sys.stdout.writelines(f"  removed {name}\n" for name in removed)
    return 0


def _abandoned_storage(client: docker.DockerClient) -> list[str]:
    """The volumes of nodes that somebody has removed without them."""
    filters = {"label": f"{LABEL}={_NODE_STORAGE}", "dangling": True}
    return [volume["Name"] for volume in client.api.volumes(filters=filters)["Volumes"] or []]


def _remove_storage(client: docker.DockerClient, name: str, *, dry_run: bool) -> int:
    """Say that the volume is there and remove it; the exit status."""
    from docker.errors import APIError, NotFound

    sys.stdout.write(f"volume {name} of a node that is gone\n")
    if dry_run:
        return 0
    try:
        client.api.remove_volume(name)
    except NotFound:
        pass  # somebody else was faster
    except APIError as error:
        sys.stderr.write(f"pytest-swarm-cleanup: volume {name} is left: {one_line(error)}\n")
        return 1
    return 0


def _remove_container(client: docker.DockerClient, item: dict[str, Any]) -> str:
    from docker.errors import APIError, NotFound

    def gone() -> Done[None] | NotYet:
        try:
            client.api.inspect_container(item["Id"])
        except NotFound:
            return Done(None)
        return NotYet("it is there")

    name = item["Names"][0].lstrip("/")
    try:
        client.api.remove_container(item["Id"], force=True, v=True)
    except NotFound:
        pass  # somebody else was faster
    except APIError as error:
        if error.status_code != HTTPStatus.CONFLICT:
            raise
        # Somebody else is at it. Its network can be removed only when it has gone.
        wait_until(gone, what=f"removal of container {name} by others", timeout=_REMOVAL_SECONDS)
    return f"container {name}"
