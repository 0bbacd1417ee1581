"""Deploys a planned stack on a cluster by `docker stack deploy`, the stock command in a node."""

from __future__ import annotations

import copy
import dataclasses
import io
import json
import os
import re
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.confidential import values_in_file
from pytest_swarm.cluster.leftovers import MARK, Labels, marked, note_paths, note_stack
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.service import CONVERGE_SECONDS, Service
from pytest_swarm.cluster.service_spec import NAMESPACE_LABEL
from pytest_swarm.images.services import Source, has_image
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.compose_files import BadStack
from pytest_swarm.stack.plan import StackPlan
from swarm_loadgen.masking import Mask, printable

if TYPE_CHECKING:
    import docker

__tracebackhide__ = is_expected
_FOLDER = "var/lib/swarm-stack"
_MAKE = """
kind=folder
for path; do
  if [ "$path" = -- ]; then
    kind=file
  elif [ ! -e "$path" ] && [ $kind = folder ]; then
    mkdir -p -m 777 "$path"
  elif [ ! -e "$path" ]; then
    mkdir -p "${path%/*}" && : >"$path"
    chmod 666 "$path"
    case $path in
      */acme.json) chmod 600 "$path" ;; # Traefik refuses keys that others may read
      /etc/timezone) echo Etc/UTC >"$path" ;;
    esac
  fi
done
exit 0  # what could not be made is named by the task that mounts it
"""
"""Makes folders, and after `--` files, where there are none: any service may write into them."""
_NOT_PLAIN = re.compile("[\x7f-\x84\x86-\x9f\ufffe\uffff]")
"""Characters that YAML wants escaped, and JSON does not."""
_DEPLOY = """
env -i /usr/bin/docker stack deploy --resolve-image never -c "$1/stack.json" "$2"
status=$?
rm -r "$1"
exit $status
"""
"""Deploys what is in a folder, and removes the folder. Without the node's own variables: those of the files have their
values already."""


class StackCluster(ClusterAccess, Protocol):
    """A cluster that a stack can be deployed on."""

    progress: Progress
    directory: Path
    """Its folder on this machine."""

    def service(self, name: str) -> Service:
        """The service of this name."""


class Stack(Mapping[str, Service]):
    """A stack that runs; `stack["web"]` is the service that its compose file calls web."""

    # No dict: that has an `update` of its own, which would silently update no service.

    def __init__(self, name: str, services: Mapping[str, Service]) -> None:
        self.name = name
        self._services = services

    def __getitem__(self, name: str) -> Service:
        if name not in self._services:
            raise KeyError(f"stack {self.name} has no service {name!r}: it has {', '.join(self)}")
        return self._services[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._services)

    def __len__(self) -> int:
        return len(self._services)

    def remove(self) -> None:
        """Remove its services; all else that it has made goes with the cluster, or before the next session."""
        for service in self.values():
            service.remove()


def image_sources(host: docker.DockerClient, plan: StackPlan) -> dict[str, Source]:
    """Where each image comes from: the local engine, or a folder that is built.

    Raises BadStack that names all that the plan needs and this machine lacks.
    """
    sources: dict[str, Source] = {}
    missing, problems = [], []
    for tag, wanted in plan.images.items():
        names = (wanted, *plan.other_names.get(tag, ()))
        found = next((name for name in names if has_image(host, name)), None)
        if found is not None:
            sources[tag] = found
        elif tag not in plan.builds:
            missing.append(wanted)
        elif not os.path.isfile(plan.builds[tag].file):
            problems.append(f"there is no {plan.builds[tag].file}, which the image {wanted} is built from")
        else:
            sources[tag] = plan.builds[tag]
    if len(missing) == 1:
        problems.insert(0, f"the image {missing[0]} is not in the local engine: docker pull {missing[0]}, or build it")
    elif missing:
        problems.insert(0, f"the images {', '.join(missing)} are not in the local engine: pull or build them")
    problems += plan.missing
    if problems:
        raise BadStack("; ".join([*problems, plan.hint] if plan.hint else problems))
    return sources


def deploy(cluster: StackCluster, plan: StackPlan, timeout: float = CONVERGE_SECONDS) -> Stack:
    """Deploy it and wait until every service runs; its images are in the nodes already.

    Raises BadStack with what the command refused, DeadlineExceeded, and OperationFailed for a task that cannot start.
    """
    with cluster.progress.durations.of(f"deploying {plan.name}"):
        cluster.confidential.update(plan.confidential, _values_of_secrets(plan))
        note_stack(cluster.directory, {})
        if plan.mounts or plan.empty:
            archive = _archive(plan.mounts)
            with ThreadPoolExecutor(len(cluster.nodes)) as pool:
                list(pool.map(lambda node: _furnish(node, archive, plan), cluster.nodes))
        there = {each["Name"] for each in cluster.api.networks()} if plan.networks else ()
        for network in plan.networks:
            # On a cluster that is used again, somebody may have made it already.
            if network not in there:
                cluster.api.create_network(network, driver="overlay", attachable=True, labels=MARK)
        _label_nodes(cluster, plan)
        manager = cluster.nodes[0]
        _deploy(manager, plan)
        found = cluster.api.services(filters={"label": f"{NAMESPACE_LABEL}={plan.name}"})
        names = sorted(str(each["Spec"]["Name"]) for each in found)
        services = {name.removeprefix(f"{plan.name}_"): cluster.service(name) for name in names}
        for service in services.values():
            cluster.progress(f"waiting for {service.name}")
            service.wait_converged(timeout=timeout)
        return Stack(plan.name, services)


