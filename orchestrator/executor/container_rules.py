"""Turns a `Task` into the body of Docker's container-create call.

Pure: the same task and node always give the same body. Follows moby's `daemon/cluster/executor/container`, so that
`docker inspect` on a node shows the same as in swarm mode.
"""

import base64
import binascii
import math
from collections.abc import Callable, Sequence
from typing import Any

from orchestrator.executor.task_files_rules import mounts_of
from orchestrator.model import docker
from orchestrator.model.container import ContainerSpec, DNSConfig, HealthConfig, Mount
from orchestrator.model.container_options import Privileges, SELinuxContext, read_object
from orchestrator.model.errors import InvalidArgument
from orchestrator.model.node import NodeDescription
from orchestrator.model.resolver_settings import ResolverSettings, forwarding_options
from orchestrator.model.service import LogDriver, NetworkReference, PortConfig, TaskSpec
from orchestrator.model.task import NetworkAttachment, Task
from orchestrator.model.templates import expand_container

JSONObject = dict[str, Any]

FILES_DIRECTORY = "/run/swarm/task-files"
"""The in-memory directory for the secrets and configs of a node's tasks."""

_OPTIONS_FIELD = {"bind": "BindOptions", "volume": "VolumeOptions", "tmpfs": "TmpfsOptions"}


def bridge_network_name(network_id: str) -> str:
    """The engine's name for a cluster network's bridge, if another network has the cluster network's name."""
    return f"swarm-{network_id}"


def create_body(
    task: Task,
    node: NodeDescription,
    nameservers: tuple[str, ...] = (),
    resolv_conf: str = "",
    network_name: Callable[[str], str] = bridge_network_name,
) -> JSONObject:
    """The JSON body of `POST /containers/create` for the task on that node.

    `nameservers` come before those in the service's own DNS settings. `resolv_conf` becomes the container's
    /etc/resolv.conf; with "" the engine writes one. `network_name` returns the engine's name of a cluster network.
    Raises `InvalidArgument` when the task cannot be expressed: a bad template, malformed options.
    """
    container = expand_container(task, node)
    host_ports = task.host_mode_ports
    body: JSONObject = {
        "Image": container.image,
        "Hostname": container.hostname,
        "Env": [*container.env, *_generic_resource_env(task)],
        "User": container.user,
        "WorkingDir": container.directory,
        "Tty": container.tty,
        "OpenStdin": container.open_stdin,
        "Labels": dict(container.labels) | _system_labels(task),
        "ExposedPorts": {_port_key(port): {} for port in host_ports},
        "HostConfig": _host_config(task, container, host_ports, nameservers, resolv_conf)
        | {"NetworkMode": network_name(task.attachments[0].network_id) if task.attachments else "default"},
        "NetworkingConfig": {"EndpointsConfig": _first_endpoint(task, network_name)},
    }
    if container.args:
        body["Cmd"] = list(container.args)
    if container.command:
        body["Entrypoint"] = list(container.command)
    if container.stop_signal:
        body["StopSignal"] = container.stop_signal
    if container.stop_grace_period is not None:
        # This applies to a manual `docker stop`. The engine takes whole seconds, so the period is rounded up.
        body["StopTimeout"] = math.ceil(container.stop_grace_period)
    if container.healthcheck is not None:
        body["Healthcheck"] = _healthcheck(container.healthcheck)
    return body


def endpoint_settings(attachment: NetworkAttachment, references: Sequence[NetworkReference] = ()) -> JSONObject:
    """Docker's EndpointSettings for a network attachment, with the driver options from the spec's `references`.

    The address is always set, because the engine might allocate one that is in use on another node. Aliases are omitted
    on purpose: the engine's resolver would resolve them before the cluster's DNS server, to only this node's tasks,
    ready or not.
    """
    settings: JSONObject = {"IPAMConfig": {"IPv4Address": attachment.address}} if attachment.address else {}
    for reference in references:
        if reference.network_id == attachment.network_id and reference.driver_options:
            settings["DriverOpts"] = dict(reference.driver_options)
    return settings


def _generic_resource_env(task: Task) -> list[str]:
    """Environment variables for the task's generic resources, as in swarmkit's `genericresource.EnvFormat`."""
    by_kind: dict[str, list[str]] = {}
    for kind, value in task.assigned_generic_resources:
        by_kind.setdefault(kind, []).append(value)
    return [f"DOCKER_RESOURCE_{kind.upper()}={','.join(values)}" for kind, values in by_kind.items()]


def _system_labels(task: Task) -> dict[str, str]:
    return {
        docker.LABEL_NODE_ID: task.node_id,
        docker.LABEL_SERVICE_ID: task.service_id,
        docker.LABEL_SERVICE_NAME: task.service_name,
        docker.LABEL_TASK: "",
        docker.LABEL_TASK_ID: task.id,
        docker.LABEL_TASK_NAME: task.container_name,
    }


