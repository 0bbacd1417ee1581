"""Observes whether a second task of a service would do harm, and which settings replaced its task."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.single_instances import harm_of_second_task
from pytest_swarm.cluster.services.service_spec import image_of, ports_of, update_policy
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.service_inspection import container_of
from pytest_swarm.runtime.nested import lookup

if TYPE_CHECKING:
    from pytest_swarm.analysis.causes.service_facts import ServiceFacts
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.observers.watched_services import WatchedService

LOCKED_FILES = """
locked() { for pid; do grep -ls '^lock:.* WRITE ' /proc/$pid/fdinfo/*; done; }
for info in $(locked "$@" | head -n 10); do
  sleep 0.2; grep -qs '^lock:.* WRITE ' $info && readlink ${info%info/*}/${info##*/}
done
echo
"""
"""A script that prints the files on which its processes keep an exclusive lock for longer than a transaction."""
_COMPOSE_KEYS = {
    "Args": "command",
    "Command": "entrypoint",
    "Dir": "working_dir",
    "Env": "environment",
    "ForceUpdate": "a forced update",
    "Hosts": "extra_hosts",
    "LogDriver": "logging",
    "Mounts": "volumes",
    "RestartPolicy": "restart_policy",
    "StopGracePeriod": "stop_grace_period",
    "StopSignal": "stop_signal",
}
"""Most other fields of a task's template are their Compose key in lower case."""
_IMAGE_LABEL = "com.docker.stack.image"


def observed_harm(swarm: Swarm, service: WatchedService, facts: ServiceFacts) -> str:
    """A service with several replicas already runs a second task."""
    if facts.replicas > 1:
        return ""
    container = service.spec["TaskTemplate"]["ContainerSpec"]
    commands = [*facts.newest.entrypoint, *(container.get("Args") or ())]
    locked: list[str] = []
    if has_local_network(swarm) and service.running and not facts.is_removed:
        with service.unobserved.recording("processes"):
            task = service.running[0]
            node = swarm.node_of(task)
            processes = node.client.api.top(container_of(task), "-e -o pid,args")["Processes"] or ()
            commands += [command for _, command in processes]
            if facts.shares_data:
                files = node.run_command(["sh", "-c", LOCKED_FILES, "sh", *(pid for pid, _ in processes)])
                locked = _in_volumes(files.splitlines(), container["Mounts"])
    return harm_of_second_task(image_of(service.spec), facts.ports, commands, list(map(facts.redact, locked)))


def changed_settings(before: Mapping[str, Any], after: Mapping[str, Any]) -> tuple[str, ...]:
    """Name the differences between two specifications that replace the tasks. Their values may be secret."""
    old = _template_of(before)
    new = _template_of(after)
    changed = [field for field in old | new if old.get(field) != new.get(field)]
    return tuple(sorted(_COMPOSE_KEYS.get(field, field.lower()) for field in changed))


def deploy_changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> tuple[str, ...]:
    """Name the differences between two specifications in how the service is updated and reached."""
    old = _deploy_settings(before)
    new = _deploy_settings(after)
    return tuple(key for key in old if old[key] != new[key])


def _deploy_settings(spec: Mapping[str, Any]) -> dict[str, object]:
    labels = dict(spec.get("Labels") or {})
    labels.pop(_IMAGE_LABEL, None)
    return {
        "replicas": spec.get("Mode"),
        "update_config": update_policy(spec),
        "endpoint": (lookup(spec, "EndpointSpec.Mode") or "vip", ports_of(spec)),
        "labels": (labels, lookup(spec, "TaskTemplate.ContainerSpec.Labels") or {}),
    }


def _template_of(spec: Mapping[str, Any]) -> dict[str, Any]:
    template = spec["TaskTemplate"]
    fields = template | template["ContainerSpec"]
    return {field: value for field, value in fields.items() if value and field != "ContainerSpec"}


def _in_volumes(files: Sequence[str], mounts: Sequence[Mapping[str, Any]]) -> list[str]:
    """Each task has its own tmpfs and anonymous volumes."""
    targets = [mount["Target"] for mount in mounts if mount.get("Source")]
    return [file for file in files if any(map(PurePosixPath(file).is_relative_to, targets))]
