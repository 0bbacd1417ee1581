"""Observes whether the tasks of a service have used different copies of a volume, on different nodes."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING

from pytest_swarm.analysis.task_lifetimes import Transition
from pytest_swarm.analysis.volumes import EmptyVolume, VolumeCopy, empty_volumes
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.conditions import parse_timestamp
from pytest_swarm.cluster.services.service_spec import stack_of
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.runtime.nested import lookup

if TYPE_CHECKING:
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.observers.watched_services import WatchedService

_CHECKSUM = 'cd "$1" && { timeout 5 find . -type f -exec cksum {} + 2>/dev/null; } | sort | cksum'


def observed_empty_volumes(swarm: Swarm, service: WatchedService) -> tuple[EmptyVolume, ...]:
    """Inspect the named volumes of a service whose tasks ran on several nodes during the load."""
    mounts = lookup(service.spec, "TaskTemplate.ContainerSpec.Mounts") or ()
    volumes = [mount["Source"] for mount in mounts if mount.get("Type") == "volume" and mount.get("Source")]
    starts: dict[str, list[Transition]] = defaultdict(list)
    for transition in service.service.transitions:
        if transition.state == "running" and transition.task in service.stops:
            starts[transition.node].append(transition)
    if not (volumes and len(starts) > 1 and has_local_network(swarm)):
        return ()
    stack = stack_of(service.spec)
    shared = swarm.stack_facts[stack].volumes.shared
    found: list[EmptyVolume] = []
    with service.unobserved.recording("volumes"):
        nodes = {node_id: swarm.node(name) for name, node_id in swarm.node_ids().items()}
        for volume in volumes:
            name = volume.removeprefix(f"{stack}_")
            copies = [_copy_on(nodes[node], volume, seen) for node, seen in starts.items() if node in nodes]
            found += empty_volumes(name, copies, is_shared=name in shared)
    return tuple(found)


def _copy_on(node: Node, volume: str, starts: Sequence[Transition]) -> VolumeCopy:
    tasks = tuple(dict.fromkeys(start.task for start in starts))
    if node.is_down:  # the volume is at least as old as its first task
        return VolumeCopy(node.name, tasks, starts[0].time, None)
    inspected = node.client.api.inspect_volume(volume)
    content = node.run_command(["sh", "-c", _CHECKSUM, "sh", inspected["Mountpoint"]])
    return VolumeCopy(node.name, tasks, parse_timestamp(inspected["CreatedAt"]), content)
