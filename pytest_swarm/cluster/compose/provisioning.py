"""Gives a cluster what a planned stack needs, and runs the unmodified `docker stack deploy` on a manager node."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import io
import json
import os
import re
import tarfile
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from pytest_swarm.cluster.access import ClusterAccess
from pytest_swarm.cluster.compose import written_files
from pytest_swarm.cluster.compose.capacity import homes_of_machines, labels_of_node
from pytest_swarm.cluster.compose.compose_build import build_services
from pytest_swarm.cluster.compose.compose_program import is_pulled, pull
from pytest_swarm.cluster.compose.mounts import differing_files
from pytest_swarm.cluster.compose.plan import StackPlan
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.dns.networks import names_by_key
from pytest_swarm.cluster.images.sample_service import add_file
from pytest_swarm.cluster.images.services import Source, has_image
from pytest_swarm.cluster.lifecycle.leftovers import STACK_LABELS, record_paths, record_stack, with_stack_labels
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.stack_facts import StackFacts
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.host.engine_address import engine_environment
from pytest_swarm.runtime.messages import Message
from pytest_swarm.runtime.secret_values import values_in_file
from swarm_loadgen.masking import Mask, printable

if TYPE_CHECKING:
    import docker

__tracebackhide__ = is_expected
_FOLDER = "var/lib/swarm-stack"
_CHANGED_FILES = "var/lib/swarm-stack-changed.json"
_LOCAL_FIRST = ("missing", "if_not_present")
_IMAGE_REMEDY = "run `docker login` or `docker compose build`, or leave the service out"
# Creates the missing folders and, after `--`, files, writable by any service.
_CREATE_PATHS = """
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
      */acme.json) chmod 600 "$path" ;; # Traefik rejects keys that other users can read
      /etc/timezone) echo Etc/UTC >"$path" ;;
    esac
  fi
