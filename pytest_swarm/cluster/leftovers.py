"""What a stack leaves on a cluster that stays: it is marked or noted when it is made, and removed before the next use.

Services, networks, secrets, configs and volumes bear a label. The labels that nodes get are noted in the cluster's
folder on this machine, files and folders on each node. What somebody else has deployed stays.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import json
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.folder import read_notes
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.submission import submit
from pytest_swarm.host.engine_client import SERVICE_LABEL as SERVICE_ID_LABEL
from pytest_swarm.host.ownership import SERVICE_LABEL
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until

REMOVAL_SECONDS = 60.0
MARK = {SERVICE_LABEL: "stack"}
_NOTES = "stack.json"
"""In the cluster's folder: each node's id -> the labels that a stack has changed, as they were before."""
_NOTE_PATHS = """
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
Labels = Mapping[str, str | None]
"""Name -> value; None for one that is not there."""


def marked(original: Mapping[str, Any]) -> dict[str, Any]:
    """The configuration of a stack with our label on all that `docker stack deploy` makes of it."""
    configuration = copy.deepcopy(dict(original))
    for body in configuration["services"].values():
        _mark(body.setdefault("deploy", {}))
    # Services without a network join this one.
    configuration["networks"] = {"default": {}} | (configuration.get("networks") or {})
    for kind in ("networks", "secrets", "configs", "volumes"):
        for key, entry in (configuration.get(kind) or {}).items():
            body = configuration[kind][key] = entry or {}
            if kind == "volumes" and body.pop("external", None):
                # Each node makes it where it is missing, and would make it without a label.
                body.setdefault("name", key)
            if not body.get("external"):
                _mark(body)
    return configuration


def _mark(body: dict[str, Any]) -> None:
    body["labels"] = {**(body.get("labels") or {}), **MARK}


def note_stack(directory: Path, labels: Mapping[str, Labels]) -> None:
    """Note that there is a stack on the cluster of this folder, and the labels that it changes, by the nodes' ids."""
    noted = read_notes(directory / _NOTES)
    for node, before in labels.items():
        # What an earlier stack has found there was before that.
        noted[node] = {**before, **noted.get(node, {})}
    (directory / _NOTES).write_text(json.dumps(noted), encoding="utf-8")


def note_paths(node: Node, paths: Sequence[str]) -> None:
    """Note which of the paths are missing on the node, or empty folders there: only these can be put back."""
    node.run_command(["sh", "-c", _NOTE_PATHS, "sh", *paths])


def remove_stacks(api: Any, nodes: Sequence[Node], directory: Path) -> None:
    """Remove all that stacks have left beside their services, which are removed already.

    Raises DeadlineExceeded, RuntimeError and docker.errors.DockerException.
    """
    if not (directory / _NOTES).exists():
        return
    staying = {service["ID"] for service in api.services()}
    with ThreadPoolExecutor(len(nodes) + 1) as pool:
        # A network that is in use is refused until the nodes are done.
        others = pool.submit(_clear_swarm, api, read_notes(directory / _NOTES))
        list(pool.map(lambda node: _clear(node, staying), nodes))
        others.result()
    (directory / _NOTES).unlink()


def _clear_swarm(api: Any, noted: Mapping[str, Labels]) -> None:
    """Remove what is on no node in particular, and put the nodes' labels back."""
    marked = {"label": SERVICE_LABEL}
    _remove_all(
        "networks, secrets and configs",
        lambda: [
            *((api.remove_network, each["Id"]) for each in api.networks(filters=marked)),
            *((api.remove_secret, each["ID"]) for each in api.secrets(filters=marked)),
            *((api.remove_config, each["ID"]) for each in api.configs(filters=marked)),
        ],
    )
    _put_labels_back(api, noted)


def _clear(node: Node, staying: set[str]) -> None:
    """Remove the containers of services that are gone from a node, and then what they have left there."""
    from docker.errors import APIError

    engine = node.client.api

    def has_no_containers() -> Done[None] | NotYet:
        listing = engine.containers(all=True, filters={"label": SERVICE_ID_LABEL})
        left = [each for each in listing if each["Labels"][SERVICE_ID_LABEL] not in staying]
        for each in left:
            # Nobody waits for its last answer, and the swarm itself takes seconds.
            with contextlib.suppress(APIError):
                engine.remove_container(each["Id"], force=True, v=True)
        return NotYet(f"{len(left)} containers are left on {node.name}") if left else Done(None)

    wait_until(has_no_containers, what="the end of the last stack", timeout=REMOVAL_SECONDS)
    _remove_all(
        f"volumes of {node.name}",
        lambda: [
            (engine.remove_volume, each["Name"])
            for each in engine.volumes(filters={"label": SERVICE_LABEL})["Volumes"] or ()
        ],
    )
    node.run_command(["sh", "-c", _REMOVE_PATHS])


def _remove_all(what: str, find: Callable[[], Sequence[tuple[Callable[[str], object], str]]]) -> None:
    """Remove what is found until nothing is: what was in use a moment ago is refused, or goes later."""
    from docker.errors import APIError

    def is_empty() -> Done[None] | NotYet:
        reason = ""
        left = find()
        for remove, each in left:
            try:
                remove(each)
            except APIError as error:
                reason = str(error.explanation)
        return NotYet(reason or f"{len(left)} are left") if left else Done(None)

    wait_until(is_empty, what=f"the removal of the last stack's {what}", timeout=REMOVAL_SECONDS)


def _put_labels_back(api: Any, noted: Mapping[str, Labels]) -> None:
    def put_back(node_id: str, before: Labels) -> None:
        node = api.inspect_node(node_id)
        labels = {**(node["Spec"].get("Labels") or {}), **before}
        kept = {name: value for name, value in labels.items() if value is not None}
        api.update_node(node_id, node["Version"]["Index"], {**node["Spec"], "Labels": kept})

    for each in noted.items():
        submit(functools.partial(put_back, *each), what="change of a node's labels", timeout=REMOVAL_SECONDS)
