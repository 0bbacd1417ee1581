"""Tracks what a stack creates on a reused cluster, and removes it before the next session.

Services, networks, secrets, configs and volumes get a label. Node labels are recorded in the cluster's folder, and
paths on each node. Anything that was deployed by other means is left alone.
"""

from __future__ import annotations

import copy
import functools
import json
from collections.abc import Callable, Collection, Mapping, Sequence, Sized
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.lifecycle.folder import read_state
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.submission import submit
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL as SERVICE_ID_LABEL
from pytest_swarm.runtime.host.ownership import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

REMOVAL_SECONDS = 60.0
STACK_LABELS = {SERVICE_LABEL: "stack"}  # marks what a stack created
_STATE_FILE = "stack.json"  # node ID -> the original values of the labels that a stack has changed
# Lists the empty folders in `stack-filled`, and the topmost missing part of each missing path in `stack-made`.
_RECORD_PATHS = """
cd /var/lib || exit
for path; do
  if [ -d "$path" ] && [ -z "$(ls -A "$path")" ]; then
    printf '%s\\0' "$path" >>stack-filled
  elif [ ! -e "$path" ]; then
    while parent=${path%/*} && [ "$parent" ] && [ ! -e "$parent" ]; do path=$parent; done
    printf '%s\\0' "$path" >>stack-made
  fi
done
"""
_REMOVE_PATHS = """
cd /var/lib || exit
if [ -e stack-filled ]; then xargs -0 -I {} find {} -mindepth 1 -delete <stack-filled || exit; fi
if [ -e stack-made ]; then xargs -0 rm -rf <stack-made || exit; fi
rm -f stack-filled stack-made
"""
Labels = Mapping[str, str | None]  # None stands for an absent label
Removals = list[tuple[Callable[[str], object], str]]  # a function that removes a resource, and the resource's ID