done
exit 0  # the task that mounts a path reports if it is missing
"""
_YAML_ESCAPES = re.compile("[\x7f-\x84\x86-\x9f\ufffe\uffff]")  # must be escaped in YAML, but not in JSON
# Deploys from a folder and removes it. `env -i` hides the node's variables: the stack's are already substituted.
_DEPLOY = """
env -i "$(command -v docker)" stack deploy --resolve-image never -c "$1/stack.json" "$2"
status=$?
rm -r "$1"
exit $status
"""


class StackCluster(ClusterAccess, Protocol):
    """A cluster that a stack can be deployed on."""

    directory: Path
    host: docker.DockerClient
    network_names: dict[str, dict[str, str]]
    given_images: set[str]
    stack_facts: defaultdict[str, StackFacts]
    _until_closed: contextlib.ExitStack

    def _load_stack_images(self, images: Mapping[str, Source]) -> None: ...

    def _new_labels(self) -> dict[str, str]: ...

    def _manager(self) -> Node: ...


def image_sources(
    host: docker.DockerClient,
    plan: StackPlan,
    progress: Callable[[str], None],
    notes: Callable[[str], None] | None = None,
) -> dict[str, Source]:
    """Return each image's name in the host's engine, having pulled or built it if necessary.

    Raises BadStack, which lists everything that is missing before any build.
    """
    sources: dict[str, Source] = {}
    builds = {}
    unpulled = {}
    for tag, image in plan.images.items():
        found, reason = _find_or_pull(host, plan, tag, progress, notes or progress)
        if found:
            sources[tag] = found
        elif tag in plan.builds:
            builds[tag] = plan.builds[tag]
        else:
            unpulled[image] = reason
    problems = [
        f"there is no {build.local.file}, which the image {plan.images[tag]} is built from"
        for tag, build in builds.items()
        if build.local and not os.path.isfile(build.local.file)
    ]
    if unpulled:
        subject = (
            f"the image {', '.join(unpulled)} is" if len(unpulled) == 1 else f"the images {', '.join(unpulled)} are"
        )
        reason = next(iter(unpulled.values()))
        problems.insert(0, f"{subject} not in the local engine, and cannot be pulled ({reason}): {_IMAGE_REMEDY}")
    if problems or plan.missing:
        raise BadStack(Message.join("; ", filter(None, [*problems, *plan.missing, plan.hint])))
    return {**sources, **build_services(builds, host, engine_environment(), progress)}


def _find_or_pull(
    host: docker.DockerClient, plan: StackPlan, tag: str, progress: Callable[[str], None], notes: Callable[[str], None]
) -> tuple[str, str]:
    """Follow the image's `pull_policy`. Return its name in the host's engine, or "" and why it was not pulled."""
    image = plan.images[tag]
    build = plan.builds.get(tag)
    naming = (body for body in plan.all_services.values() if body.get("image") == image)
    body = build.declared if build else next(naming, {"image": image})
    policy = body.get("pull_policy") or "missing"
    if build and policy == "build":
        return "", "its pull_policy is build"
    local = next((name for name in (image, *plan.other_names.get(tag, ())) if has_image(host, name)), "")
    # A registry's image with a generated name is a stranger's.
    is_generated = tag in plan.other_names or body.get("image") != image
    # A build that is not plain may need secrets or keys that this machine lacks.
    is_wanted = policy not in _LOCAL_FIRST or not (local or (build and build.plain))
    if is_generated or not is_wanted or not is_pulled(body):
        if local and build:
            progress(f"using the local image {local}, as `docker compose up` does: `docker compose build` renews it")
        return local, "it needs `docker compose build`" if is_generated else f"its pull_policy is {policy}"
    reason = pull(body, engine_environment(), progress)
    if reason and local:
        notes(f"the local {image} may be stale: its pull_policy is {policy}, but it cannot be pulled ({reason})")
    return local if reason else image, reason


def provide(cluster: StackCluster, plan: StackPlan, homes: Mapping[str, str] | None = None) -> None:
    """Provide the plan's mounts, external networks and node labels. `homes` maps labels of machines to node IDs."""
    cluster.confidential.update(plan.confidential, _secret_values(plan))
    facts = cluster.stack_facts[plan.name]
    facts.is_for_compose_up = not plan.has_swarm_settings
    facts.volumes = plan.volumes_on(len(cluster.nodes))
    facts.files = plan.files
    record_stack(cluster.directory, {})
    if plan.mounts or plan.empty:
        archive = _archive(plan.mounts, plan.left_out)
        with ThreadPoolExecutor(len(cluster.nodes)) as pool:
            list(pool.map(lambda node: _provide_mounts(node, archive, plan), cluster.nodes))
    cluster.network_names[plan.name] = names_by_key(plan.configuration.get("networks") or {})
    existing = {network["Name"] for network in cluster.api.networks()} if plan.networks else ()
    for network in plan.networks:
        if network not in existing:  # a reused cluster may already have it
            cluster.api.create_network(network, driver="overlay", attachable=True, labels=STACK_LABELS)
    _label_nodes(cluster, plan, homes or {})


def share_written_files(cluster: StackCluster, plan: StackPlan, previous: StackPlan) -> None:
    """Give the plan's own copies of mounts what the previous version has written to its copies. Raises BadStack."""
    program = Path(written_files.__file__).read_text("utf-8")
    for new, old in plan.earlier_copies.items():
        changed = json.dumps(differing_files(old, new, plan.left_out | previous.left_out)).encode()
        listing = io.BytesIO()
        with tarfile.open(fileobj=listing, mode="w") as archive:
            add_file(archive, _CHANGED_FILES, changed)
        command = ["python3", "-ISc", program, str(old), str(new), f"/{_CHANGED_FILES}"]
        for node in _nodes_mounting(cluster, old):
            node.container.put_archive("/", listing.getvalue())
            if databases := json.loads(node.run_command(command)):
                raise BadStack(
                    f"each version mounts its own checkout, so they cannot share {databases[0]}, which is a SQLite "
                    "database in WAL mode: move it to a volume"
                )


def _nodes_mounting(cluster: StackCluster, folder: Path) -> list[Node]:
    node_ids = cluster.node_ids()
    used = {
        task.get("NodeID")
        for task in cluster.api.tasks()
        for mount in task["Spec"]["ContainerSpec"].get("Mounts") or ()
        if mount.get("Source") == str(folder)
    }
    return [node for node in cluster.nodes if node_ids.get(node.name) in used and not node.is_down]


