"""Plans what a fresh cluster needs to run a stack: images, mounted files, and manually created networks and labels.

Each is found, substituted (with a note that says so) or reported as missing, before anything starts.
"""

from __future__ import annotations

import copy
import dataclasses
import os
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_swarm.analysis.stack_files import StackFiles
from pytest_swarm.analysis.volumes import StackVolumes
from pytest_swarm.cluster.compose import adaptation, traefik
from pytest_swarm.cluster.compose.capacity import (
    Capacity,
    Label,
    homes_of_labels,
    lift_constraints,
    lift_reservations,
    node_shortages,
    port_conflicts,
    scarce_resources,
)
from pytest_swarm.cluster.compose.colocation import colocate_services, stateful_services, undeclared_pins
from pytest_swarm.cluster.compose.compose_files import BadStack, Merged
from pytest_swarm.cluster.compose.hooks import owner_of
from pytest_swarm.cluster.compose.mounts import (
    Mount,
    Origin,
    adds_nothing,
    find_mount,
    is_used_inside,
    local_folders,
)
from pytest_swarm.cluster.compose.obstacles import Text, distinct
from pytest_swarm.cluster.compose.payloads import Given, plan_payloads
from pytest_swarm.cluster.compose.service_build import ServiceBuild, build_of
from pytest_swarm.cluster.compose.translation import Dependencies, note, unmounted_secrets, word_set
from pytest_swarm.cluster.engines import PublishMode
from pytest_swarm.runtime.messages import Detail
from pytest_swarm.runtime.nested import lookup

MOUNT_HINT = " (a second compose file can mount another one for the test)"
_CREATED_ON_NODES = (Origin.NODE, Origin.EMPTY_FOLDER, Origin.EMPTY_FILE)
_ONLY_OF_A_SWARM = word_set("endpoint_mode labels placement rollback_config update_config")
"""The keys of `deploy` that `docker compose up` ignores."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class StackPlan:
    """The configuration to deploy, and its prerequisites. Images are keyed by their name in the nodes."""

    name: str
    configuration: Mapping[str, Any]
    images: Mapping[str, str]
    """Each image's name in the compose file."""
    builds: Mapping[str, ServiceBuild]
    """How to build an image if the local engine lacks it."""
    mounts: tuple[Path, ...]
    """Files and folders to copy to the same path on every node."""
    payloads: tuple[Path, ...] = ()
    """The files of secrets and configs, which the manager needs only during the deploy."""
    networks: tuple[str, ...]  # external networks to create
    node_labels: tuple[Label, ...]
    label_homes: Mapping[Label, int] = dataclasses.field(default_factory=dict)
    """For each of those labels that marks a single node, that node's position."""
    notes: tuple[str, ...]
    """How the deploy differs from the compose file."""
    other_names: Mapping[str, tuple[str, ...]] = dataclasses.field(default_factory=dict)
    """Alternative image names, because older tools named built images differently."""
    empty: tuple[Mount, ...] = ()
    """Files and folders to create on the nodes that lack them."""
    missing: tuple[Text, ...] = ()
    """Unavailable prerequisites other than images. `image_sources` reports them, with the `hint`."""
    hint: str = ""
    machines: tuple[str, ...] = ()
    """Labels that each mark one node as the stand-in for a machine in a constraint."""
    on_workers: frozenset[str] = frozenset()
    """Those of the `machines` for which a worker can stand in."""
    volumes: StackVolumes = dataclasses.field(default_factory=StackVolumes)
    spread: tuple[str, ...] = ()
    """The services that cannot stay on the node with their volumes."""
    confidential: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    depends_on: Mapping[str, Dependencies] = dataclasses.field(default_factory=dict)
    one_shots: frozenset[str] = frozenset()
    """The services that the file declares to run to completion."""
    updated: Collection[str] = ()
    folder: Path = Path()
    all_services: Mapping[str, Any] = dataclasses.field(default_factory=dict, repr=False)
    """As the files declare them, including those of inactive profiles."""
    files: StackFiles = dataclasses.field(default_factory=StackFiles)
    left_out: frozenset[Path] = frozenset()
    """The folders whose content the copies of the mounts lack."""
    earlier_copies: Mapping[Path, Path] = dataclasses.field(default_factory=dict)
    """For each writable mount that this version changes, the folder of the previous version."""
    labels: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """Further labels for what the deploy creates."""
    given: Given = dataclasses.field(default_factory=dict, repr=False)
    digests: Mapping[tuple[str, str], str] = dataclasses.field(default_factory=dict, repr=False)
    """Of the secrets and configs, by kind and name."""
    stand_ins: Text = ""
    """Names the secrets with random values, which may explain a failed start."""
    caveats: tuple[Text, ...] = ()
    """What would make the update to this version fail here."""
    refusals: tuple[str, ...] = ()
    """What a real swarm would refuse about that update."""
    capacity: Capacity | None = None
    unreserved: tuple[str, ...] = ()
    """The resources whose reservations are lifted."""

    @property
    def has_swarm_settings(self) -> bool:
        return any(lookup(body, f"deploy.{key}") for body in self.all_services.values() for key in _ONLY_OF_A_SWARM)

    def volumes_on(self, nodes: int) -> StackVolumes:
        """A pin hides nothing on one node, or from a team that deploys with Compose."""
        return self.volumes if nodes > 1 and self.has_swarm_settings else dataclasses.replace(self.volumes, pins=())


