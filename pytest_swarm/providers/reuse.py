"""One cluster for many sessions: booted by the first that asks for its name, found by its label by all later ones.

A session holds a lock on the cluster it uses (see `folder`), so that no two share one, and the clean-up leaves it
alone meanwhile.
"""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pytest_swarm.cluster.boot import (
    READY_SECONDS,
    Booted,
    BootPlan,
    BootTimes,
    docker_version,
    prepare_node,
    wait_until_ready,
)
from pytest_swarm.cluster.engines import Engine
from pytest_swarm.cluster.folder import InUse, holding
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.persistent import ClusterSpec, Found, find_all
from pytest_swarm.cluster.submission import submit
from pytest_swarm.faults.inside_node import forget_faults
from pytest_swarm.host.ownership import DIRECTORY_LABEL, SERVICE_LABEL
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    import docker


class CannotReuse(ExpectedError):
    """The cluster of that name is no use to this session; the message is one line and says what to do."""


def find(host: docker.DockerClient, wanted: ClusterSpec) -> Found | None:
    """The cluster of this name and engine, if there is one. Raises CannotReuse when it is another kind."""
    for found in find_all(host):
        likeness = found.likeness
        if likeness is None or (likeness.name, likeness.engine) != (wanted.name, wanted.engine):
            continue
        if differences := wanted.differences(likeness):
            raise CannotReuse(
                f"the cluster {wanted.name} has {', '.join(differences)}: "
                f"remove it (pytest-swarm-cleanup {found.owner.run}) or use another name"
            )
        return found
    return None


@contextlib.contextmanager
def claimed(host: docker.DockerClient, wanted: ClusterSpec) -> Iterator[Found | None]:
    """The cluster of this name and engine, held for this session; None when there is none yet.

    Raises CannotReuse when it is of another kind, or another session uses it.
    """
    with contextlib.ExitStack() as held:
        found = find(host, wanted)
        if found is not None:
            try:
                held.enter_context(holding(directory_of(found.network)))
            except InUse:
                raise CannotReuse("another session uses the cluster: wait for it, or use another name") from None
        yield found


def attach(plan: BootPlan, cluster: Found, progress: Progress) -> Booted:
    """Take up the nodes of a cluster that runs; those that have stopped are started again, and no fault stays.

    Raises CannotReuse when nodes are missing or do not come back.
    """
    from docker.errors import DockerException

    progress("taking up the cluster")
    remedy = f"remove it: pytest-swarm-cleanup {plan.owner.run}"
    nodes = _nodes(cluster)
    if len(nodes) != len(plan.names):
        raise CannotReuse(
            f"{len(plan.names) - len(nodes)} of the cluster's {len(plan.names)} nodes are missing; {remedy}"
        )
    is_over = threading.Event()
    try:
        with (
            ThreadPoolExecutor(len(nodes)) as pool,
            # After an error or Ctrl-C, the threads would go on waiting for nodes that still start.
            contextlib.ExitStack() as leaving,
        ):
            leaving.callback(is_over.set)
            list(pool.map(lambda node: revive(node, plan.engine, is_over), nodes))
        wait_until_ready(nodes[0], len(nodes), plan.managers, READY_SECONDS)
        version = docker_version(nodes[0])
    except (DeadlineExceeded, DockerException, RuntimeError, OSError) as error:
        for node in nodes:
            node.close()
        raise CannotReuse(f"the cluster does not come back: {' '.join(str(error).split())}; {remedy}") from None
    return Booted(nodes, plan.host.networks.get(cluster.network["Id"]), BootTimes(0.0, 0.0, 0.0, 0.0), version)


def revive(node: Node, engine: Engine, is_over: threading.Event) -> None:
    """What a session that was killed has left: a node that stands still or is broken inside.

    Raises DeadlineExceeded, also when `is_over` is set while the node starts.
    """
    # It was found before its last session let go of it, which may have healed it since.
    node.container.reload()
    if node.container.status == "paused":
        node.container.unpause()
    elif node.container.status != "running":
        node.container.start()
    forget_faults(node, engine.state_directory)
    # Also one that runs: a session that was interrupted while the node started has not readied it.
    prepare_node(node, engine, is_over)


def _nodes(cluster: Found) -> tuple[Node, ...]:
    """The cluster's nodes; what else its owner has, such as a load that was cut short, is removed."""
    from docker.errors import NotFound

    containers = cluster.nodes
    for container in cluster.containers:
        if container not in containers.values():
            with contextlib.suppress(NotFound):
                container.remove(force=True, v=True)
    nodes = []
    for name, container in containers.items():
        settings = container.attrs["NetworkSettings"]["Networks"][cluster.network["Name"]]
        # One that has stopped has only the address it is to get.
        address = settings["IPAddress"] or (settings.get("IPAMConfig") or {}).get("IPv4Address", "")
        nodes.append(Node(name, container, address, cluster.socket(name)))
    return tuple(nodes)


def tidy(api: Any, activate_all: Callable[[], None]) -> frozenset[str]:
    """Remove the services that tests of earlier sessions left, and let every node take tasks.

    Returns the names of the services that stay, for somebody else deployed them.
    """
    others = set()
    for service in api.services():
        if SERVICE_LABEL not in (service["Spec"].get("Labels") or {}):
            others.add(str(service["Spec"]["Name"]))
            continue
        submit(
            functools.partial(api.remove_service, service["ID"]),
            what=f"removal of {service['Spec']['Name']}",
            timeout=READY_SECONDS,
        )
    activate_all()
    return frozenset(others)


def directory_of(network: Mapping[str, Any]) -> Path:
    """The cluster's folder on this machine. Raises CannotReuse when this process cannot use it."""
    directory = Path(network["Labels"][DIRECTORY_LABEL])
    if not os.access(directory, os.W_OK | os.X_OK):
        raise CannotReuse(
            f"its folder {directory} cannot be used here: the cluster is of another machine, container or user; "
            "use another name"
        )
    return directory
