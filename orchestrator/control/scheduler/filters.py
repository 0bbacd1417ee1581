"""Scheduling filters, one per reason. Each explains in Docker's wording why it rejected nodes."""

from collections import Counter
from collections.abc import Iterable
from typing import Protocol

from orchestrator.control.constraints import node_matches
from orchestrator.control.scheduler.node_load import NodeLoad, host_ports
from orchestrator.model.service import Placement
from orchestrator.model.task import Task

_ARCHITECTURES = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64"}


class Filter(Protocol):
    """One reason to refuse a node."""

    reason: str = ""
    """Swarmkit's words."""

    def admits(self, load: NodeLoad, task: Task) -> bool:
        """Whether the node passes."""

    def explain(self, nodes: int) -> str:
        """Why so many nodes were refused."""
        return f"{self.reason} on {_counted(nodes)}"


class ReadyFilter(Filter):
    """The node is up, and takes new tasks."""

    def admits(self, load: NodeLoad, task: Task) -> bool:
        return load.node.accepts_tasks

    def explain(self, nodes: int) -> str:
        return f"{_counted(nodes)} not available for new tasks"


class ResourceFilter(Filter):
    """The node has the CPU, the memory and the generic resources that the task reserves."""

    reason = "insufficient resources"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        wanted = task.spec.reservations
        # Swarm mode accepts a reservation of a named resource, but never finds a node for it.
        return wanted is None or (load.has_room_for(task) and not wanted.named)


class PluginFilter(Filter):
    """The node's engine has the log driver and the volume drivers. One that lists no log drivers may have any."""

    reason = "missing plugin"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        log_drivers, volume_drivers = _log_drivers(task), _volume_drivers(task)
        if log_drivers and (known := _plugins(load, "Log")) and not log_drivers <= known:
            return False
        return not volume_drivers or volume_drivers <= _plugins(load, "Volume")


class ConstraintFilter(Filter):
    """The node meets the placement constraints."""

    reason = "scheduling constraints not satisfied"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        return task.spec.placement is None or node_matches(load.node, task.spec.placement.constraints)


class PlatformFilter(Filter):
    """The image exists for the node's architecture and operating system. One without platforms fits every node."""

    reason = "unsupported platform"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        platforms = (task.spec.placement or Placement()).platforms
        if not platforms:
            return True
        here = (_architecture(load.node.description.architecture), load.node.description.os.lower())
        return any(
            (not arch or _architecture(arch) == here[0]) and (not system or system.lower() == here[1])
            for arch, system in platforms
        )


class HostPortFilter(Filter):
    """No other task on the node holds one of the task's host-mode ports."""

    reason = "host-mode port already in use"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        return load.host_ports.isdisjoint(host_ports(task))


class MaxReplicasFilter(Filter):
    """The node may take one more of the service (`--replicas-max-per-node`)."""

    def admits(self, load: NodeLoad, task: Task) -> bool:
        limit = (task.spec.placement or Placement()).max_replicas
        return not limit or load.by_service.get(task.service_id, 0) < limit

    def explain(self, nodes: int) -> str:
        return "max replicas per node limit exceed"


FILTERS: tuple[Filter, ...] = (
    ReadyFilter(),
    ResourceFilter(),
    PluginFilter(),
    ConstraintFilter(),
    PlatformFilter(),
    HostPortFilter(),
    MaxReplicasFilter(),
)
"""In swarmkit's order: a node is refused by the first that does not admit it."""


def refused_by(load: NodeLoad, task: Task) -> Filter | None:
    """The first filter that refuses the node, None when it may take the task."""
    # Every new task asks this of many nodes, so it is a plain loop.
    for each in FILTERS:
        if not each.admits(load, task):
            return each
    return None


def explain(loads: Iterable[NodeLoad], task: Task) -> str:
    """Why none of the nodes takes it, most frequent reason first, as `docker service ps` shows it."""
    refusals = Counter(refusing for load in loads if (refusing := refused_by(load, task)) is not None)
    ranked = sorted(refusals, key=lambda refusing: (-refusals[refusing], FILTERS.index(refusing)))
    reasons = "; ".join(refusing.explain(refusals[refusing]) for refusing in ranked)
    return f"no suitable node ({reasons})" if reasons else "no suitable node"


def _counted(nodes: int) -> str:
    return f"{nodes} node{'' if nodes == 1 else 's'}"


def _architecture(name: str) -> str:
    return _ARCHITECTURES.get(name.lower(), name.lower())


def _plugins(load: NodeLoad, kind: str) -> set[str]:
    return {_plain(name) for of_kind, name in load.node.description.plugins if of_kind == kind}


def _log_drivers(task: Task) -> set[str]:
    driver = task.spec.log_driver
    return {_plain(driver.name)} - {"", "none"} if driver is not None else set()


def _volume_drivers(task: Task) -> set[str]:
    return {_plain(mount.volume_options.driver) for mount in task.spec.container.mounts} - {"", "local"}


def _plain(plugin: str) -> str:
    """Engines list a plugin with its tag; services name it without."""
    return plugin.removesuffix(":latest")