def plan_stack(
    name: str,
    merged: Merged,
    publish_mode: PublishMode,
    given: Given | None = None,
    updated: Collection[str] = (),
    previous: StackPlan | None = None,
    capacity: Capacity | None = None,
) -> StackPlan:
    """Plan a stack for a cluster of this `capacity`. A `previous` plan provides that, and the `given` contents.

    The `updated` services are placed so that their new versions find the data of the old ones. The images of a
    `previous` version keep their names in the nodes. Raises BadStack if there are no services, or one has no image;
    unavailable prerequisites are listed in `missing` instead.
    """
    if previous:
        given = previous.given
        capacity = previous.capacity
    configuration = copy.deepcopy(dict(merged.configuration))
    for secret in unmounted_secrets(merged.model):
        del configuration["secrets"][secret]
    services: dict[str, Any] = configuration.get("services") or {}
    if not services:
        raise BadStack("; ".join(["the compose file has no services", *merged.notes]))
    images: dict[str, str] = {}
    builds = {}
    other_names = {}
    projects = dict.fromkeys([merged.project or name, name])
    for service, body in services.items():
        build = body.pop("build", None)
        if "image" not in body and build is None:
            raise BadStack(f"service {service} has neither an image nor a build")
        names = [f"{project}{mark}{owner_of(service)}" for project in projects for mark in "-_"]
        image = body.get("image") or names[0]
        tag = name_in_nodes(image, {**(previous.images if previous else {}), **images})
        known = None if build is None else build_of(merged, service)
        if previous and known and previous.builds.get(tag, known) != known:
            tag = image = f"{tag}-new"  # one name, built from other sources
        body["image"] = tag
        images[tag] = image
        if image == names[0]:
            other_names[tag] = tuple(names[1:])
        if known is not None:
            builds[tag] = known
    earlier_copies, kept = _keep_mounts(configuration, merged.folder, previous) if previous else ({}, [])
    left_out = _unused_folders(configuration)
    mounts, notes, missing = _mounts(configuration, left_out)
    notes = [*merged.notes, *kept, *notes, *adaptation.adapt_tasks(services)]
    notes += adaptation.adapt_full_names(name, services)
    conflicts = list(port_conflicts(services))
    notes += traefik.adapt_labels(name, configuration, merged.all_services, has_virtual_ips=publish_mode != "host")
    notes += _publish(services, publish_mode, capacity, previous)
    networks, network_notes = adaptation.adapt_networks(configuration)
    folders = {str(mount.path) for mount in mounts if mount.is_data or _is_database(mount)}
    colocation = colocate_services(services, folders, updated)
    shared = frozenset(adaptation.remote_volumes(merged.configuration))
    checkouts = [merged.folder, previous.folder] if previous else [merged.folder]
    pins = tuple(undeclared_pins(colocation.groups, services, shared, checkouts))
    placement = adaptation.adapt_placement(services, colocation.machine_of)
    one_shots = [service for service, body in services.items() if is_one_shot(body, service in merged.awaited)]
    plan = StackPlan(
        name=name,
        configuration=configuration,
        images=images,
        builds=builds,
        mounts=tuple(mount.path for mount in mounts if mount.origin is Origin.COPY),
        networks=networks,
        node_labels=placement.node_labels,
        notes=(*notes, *network_notes, *colocation.notes, *placement.notes),
        other_names=other_names,
        empty=tuple(mount for mount in mounts if mount.origin in _CREATED_ON_NODES),
        missing=tuple(distinct([*missing, *conflicts])),
        hint=merged.hint,
        machines=placement.machines,
        on_workers=placement.on_workers,
        volumes=StackVolumes(pins, shared),
        spread=colocation.spread,
        confidential=merged.confidential,
        depends_on=merged.depends_on,
        one_shots=frozenset(one_shots),
        updated=updated,
        folder=merged.folder,
        all_services=merged.all_services,
        files=StackFiles(merged.version, _declared_healthchecks(merged)),
        left_out=left_out,
        earlier_copies=earlier_copies,
    )
    return _fitted(
        _with_payloads(plan, given or {}, previous), stateful_services(services, folders), capacity, previous
    )


