"""Saves the logs of a measurement's services in its results folder."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.findings import FindingKind, RunFinding, Severity
from pytest_swarm.cluster.logs.log_archive import LOGS_FOLDER, READ_SECONDS, LogArchive
from pytest_swarm.cluster.logs.swarm_logs import LoggedService, keep_logs
from pytest_swarm.cluster.services.conditions import ApiObject
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.cluster.services.service_copy import COPY_LABEL, is_twin
from pytest_swarm.cluster.services.service_spec import NAMESPACE_LABEL
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.launcher import has_local_network


class LogsFinding(FindingKind):
    """The findings about the saved logs."""

    LOGS_NOT_SAVED = Severity.NOTE, "the logs of the services were not all saved: {reason}"


def read_logs(swarm: Swarm, measured: Service, seconds: float = READ_SECONDS) -> None:
    """Add the logs of the swarm's services and of their stacks to its archive.

    Of an existing swarm, only the stack of the measured service is read: the others may belong to other teams.
    """
    services = swarm.services if has_local_network(swarm) else [measured]
    keep_logs(swarm, lambda: _with_stacks({service.id for service in services}, swarm.api.services()), seconds)


def save_logs(swarm: Swarm, measured: Service, results: Path) -> list[RunFinding]:
    """Save those logs, and the logs of what was removed earlier. Returns any failure."""
    read_logs(swarm, measured)
    return write_logs(swarm.log_archive, results, swarm.confidential)


def write_logs(archive: LogArchive, results: Path, confidential: Collection[str]) -> list[RunFinding]:
    reason = archive.save(results, confidential)
    return [LogsFinding.LOGS_NOT_SAVED(reason=reason)] if reason else []


def notes_on_logs(results: Path, failures: Sequence[RunFinding]) -> list[str]:
    """Return where the logs are, and what is missing, for a run that ends without a verdict."""
    folder = results / LOGS_FOLDER
    notes = [f"the logs of the services are in {folder}"] if folder.is_dir() else []
    return [*notes, *map(str, failures)]


def _with_stacks(ids: Collection[str], services: Sequence[ApiObject]) -> Iterator[LoggedService]:
    """Yield the services with these IDs, the others of their stacks, and the private copies of all."""

    def label(service: ApiObject, name: str) -> str | None:
        return (service["Spec"].get("Labels") or {}).get(name)

    stacks = {label(service, NAMESPACE_LABEL) for service in services if service["ID"] in ids} - {None}
    own = [service for service in services if service["ID"] in ids or label(service, NAMESPACE_LABEL) in stacks]
    specs = {service["Spec"]["Name"]: service["Spec"] for service in own}
    for service in services:
        if (original := label(service, COPY_LABEL)) in specs and not is_twin(service["Spec"]):
            yield LoggedService(service["ID"], specs[original], "copy")
        elif service["Spec"]["Name"] in specs:
            yield LoggedService(service["ID"], service["Spec"])