def caveats_of(stack: Stack) -> list[str]:
    """What is not quite as the file has it though all tasks run, such as a published port where nothing listens."""
    running = [(name, task["Status"]) for name in stack for task in stack[name].tasks()]
    said = [
        f"{name}: {status['Err']}" for name, status in running if status["State"] == "running" and status.get("Err")
    ]
    return list(dict.fromkeys(said))


def _values_of_secrets(plan: StackPlan) -> Iterator[str]:
    for secret in (plan.configuration.get("secrets") or {}).values():
        if "content" in secret:
            yield from values_in_file(str(secret["content"]).encode())
        elif "file" in secret:
            yield from values_in_file(Path(secret["file"]).read_bytes())


def _furnish(node: Node, archive: bytes, plan: StackPlan) -> None:
    """Give a node what containers mount from it."""
    folders = sorted(str(each.path) for each in plan.empty if not each.is_file)
    files = [str(each.path) for each in plan.empty if each.is_file]
    note_paths(node, [*map(str, plan.mounts), *folders, *files])
    node.container.put_archive("/", archive)
    node.run_command(["sh", "-c", _MAKE, "sh", *folders, "--", *files])


def _deploy(manager: Node, plan: StackPlan) -> None:
    """Run the command on a manager, with the secrets and configs beside it; nothing of them stays on its disk."""
    plan = dataclasses.replace(plan, configuration=marked(plan.configuration))
    manager.container.put_archive("/", stack_archive(plan))
    status, output = manager.container.exec_run(["sh", "-c", _DEPLOY, "sh", f"/{_FOLDER}", plan.name])
    if status != 0:
        printed = printable(Mask.of(plan.confidential)(output.decode(errors="replace")))
        raise BadStack(f"docker stack deploy: {' '.join(printed.split())}")


def stack_archive(plan: StackPlan) -> bytes:
    """The configuration as the command reads it, and the files that it names."""
    configuration = copy.deepcopy(dict(plan.configuration))
    # With the version that Docker prints there, it would refuse its own words.
    configuration.pop("version", None)
    contents: dict[str, bytes] = {}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for number, path in enumerate(plan.payloads):
            archive.add(os.path.realpath(path), f"{_FOLDER}/{number}")
        for kind in ("secrets", "configs"):
            for key, value in (configuration.get(kind) or {}).items():
                if "content" in value:
                    name = f"{_FOLDER}/{kind}-{key}"
                    contents[name] = str(value.pop("content")).encode()
                    value["file"] = f"/{name}"
                elif "file" in value:
                    value["file"] = f"/{_FOLDER}/{plan.payloads.index(Path(value['file']))}"
        contents[f"{_FOLDER}/stack.json"] = _as_yaml(_escaped(configuration)).encode()
        for name, content in contents.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def _as_yaml(value: Any) -> str:
    """JSON that is YAML, too: Docker refuses characters that are written as two halves."""
    return _NOT_PLAIN.sub(lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))


def _escaped(value: Any) -> Any:
    """The same with every `$` doubled: variables have their values, and the command would look for them again.

    It leaves keys as they are.
    """
    if isinstance(value, str):
        return value.replace("$", "$$")
    if isinstance(value, list):
        return [_escaped(each) for each in value]
    return {key: _escaped(each) for key, each in value.items()} if isinstance(value, dict) else value


def _archive(files: Sequence[Path]) -> bytes:
    """The files and folders at their places. Raises BadStack for one that has changed since it was planned."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in files:
            try:
                # What is mounted may be a link; the links inside it stay some, as they do for a container.
                archive.add(os.path.realpath(path), str(path).lstrip("/"))
            except OSError as error:
                raise BadStack(f"{error.filename or path} cannot be copied: {error.strerror}") from None
    return buffer.getvalue()


def _label_nodes(cluster: StackCluster, plan: StackPlan) -> None:
    """Give the nodes labels that constraints ask for; several values of one are spread over the nodes."""
    values: dict[str, list[str]] = {}
    for name, value in plan.node_labels:
        values.setdefault(name, []).append(value)
    nodes = cluster.api.nodes() if values or plan.machines else []
    # Managers come first, and only they stand in for machines: what runs there may ask for one.
    nodes.sort(key=lambda node: node["Spec"]["Role"] != "manager")
    managers = sum(node["Spec"]["Role"] == "manager" for node in nodes)
    added = []
    for place in range(len(nodes)):
        own = {name: each[place % len(each)] for name, each in values.items()}
        if place < managers:
            own |= dict.fromkeys(plan.machines[place::managers], "true")
        added.append(own)
    note_stack(cluster.directory, {node["ID"]: _before(node, own) for node, own in zip(nodes, added, strict=True)})
    for node, own in zip(nodes, added, strict=True):
        spec: dict[str, Any] = node["Spec"]
        changed = {**spec, "Labels": {**(spec.get("Labels") or {}), **own}}
        cluster.api.update_node(node["ID"], node["Version"]["Index"], changed)


def _before(node: Mapping[str, Any], own: Mapping[str, str]) -> Labels:
    """What the node's labels of these names are now."""
    labels = node["Spec"].get("Labels") or {}
    return {name: labels.get(name) for name in own}