def _declared_healthchecks(merged: Merged) -> dict[str, list[str]]:
    declared = {}
    for service, body in merged.all_services.items():
        keys = [key for key in ("disable", "test") if lookup(body, f"healthcheck.{key}")]
        if keys:
            declared[service] = keys
    return declared


def _with_payloads(plan: StackPlan, given: Given, previous: StackPlan | None) -> StackPlan:
    payloads = plan_payloads(plan.name, dict(plan.configuration), given, previous.digests if previous else {})
    return dataclasses.replace(
        plan,
        given=given,
        payloads=tuple(dict.fromkeys(payloads.files)),
        digests=payloads.digests,
        stand_ins=payloads.stand_ins,
        missing=(*plan.missing, *payloads.missing),
        refusals=tuple(payloads.refusals),
    )


def _fitted(
    plan: StackPlan, stateful: Collection[str], capacity: Capacity | None, previous: StackPlan | None
) -> StackPlan:
    if capacity is None:
        return plan
    services = plan.configuration["services"]
    # Another decision than for the previous version would change every service.
    unreserved = previous.unreserved if previous else scarce_resources(services, capacity)
    homes = homes_of_labels(services, plan.node_labels, stateful, capacity, previous.label_homes if previous else {})
    notes = lift_constraints(services, plan.node_labels, homes, capacity) + lift_reservations(services, unreserved)
    return dataclasses.replace(
        plan,
        capacity=capacity,
        label_homes=homes,
        unreserved=unreserved,
        notes=(*plan.notes, *notes),
        missing=(*plan.missing, *node_shortages(services, capacity, in_update=False)),
        caveats=tuple(node_shortages(services, capacity, in_update=True)),
    )


def _is_database(mount: Mount) -> bool:
    return mount.origin is Origin.COPY and mount.path.suffix.lower() in (".db", ".sqlite", ".sqlite3")


def is_one_shot(body: Mapping[str, Any], is_awaited: bool) -> bool:
    return lookup(body, "deploy.replicas") != 0 and (is_awaited or str(lookup(body, "deploy.mode")).endswith("-job"))


def stack_name(folder: Path) -> str:
    """Derive a stack's name from its folder. Docker allows letters, digits, '-' and '_'."""
    return re.sub(r"[^a-z0-9_-]+", "-", folder.name.lower()).strip("-_") or "stack"


def tagged(image: str) -> str:
    """Return the image's name with a tag and without a digest, which nodes cannot resolve."""
    name, _, digest = image.partition("@")
    if ":" in name.rpartition("/")[2]:
        return name
    return f"{name}:{'as-pinned' if digest else 'latest'}"


def name_in_nodes(image: str, taken: Mapping[str, str]) -> str:
    """Return the tagged name, made unique if `taken` has that name for another digest of the same repository."""
    name = tagged(image)
    digest = image.partition("@")[2]
    if taken.get(name, image).partition("@")[2] == digest:
        return name
    return f"{name}-{digest.rpartition(':')[2][:12] or 'unpinned'}"


def _publish(
    services: Mapping[str, Any], mode: PublishMode, capacity: Capacity | None, previous: StackPlan | None
) -> list[str]:
    notes = []
    if capacity and not capacity.has_entrance:
        notes += traefik.publish_routed_ports(services, previous.configuration["services"] if previous else {})
    return notes + (_publish_on_hosts(services) if mode == "host" else [])