def _host_config(
    task: Task,
    container: ContainerSpec,
    host_ports: tuple[PortConfig, ...],
    nameservers: tuple[str, ...],
    resolv_conf: str,
) -> JSONObject:
    config: JSONObject = {
        "RestartPolicy": {"Name": "no"},
        "Mounts": [
            *(_mount(mount) for mount in container.mounts),
            *mounts_of(task, FILES_DIRECTORY),
            *_resolver_mount(container, resolv_conf),
        ],
        "PortBindings": _port_bindings(host_ports),
        "CapAdd": list(container.capability_add),
        "CapDrop": list(container.capability_drop),
        "Sysctls": dict(container.sysctls),
        "Ulimits": [{"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard} for limit in container.ulimits],
        "ReadonlyRootfs": container.read_only,
        "ExtraHosts": _extra_hosts(container.hosts),
        "OomScoreAdj": container.oom_score_adj,
        "GroupAdd": list(container.groups),
        "SecurityOpt": _security_options(container.parsed_privileges),
        **_dns(container, nameservers),
        **_resources(task.spec),
        **_log_config(task.spec.log_driver),
    }
    if container.init is not None:
        config["Init"] = container.init
    return config


def _first_endpoint(task: Task, network_name: Callable[[str], str]) -> JSONObject:
    """Engines before API 1.44 accept one network at creation; the others are connected afterwards."""
    return {network_name(item.network_id): endpoint_settings(item, task.spec.networks) for item in task.attachments[:1]}


def _port_key(port: PortConfig) -> str:
    return f"{port.target_port}/{port.protocol}"


def _port_bindings(host_ports: tuple[PortConfig, ...]) -> JSONObject:
    bindings: dict[str, list[JSONObject]] = {}
    for port in host_ports:
        host_port = str(port.published_port) if port.published_port else ""
        bindings.setdefault(_port_key(port), []).append({"HostPort": host_port})
    return bindings


def _healthcheck(check: HealthConfig) -> JSONObject:
    durations = {
        "Interval": check.interval,
        "Timeout": check.timeout,
        "StartPeriod": check.start_period,
        "StartInterval": check.start_interval,
    }
    body: JSONObject = {name: round(value * 1e9) for name, value in durations.items() if value is not None}
    if check.test:
        body["Test"] = list(check.test)
    if check.retries is not None:
        body["Retries"] = check.retries
    return body


def _mount(mount: Mount) -> JSONObject:
    body: JSONObject = {
        "Type": mount.type,
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
    }
    if mount.consistency:
        body["Consistency"] = mount.consistency
    if mount.options:
        body[_OPTIONS_FIELD.get(mount.type, "BindOptions")] = read_object(mount.options, "mount options")
    return body


def _resources(spec: TaskSpec) -> JSONObject:
    """The task's resource limits. As in swarm mode, only the scheduler uses reservations."""
    if spec.limits is None:
        return {}
    return {
        "Memory": spec.limits.memory_bytes,
        "NanoCpus": spec.limits.nano_cpus,
        # Docker treats any number below 1 as unlimited.
        "PidsLimit": max(spec.limits.pids, 0),
    }


def _dns(container: ContainerSpec, nameservers: tuple[str, ...]) -> JSONObject:
    dns = container.dns or DNSConfig()
    return {
        "Dns": [*nameservers, *dns.nameservers],
        "DnsSearch": list(dns.search),
        # The engine's embedded resolver forwards to the cluster's DNS server, so programs that query it directly also
        # resolve cluster names.
        "DnsOptions": forwarding_options(dns.options) if nameservers else list(dns.options),
    }


def resolver_settings(task: Task, nameservers: tuple[str, ...]) -> ResolverSettings:
    """The resolver settings that point a task to the cluster's DNS servers.

    They omit the service's own nameservers: libc would send queries for cluster names to those if the cluster's server
    were slow. Instead, the cluster's server forwards queries for external names to them.
    """
    dns = task.spec.container.dns or DNSConfig()
    return ResolverSettings(nameservers, dns.search, dns.options)


def _resolver_mount(container: ContainerSpec, resolv_conf: str) -> list[JSONObject]:
    if not resolv_conf or any(mount.target == docker.RESOLV_CONF for mount in container.mounts):
        return []
    return [{"Type": "bind", "Source": resolv_conf, "Target": docker.RESOLV_CONF}]


def _extra_hosts(hosts: tuple[str, ...]) -> list[str]:
    """Convert swarm mode's "address name [name...]" to the engine's "name:address". Ignores empty entries, too."""
    fields = (entry.split() for entry in hosts if entry.strip())
    return [f"{name}:{address}" for address, *names in fields for name in names]


def _log_config(driver: LogDriver | None) -> JSONObject:
    if driver is None or not (driver.name or driver.options):
        return {}
    return {"LogConfig": {"Type": driver.name, "Config": dict(driver.options)}}


def _security_options(privileges: Privileges) -> list[str]:
    """The engine's SecurityOpt list."""
    options = [*_selinux_options(privileges.selinux), *_seccomp_options(privileges)]
    if privileges.app_armor_mode == "disabled":
        options.append("apparmor=unconfined")
    if privileges.no_new_privileges:
        options.append("no-new-privileges=true")
    return options


def _selinux_options(context: SELinuxContext) -> list[str]:
    if context.disable:
        return ["label=disable"]
    fields = {"user": context.user, "role": context.role, "type": context.type, "level": context.level}
    return [f"label={name}:{value}" for name, value in fields.items() if value]


def _seccomp_options(privileges: Privileges) -> list[str]:
    if privileges.seccomp_mode == "unconfined":
        return ["seccomp=unconfined"]
    if privileges.seccomp_mode != "custom":
        return []
    try:
        profile = base64.b64decode(privileges.seccomp_profile, validate=True).decode()
    except (binascii.Error, UnicodeDecodeError, TypeError) as error:
        raise InvalidArgument("privileges: the seccomp profile is not base64-encoded text") from error
    return [f"seccomp={profile}"]