def with_stack_labels(original: Mapping[str, Any], further: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return a stack's configuration with our label on everything that `docker stack deploy` creates from it."""
    configuration = copy.deepcopy(dict(original))
    for body in configuration["services"].values():
        _add_labels(body.setdefault("deploy", {}), {})
    # Services without a network join this one.
    configuration["networks"] = {"default": {}} | (configuration.get("networks") or {})
    for kind in ("networks", "secrets", "configs", "volumes"):
        for key, entry in (configuration.get(kind) or {}).items():
            body = configuration[kind][key] = entry or {}
            if kind == "volumes" and body.pop("external", None):
                # Each node creates a missing external volume, and would do so without the label.
                body.setdefault("name", key)
            if not body.get("external"):
                _add_labels(body, further or {})
    return configuration


def _add_labels(body: dict[str, Any], further: Mapping[str, str]) -> None:
    body["labels"] = {**(body.get("labels") or {}), **STACK_LABELS, **further}


def record_stack(directory: Path, labels: Mapping[str, Labels]) -> None:
    """Record that the cluster has a stack, and the original values of the node labels that it changes, by node ID."""
    originals = read_state(directory / _STATE_FILE)
    for node_id, before in labels.items():
        # The values that an earlier stack recorded are the original ones.
        originals[node_id] = {**before, **originals.get(node_id, {})}
    (directory / _STATE_FILE).write_text(json.dumps(originals), encoding="utf-8")


def record_paths(node: Node, paths: Sequence[str]) -> None:
    """Record which of the paths are missing or empty folders on the node: only those can be restored."""
    node.run_command(["sh", "-c", _RECORD_PATHS, "sh", *paths])


def remove_stacks(api: Any, nodes: Sequence[Node], directory: Path) -> None:
    """Remove what stacks have left behind, after their services were removed.

    Raises DeadlineExceeded, RuntimeError and docker.errors.DockerException.
    """
    if not (directory / _STATE_FILE).exists():
        return
    remaining_services = {service["ID"] for service in api.services()}
    with ThreadPoolExecutor(len(nodes) + 1) as pool:
        # A network cannot be removed until the nodes have removed its containers.
        swarm_cleared = pool.submit(_clear_swarm, api, read_state(directory / _STATE_FILE))
        list(pool.map(lambda node: _clear_node(node, remaining_services), nodes))
        swarm_cleared.result()
    (directory / _STATE_FILE).unlink()


def _clear_swarm(api: Any, original_labels: Mapping[str, Labels]) -> None:
    """Remove the swarm-wide resources and restore the node labels."""

    def restore_labels(node_id: str, originals: Labels) -> None:
        node = api.inspect_node(node_id)
        merged = {**(node["Spec"].get("Labels") or {}), **originals}
        labels = {name: value for name, value in merged.items() if value is not None}
        api.update_node(node_id, node["Version"]["Index"], {**node["Spec"], "Labels": labels})

    remove_swarm_resources(api, SERVICE_LABEL)
    for node_id, originals in original_labels.items():
        restore = functools.partial(restore_labels, node_id, originals)
        submit(restore, what="change of a node's labels", timeout=REMOVAL_SECONDS)


def _clear_node(node: Node, remaining_services: set[str]) -> None:
    """Remove the containers of removed services from a node, then their volumes and paths."""
    api = node.client.api

    def containers() -> Removals:
        # No client needs a graceful shutdown here, and the swarm would take seconds to remove them.
        remove = functools.partial(api.remove_container, force=True, v=True)
        found = api.containers(all=True, filters={"label": SERVICE_ID_LABEL})
        return [
            (remove, container["Id"])
            for container in found
            if container["Labels"][SERVICE_ID_LABEL] not in remaining_services
        ]

    remove_all(f"containers on {node.name}", containers)
    remove_volumes(node, SERVICE_LABEL)
    remove_paths(node)


def remove_swarm_resources(api: Any, label: str, kept_ids: Collection[str] = ()) -> None:
    """Remove the networks, secrets and configs that have the label."""
    filters = {"label": label}

    def resources() -> Removals:
        found: Removals = [
            *((api.remove_network, network["Id"]) for network in api.networks(filters=filters)),
            *((api.remove_secret, secret["ID"]) for secret in api.secrets(filters=filters)),
            *((api.remove_config, config["ID"]) for config in api.configs(filters=filters)),
        ]
        return [(remove, identifier) for remove, identifier in found if identifier not in kept_ids]

    remove_all("networks, secrets and configs", resources)


def remove_volumes(node: Node, label: str, kept_names: Collection[str] = ()) -> None:
    """Remove a node's volumes that have the label."""
    api = node.client.api

    def volumes() -> Removals:
        found = api.volumes(filters={"label": label})["Volumes"] or ()
        return [(api.remove_volume, volume["Name"]) for volume in found if volume["Name"] not in kept_names]

    remove_all(f"volumes on {node.name}", volumes)


def remove_paths(node: Node) -> None:
    """Remove the bind-mounted files and folders that were copied to a node, or created there."""
    node.run_command(["sh", "-c", _REMOVE_PATHS])


def remove_all(what: str, find: Callable[[], Removals]) -> None:
    """Retry until `find` returns nothing. A resource that cannot be removed yet does not hold up the others."""
    from docker.errors import APIError

    def remove_found() -> Removals:
        refusal = None
        for remove, identifier in (found := find()):
            try:
                remove(identifier)
            except APIError as error:
                refusal = error
        if refusal is not None:
            raise refusal
        return found

    repeat_removal(what, remove_found)


def repeat_removal(what: str, remove: Callable[[], Sized], timeout: float = REMOVAL_SECONDS) -> None:
    """Repeat until `remove` finds nothing: removing a resource that was just in use fails, or takes effect later."""
    from docker.errors import APIError

    def attempt() -> Done[None] | NotYet:
        try:
            found = remove()
        except APIError as error:
            return NotYet(str(error.explanation))
        return NotYet(f"{len(found)} still to remove") if found else Done(None)

    wait_until(attempt, what=f"the removal of the {what}", timeout=timeout)