def _publish_on_hosts(services: Mapping[str, Any]) -> list[str]:
    """Use host-mode ports instead of Docker's routing mesh, and DNS round robin instead of virtual IPs."""
    for body in services.values():
        for port in body.get("ports") or ():
            port["mode"] = "host"
        body.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
    return []


def _keep_mounts(
    configuration: Mapping[str, Any], folder: Path, previous: StackPlan
) -> tuple[dict[Path, Path], list[str]]:
    """Give a second checkout the first one's path for each mount that it does not change.

    On a server, both versions are deployed from one folder, so their relative paths are the same. Return the
    `earlier_copies` of the plan, and notes.
    """
    mounted = {*previous.mounts, *(mount.path for mount in previous.empty)}
    kept = set[str]()
    changed = set[str]()
    earlier_copies = {}
    for _, _, entry, key in _bind_mounts(configuration):
        new = Path(entry[key])
        relative = os.path.relpath(entry[key], folder)
        if new not in mounted and (old := Path(os.path.normpath(previous.folder / relative))) in mounted:
            is_kept = adds_nothing(new, old)
            entry[key] = str(old if is_kept else new)
            (kept if is_kept else changed).add(relative)
            if not is_kept and new.is_dir() and not entry.get("read_only"):
                earlier_copies[new] = old
    shared = note("unchanged or empty in the new version's folder, so both versions share: {}", sorted(kept))
    copied = note("changed in the new version's folder, so it mounts its own copy of: {}", sorted(changed))
    return earlier_copies, [*map(Detail, shared), *copied]


def _unused_folders(configuration: Mapping[str, Any]) -> frozenset[Path]:
    """Return the repositories and virtual environments in the mounts that no service needs."""
    found = set()
    used = set()
    for _, body, entry, key in _bind_mounts(configuration):
        source = Path(os.path.normpath(entry[key]))
        used.update([source, *source.parents])
        settings = str([body.get(name) for name in ("entrypoint", "command", "environment")])
        for folder in local_folders(source):
            found.add(folder)
            if is_used_inside(folder, PurePosixPath(entry.get("target", "/"), folder.relative_to(source)), settings):
                used.add(folder)
    return frozenset(found - used)


def _mounts(configuration: Mapping[str, Any], left_out: Collection[Path]) -> tuple[list[Mount], list[str], list[str]]:
    """Return the bind mounts, notes, and a message for each unavailable mount."""
    notes = adaptation.adapt_volumes(configuration)
    missing = []
    mounts: dict[Path, Mount] = {}
    for what, body, entry, key in _bind_mounts(configuration):
        source = str(entry[key])
        mount = find_mount(source, str(entry.get("target", "")), left_out)
        if mount.origin is Origin.MISSING:
            missing.append(f"{what}: {mount.problem}")
        elif mount.origin is Origin.NO_DEVICE:
            body["volumes"] = [volume for volume in body["volumes"] if volume.get("source") != source]
            notes.append(f"{what}: nodes have no {source}, so it is not mounted")
        mounts.setdefault(mount.path, mount)
    if missing:
        missing[-1] += MOUNT_HINT
    created = [str(mount.path) for mount in mounts.values() if mount.origin in (Origin.EMPTY_FOLDER, Origin.EMPTY_FILE)]
    notes += note("not on this machine, so created empty on the nodes: {}", created)
    names = sorted({folder.name for folder in left_out})
    notes += note("not copied to the nodes, unless a service mounts it separately: {}", names)
    return list(mounts.values()), notes, missing


def _bind_mounts(configuration: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any], dict[str, Any], str]]:
    """Yield a description, the service's body, and the entry and key that hold the path on the node."""
    for service, body in configuration["services"].items():
        for volume in list(body.get("volumes") or ()):
            if volume.get("type") == "bind" and volume.get("source"):
                yield f"a volume of service {service}", body, volume, "source"
    for name, volume in (configuration.get("volumes") or {}).items():
        options = (volume or {}).get("driver_opts") or {}
        if "bind" in str(options.get("o", "")).split(",") and options.get("device"):
            yield f"the volume {name}", {"volumes": []}, options, "device"
