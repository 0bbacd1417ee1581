"""What a stack needs before a fresh cluster can run it, from its merged configuration.

A cluster has none of what lies around on the machine where the compose file was written: images, files that are mounted
into containers, networks and labels that somebody made by hand. Here each is found, replaced with a note, or named as
missing: all of it at once, before anything starts.
"""

from __future__ import annotations

import copy
import dataclasses
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.engines import PublishMode, why_missing
from pytest_swarm.images.services import Build
from pytest_swarm.stack.adaptation import (
    adapt_networks,
    adapt_placement,
    adapt_tasks,
    adapt_volumes,
    doubts_of_proxies,
    one_machine_each,
)
from pytest_swarm.stack.compose_files import BadStack, Merged
from pytest_swarm.stack.mounts import Mount, Origin, find_mount, find_payload
from pytest_swarm.stack.translation import words

_OF_DIGEST = "as-pinned"
"""The tag of an image that the file names by its digest alone: nodes cannot look that up."""
_OF_ANY_BUILD = words("args cache_from cache_to context dockerfile labels no_cache platforms pull tags target")
"""What the local engine's own builder knows of `build`, or can do without."""


@dataclasses.dataclass(frozen=True)
class StackPlan:
    """`configuration` is what is deployed; the rest has to be there before."""

    name: str
    configuration: Mapping[str, Any]
    images: Mapping[str, str]
    """Name in the nodes -> how the compose file calls it."""
    builds: Mapping[str, Build]
    """Name in the nodes -> what it can be built from, where the local engine lacks it."""
    mounts: tuple[Path, ...]
    """Files and folders that every node needs at the same place."""
    payloads: tuple[Path, ...]
    """What secrets and configs are made of: the manager needs it, while the stack is deployed."""
    networks: tuple[str, ...]
    """Networks that are made for it, because it says that they are there."""
    node_labels: tuple[tuple[str, str], ...]
    notes: tuple[str, ...]
    """What is done differently from what the file says, a sentence each."""
    other_names: Mapping[str, tuple[str, ...]] = dataclasses.field(default_factory=dict)
    """Name in the nodes -> what the image may be called as well: older tools named it otherwise."""
    empty: tuple[Mount, ...] = ()
    """Files and folders that are made on the nodes where they lack them."""
    missing: tuple[str, ...] = ()
    """What cannot be had, besides images; `image_sources` refuses the plan for it."""
    hint: str = ""
    """What may be the reason for that."""
    machines: tuple[str, ...] = ()
    """Labels that one node each gets: it stands in for a machine that a constraint names."""
    confidential: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    """As in Merged."""


def plan_stack(
    name: str,
    merged: Merged,
    publish_mode: PublishMode,
    given: Mapping[str, Path] | None = None,
    updated: str = "",
) -> StackPlan:
    """Work out what the stack needs. `given` are files for external secrets and configs, by their names.

    The new version of the `updated` service finds the data of the old one.
    Raises BadStack for a file that names no services; what cannot be had is in the plan's `missing`.
    """
    configuration = copy.deepcopy(dict(merged.configuration))
    services: dict[str, Any] = configuration.get("services") or {}
    if not services:
        raise BadStack("; ".join(["the compose file has no services", *merged.notes]))
    images: dict[str, str] = {}
    builds, other_names = {}, {}
    for service, body in services.items():
        build = body.pop("build", None)
        if "image" not in body and build is None:
            raise BadStack(f"service {service} has neither an image nor a build")
        project = merged.project or name
        names = [f"{each}{mark}{service}" for each in dict.fromkeys([project, name]) for mark in "-_"]
        wanted = body.get("image") or names[0]
        body["image"] = tag = name_in_nodes(wanted, images)
        images[tag] = wanted
        if wanted == names[0]:
            other_names[tag] = tuple(names[1:])
        if build is not None and (known := _build(build)) is not None:
            builds[tag] = known
    mounts, notes, missing = _mounts(configuration)
    notes = [*merged.notes, *notes, *adapt_tasks(services), *doubts_of_proxies(services)]
    notes += _publish_on_hosts(services) if publish_mode == "host" else []
    networks, changes = adapt_networks(configuration)
    notes += changes
    folders = {str(each.path) for each in mounts if each.is_data}
    machine_of, changes = one_machine_each(configuration, folders, updated)
    notes += changes
    node_labels, machines, changes = adapt_placement(services, machine_of)
    notes += changes
    payloads, without = _payloads(configuration, given or {})
    return StackPlan(
        name,
        configuration,
        images,
        builds,
        tuple(each.path for each in mounts if each.origin is Origin.COPY),
        payloads,
        networks,
        node_labels,
        tuple(notes),
        other_names,
        tuple(each for each in mounts if each.origin in (Origin.NODE, Origin.EMPTY_FOLDER, Origin.EMPTY_FILE)),
        tuple(dict.fromkeys([*missing, *without])),
        merged.hint,
        machines,
        merged.confidential,
    )


