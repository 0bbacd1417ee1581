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
    """One condition that a node must meet."""

    reason: str = ""
    """Swarmkit's explanation for a rejected node."""

    def admits(self, load: NodeLoad, task: Task) -> bool:
        """Whether the node passes."""

    def explain(self, nodes: int) -> str:
        """The explanation for this number of rejected nodes."""
        return f"{self.reason} on {_node_count(nodes)}"


class ReadyFilter(Filter):
    """The node is ready and its availability is active."""

    def admits(self, load: NodeLoad, task: Task) -> bool:
        return load.node.accepts_tasks

    def explain(self, nodes: int) -> str:
        return f"{_node_count(nodes)} not available for new tasks"


class ResourceFilter(Filter):
    """The node has the CPU, the memory and the generic resources that the task reserves."""

    reason = "insufficient resources"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        reservations = task.spec.reservations
        # Swarm mode accepts a reservation of a named resource, but never finds a node for it.
        return reservations is None or (load.has_resources_for(task) and not reservations.named)


class PluginFilter(Filter):
    """The node's engine has the log driver and the volume drivers. An engine that lists no log drivers accepts any."""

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
    """The image supports the node's architecture and operating system. An empty platform list matches every node."""

    reason = "unsupported platform"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        platforms = (task.spec.placement or Placement()).platforms
        if not platforms:
            return True
        platform = (_architecture(load.node.description.architecture), load.node.description.os.lower())
        return any(
            (not arch or _architecture(arch) == platform[0]) and (not system or system.lower() == platform[1])
            for arch, system in platforms
        )


class HostPortFilter(Filter):
    """No other task on the node holds one of the task's host-mode ports."""

    reason = "host-mode port already in use"

    def admits(self, load: NodeLoad, task: Task) -> bool:
        return load.host_ports.isdisjoint(host_ports(task))


class MaxReplicasFilter(Filter):
    """The node is below the service's `--replicas-max-per-node`."""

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
"""In swarmkit's order: a rejection is attributed to the first filter that fails."""


def first_failing_filter(load: NodeLoad, task: Task) -> Filter | None:
    """The first filter that rejects the node; None if the node is eligible."""
    # A plain loop, because this is the hot path: it runs for many nodes per new task.
    for each in FILTERS:
        if not each.admits(load, task):
            return each
    return None


def explain(loads: Iterable[NodeLoad], task: Task) -> str:
    """Why no node is eligible, most frequent reason first, as `docker service ps` shows it."""
    rejections = Counter(failed for load in loads if (failed := first_failing_filter(load, task)) is not None)
    ranked = sorted(rejections, key=lambda failed: (-rejections[failed], FILTERS.index(failed)))
    reasons = "; ".join(failed.explain(rejections[failed]) for failed in ranked)
    return f"no suitable node ({reasons})" if reasons else "no suitable node"


def _node_count(nodes: int) -> str:
    return f"{nodes} node{'' if nodes == 1 else 's'}"


def _architecture(name: str) -> str:
    return _ARCHITECTURES.get(name.lower(), name.lower())


def _plugins(load: NodeLoad, kind: str) -> set[str]:
    return {_without_tag(name) for of_kind, name in load.node.description.plugins if of_kind == kind}


def _log_drivers(task: Task) -> set[str]:
    driver = task.spec.log_driver
    return {_without_tag(driver.name)} - {"", "none"} if driver is not None else set()


def _volume_drivers(task: Task) -> set[str]:
    return {_without_tag(mount.volume_options.driver) for mount in task.spec.container.mounts} - {"", "local"}


def _without_tag(plugin: str) -> str:
    """Engines list a plugin with its tag; services name it without."""
    return plugin.removesuffix(":latest")