def _secret_values(plan: StackPlan) -> Iterator[str]:
    for secret in (plan.configuration.get("secrets") or {}).values():
        if "content" in secret:
            yield from values_in_file(str(secret["content"]).encode())
        elif "file" in secret:
            yield from values_in_file(Path(secret["file"]).read_bytes())


def _provide_mounts(node: Node, archive: bytes, plan: StackPlan) -> None:
    folders = sorted(str(mount.path) for mount in plan.empty if not mount.is_file)
    files = [str(mount.path) for mount in plan.empty if mount.is_file]
    record_paths(node, [*map(str, plan.mounts), *folders, *files])
    node.container.put_archive("/", archive)
    node.run_command(["sh", "-c", _CREATE_PATHS, "sh", *folders, "--", *files])


def run_stack_deploy(manager: Node, plan: StackPlan, services: Mapping[str, Any]) -> None:
    """Deploy these services with the plan's networks, secrets and configs. No file stays on the manager's disk."""
    configuration = with_stack_labels({**plan.configuration, "services": services}, plan.labels)
    plan = dataclasses.replace(plan, configuration=configuration)
    manager.container.put_archive("/", stack_archive(plan))
    status, output = manager.try_command(["sh", "-c", _DEPLOY, "sh", f"/{_FOLDER}", plan.name])
    if status != 0:
        printed = printable(Mask.of(plan.confidential)(output))
        raise BadStack(f"docker stack deploy: {' '.join(printed.split())}")


def stack_archive(plan: StackPlan) -> bytes:
    """Return a tar archive of the configuration and the files that it references."""
    configuration = copy.deepcopy(dict(plan.configuration))
    # A `version` selects an older schema, with which `docker stack deploy` rejects newer keys.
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
            add_file(archive, name, content)
    return buffer.getvalue()


def _as_yaml(value: Any) -> str:
    """Return JSON that is also valid YAML. Docker rejects escaped surrogate pairs."""
    return _YAML_ESCAPES.sub(lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))


def _escaped(value: Any) -> Any:
    """Double every `$` in values (not in keys), so that `docker stack deploy` does not substitute variables again."""
    if isinstance(value, str):
        return value.replace("$", "$$")
    if isinstance(value, list):
        return [_escaped(item) for item in value]
    return {key: _escaped(item) for key, item in value.items()} if isinstance(value, dict) else value


def _archive(files: Sequence[Path], left_out: Collection[Path]) -> bytes:
    """Return a tar archive of the mounts. Raises BadStack for one that has become unreadable since planning."""

    def unless_left_out(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        # The folder itself stays, because a volume may be mounted on it.
        return None if Path("/", member.name).parent in left_out else member

    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for path in files:
            try:
                # As in a bind mount, the path itself is resolved, but symlinks inside it are kept.
                archive.add(os.path.realpath(path), str(path).lstrip("/"), filter=unless_left_out)
            except OSError as error:
                raise BadStack(f"{error.filename or path} cannot be copied: {error.strerror}") from None
    return buffer.getvalue()


def _label_nodes(cluster: StackCluster, plan: StackPlan, homes: Mapping[str, str]) -> None:
    """Add the labels that constraints require."""
    nodes = cluster.api.nodes() if plan.node_labels or plan.machines else []
    nodes.sort(key=lambda node: node["Spec"]["Role"] != "manager")
    managers = [node["ID"] for node in nodes if node["Spec"]["Role"] == "manager"]
    workers = [node["ID"] for node in nodes if node["ID"] not in managers]
    homes = {**homes_of_machines(plan.machines, plan.on_workers, managers, workers), **homes}
    previous = {}
    specs = []
    for index, node in enumerate(nodes):
        added = labels_of_node(index, plan.node_labels, plan.label_homes)
        added |= {name: "true" for name in plan.machines if homes.get(name) == node["ID"]}
        labels = node["Spec"].get("Labels") or {}
        previous[node["ID"]] = {name: labels.get(name) for name in added}
        specs.append({**node["Spec"], "Labels": labels | added})
    record_stack(cluster.directory, previous)
    for node, spec in zip(nodes, specs, strict=True):
        cluster.api.update_node(node["ID"], node["Version"]["Index"], spec)