def stack_name(folder: Path) -> str:
    """What a stack is called whose files are in this folder: Docker takes letters, digits, '-' and '_'."""
    return re.sub(r"[^a-z0-9_-]+", "-", folder.name.lower()).strip("-_") or "stack"


def tagged(image: str) -> str:
    """The image's name with a tag and without a digest, as nodes can have it."""
    name, _, digest = image.partition("@")
    if ":" in name.rpartition("/")[2]:
        return name
    return f"{name}:{_OF_DIGEST if digest else 'latest'}"


def name_in_nodes(image: str, taken: Mapping[str, str]) -> str:
    """The image's tagged name, made unique if `taken` has that name for another digest of the same repository."""
    name, digest = tagged(image), image.partition("@")[2]
    if taken.get(name, image).partition("@")[2] == digest:
        return name
    return f"{name}-{digest.rpartition(':')[2][:12] or 'unpinned'}"


def _build(settings: Mapping[str, Any]) -> Build | None:
    """What is built, if any engine can; what needs more has to be built by its own tool."""
    context = str(settings["context"])
    if set(settings) - _OF_ANY_BUILD or "://" in context or context.startswith("git@"):
        return None
    return Build(
        Path(context),
        str(settings.get("dockerfile") or "Dockerfile"),
        {key: value for key, value in (settings.get("args") or {}).items() if value is not None},
        str(settings.get("target") or ""),
    )


def _publish_on_hosts(services: Mapping[str, Any]) -> list[str]:
    """Let ports answer without Docker's routing mesh, and names without its virtual addresses."""
    published = []
    for service, body in services.items():
        for port in body.get("ports") or ():
            port["mode"] = "host"
        if body.get("ports"):
            published.append(service)
        body.setdefault("deploy", {})["endpoint_mode"] = "dnsrr"
    names = " and ".join(published) or "no service"
    return [
        f"{why_missing()}, so Docker's routing mesh cannot answer: {names} publishes in host mode; a proxy that looks "
        "a name up once loses requests here that it would not lose on your servers"
    ]


def _payloads(configuration: Mapping[str, Any], given: Mapping[str, Path]) -> tuple[tuple[Path, ...], list[str]]:
    """The files of secrets and configs, and what is wrong with them."""
    files, missing = [], []
    for kind in ("secrets", "configs"):
        external = []
        for key, value in (configuration.get(kind) or {}).items():
            what = f"the {kind[:-1]} {key}"
            name = value.get("name") or key
            if value.get("external") and (file := given.get(name, given.get(key))):
                value.pop("external")
                value["file"] = str(file.absolute())
            if value.get("external"):
                external.append(key)
            elif value.get("driver"):
                missing.append(f"{what} needs the driver {value['driver']}, which a fresh cluster lacks")
            elif "file" in value:
                if problem := find_payload(Path(value["file"])):
                    missing.append(f"{what}: {problem}")
                files.append(Path(value["file"]))
        if external:
            example = ", ".join(f"{key}: {{file: ./{key}}}" for key in external)
            missing.append(
                f"external {kind}, which a fresh cluster has none of: {', '.join(external)} "
                f"(for the test, give them files: --{kind[:-1]} {external[0]}=FILE, or in a second compose file "
                f"{kind}: {{{example}}})"
            )
    return tuple(dict.fromkeys(files)), missing


def _mounts(configuration: Mapping[str, Any]) -> tuple[list[Mount], list[str], list[str]]:
    """What containers mount from their nodes, with notes, and what cannot be had of it."""
    notes, missing = adapt_volumes(configuration), []
    mounts: dict[Path, Mount] = {}
    for what, body, source, target in _mounted(configuration):
        mount = find_mount(source, target)
        if mount.origin is Origin.MISSING:
            missing.append(f"{what}: {mount.problem}")
        elif mount.origin is Origin.NO_DEVICE:
            body["volumes"] = [each for each in body["volumes"] if each.get("source") != source]
            notes.append(f"{what}: nodes have no {source}, and so it is not mounted")
        mounts.setdefault(mount.path, mount)
    if missing:
        missing[-1] += " (a second compose file can mount another one for the test)"
    made = [str(each.path) for each in mounts.values() if each.origin in (Origin.EMPTY_FOLDER, Origin.EMPTY_FILE)]
    if made:
        notes.append(f"the nodes get empty ones of what this machine lacks: {', '.join(made)}")
    return list(mounts.values()), notes, missing


def _mounted(configuration: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any], str, str]]:
    """What mounts it, the service's body, the path on the node and that in the container."""
    for service, body in configuration["services"].items():
        for volume in list(body.get("volumes") or ()):
            if volume.get("type") == "bind" and volume.get("source"):
                yield f"a volume of service {service}", body, volume["source"], str(volume.get("target", ""))
    for name, volume in (configuration.get("volumes") or {}).items():
        options = (volume or {}).get("driver_opts") or {}
        if "bind" in str(options.get("o", "")).split(",") and options.get("device"):
            yield f"the volume {name}", {"volumes": []}, str(options["device"]), ""
