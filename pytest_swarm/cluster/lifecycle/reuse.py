"""Shares a named cluster between sessions: the first one boots it, and later ones find it by its label.

A session locks the cluster (see `cluster.folder`), so that no other session uses it and no cleanup removes it.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.faults.inside_node import undo_leftover_faults
from pytest_swarm.cluster.lifecycle import boot
from pytest_swarm.cluster.lifecycle.boot import Booted, BootPlan, BootTimes, prepare_node
from pytest_swarm.cluster.lifecycle.folder import InUse, lock_cluster
from pytest_swarm.cluster.lifecycle.link import RELAY_NAME, Link
from pytest_swarm.cluster.lifecycle.persistent import ClusterInfo, ClusterSpec, find_all
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.submission import api_errors, submit
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL, SERVICE_LABEL
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded, cancellable_pool

if TYPE_CHECKING:
    import docker


class CannotReuse(ExpectedError):
    """This session cannot use the cluster with that name."""


def find(host: docker.DockerClient, wanted: ClusterSpec) -> ClusterInfo | None:
    """Return the cluster with this name and engine, if any. Raises CannotReuse if its other properties differ."""
    for found in find_all(host):
        spec = found.spec
        if spec is None or (spec.name, spec.engine) != (wanted.name, wanted.engine):
            continue
        if differences := wanted.differences(spec):
            raise CannotReuse(
                f"the cluster {wanted.name} has {', '.join(differences)}: "
                f"remove it (swarm-rollout clean {found.owner.run}) or use another name"
            )
        return found
    return None


@contextlib.contextmanager
def claimed(host: docker.DockerClient, wanted: ClusterSpec) -> Iterator[ClusterInfo | None]:
    """Yield the result of `find`, locked for this session. Raises CannotReuse if another session has the lock."""
    with contextlib.ExitStack() as stack:
        found = find(host, wanted)
        if found is not None:
            try:
                stack.enter_context(lock_cluster(directory_of(found.network)))
            except InUse:
                raise CannotReuse("another session uses the cluster: wait for it, or use another name") from None
        yield found


def attach(plan: BootPlan, cluster: ClusterInfo, progress: Progress) -> Booted:
    """Connect to a cluster's nodes, restart stopped ones, and clear all faults. Raises CannotReuse if that fails."""
    progress("attaching to the cluster")
    if missing := len(plan.names) - len(cluster.nodes):
        raise CannotReuse(f"{missing} of the cluster's {len(plan.names)} nodes are missing; {_remedy(plan)}")
    _remove_loads(cluster)
    with contextlib.ExitStack() as on_failure:
        link = on_failure.enter_context(contextlib.closing(Link(plan.host, plan.image, plan.owner, plan.names)))
        nodes = tuple(on_failure.enter_context(contextlib.closing(_node(cluster, name, link))) for name in plan.names)
        try:
            with cancellable_pool(len(nodes)) as (pool, cancelled):
                list(pool.map(lambda node: revive(node, plan.engine, cancelled), nodes))
            version = boot.docker_version(nodes[0])
        except api_errors(DeadlineExceeded, RuntimeError) as error:
            raise does_not_recover(plan, error) from None
        network = plan.host.networks.get(cluster.network["Id"])
        on_failure.pop_all()
    return Booted(nodes, network, BootTimes(0.0, 0.0, 0.0, 0.0), version, link)


def does_not_recover(plan: BootPlan, error: Exception) -> CannotReuse:
    return CannotReuse(f"the cluster does not recover: {one_line(error)}; {_remedy(plan)}")


def _remedy(plan: BootPlan) -> str:
    return f"remove it: swarm-rollout clean {plan.owner.run}"


def revive(node: Node, engine: Engine, cancelled: threading.Event) -> None:
    """Recover a node that a killed session left paused, stopped or faulty. Raises as `prepare_node` does."""
    # The container was listed before we had the lock, and the previous session may have healed it since.
    node.container.reload()
    if node.container.status == "paused":
        node.container.unpause()
    elif node.container.status != "running":
        node.container.start()
    undo_leftover_faults(node, engine.state_directory)
    # A running node needs this too, if a session was interrupted while the node was starting.
    prepare_node(node, engine, cancelled)


def _remove_loads(cluster: ClusterInfo) -> None:
    """Remove the containers of an interrupted session. A relay removes itself, unless `cluster env` still uses it."""
    from docker.errors import NotFound

    relay = cluster.owner.name_of(RELAY_NAME)
    for container in cluster.containers:
        if container not in cluster.nodes.values() and not container.name.startswith(relay):
            with contextlib.suppress(NotFound):
                container.remove(force=True, v=True)


def _node(cluster: ClusterInfo, name: str, link: Link) -> Node:
    container = cluster.nodes[name]
    settings = container.attrs["NetworkSettings"]["Networks"][cluster.network["Name"]]
    # A stopped container has only its configured address.
    address = settings["IPAddress"] or (settings.get("IPAMConfig") or {}).get("IPv4Address", "")
    link.serve_node(name, cluster.socket(name))
    return Node(name, container, address, cluster.socket(name), link)


def tidy(api: Any, activate_all: Callable[[], None]) -> frozenset[str]:
    """Remove the services of earlier sessions and activate all nodes. Returns the names of all other services."""
    others = set()
    for service in api.services():
        name = str(service["Spec"]["Name"])
        if SERVICE_LABEL in (service["Spec"].get("Labels") or {}):
            remove = functools.partial(api.remove_service, service["ID"])
            submit(remove, what=f"removal of {name}", timeout=boot.READY_SECONDS)
        else:
            others.add(name)
    activate_all()
    return frozenset(others)


def directory_of(network: Mapping[str, Any]) -> Path:
    """Return the cluster's folder on this machine. Raises CannotReuse if this process cannot write to it."""
    directory = Path(network["Labels"][DIRECTORY_LABEL])
    if not os.access(directory, os.W_OK | os.X_OK):
        raise CannotReuse(
            f"its folder {directory} is not accessible: the cluster belongs to another machine, container or user; "
            "use another name"
        )
    return directory
