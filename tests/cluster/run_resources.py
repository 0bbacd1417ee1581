"""Finds a run's resources: the Docker objects with its label, and its folders."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cli.main import main
from pytest_swarm.cluster.lifecycle.cleanup import find_run_resources
from pytest_swarm.runtime.host.ownership import LABEL, PREFIX, Owner

if TYPE_CHECKING:
    import docker


def labelled(host: docker.DockerClient, run: str) -> dict[str, list[dict[str, Any]]]:
    """A run's Docker objects by kind; empty kinds are omitted."""
    filters = {"label": LABEL}
    listings = {
        "containers": host.api.containers(all=True, filters=filters),
        "networks": host.api.networks(filters=filters),
        "volumes": host.api.volumes(filters=filters)["Volumes"] or [],
    }
    mine = {
        kind: [item for item in listing if item["Labels"][LABEL].startswith(f"{run}/")]
        for kind, listing in listings.items()
    }
    return {kind: listing for kind, listing in mine.items() if listing}


def runs_of(host: docker.DockerClient, process_id: int) -> set[str]:
    """The runs of a process that have containers."""
    containers = host.api.containers(all=True, filters={"label": LABEL})
    owners = [Owner.parse(container["Labels"][LABEL]) for container in containers]
    return {owner.run for owner in owners if owner is not None and owner.process_id == process_id}


def folders(run: str) -> set[Path]:
    """The folders of a run."""
    return set(Path(tempfile.gettempdir()).glob(f"{PREFIX}{run}*"))


def find_dead_owners(client: docker.DockerClient, *, standing: bool = False) -> list[Owner]:
    """Return the owners of labelled objects and folders whose process has exited and whose cluster is unused.

    Clusters from `cluster create` are included only with `standing`.
    """
    remains = find_run_resources(client)
    return [each.owner for each in remains if not each.reason_to_keep(is_named=False, standing=standing)]


def prune(arguments: list[str]) -> int:
    """Run `swarm-rollout cluster prune`, and return its exit status."""
    return main(["cluster", "prune", *arguments])
