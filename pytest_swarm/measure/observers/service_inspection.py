"""Collects the facts that explain lost requests from a service's specification, image and running containers."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
import signal
from collections.abc import Iterable, Mapping, Set
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.causes.fixes import Form
from pytest_swarm.analysis.causes.service_facts import (
    INITS,
    PHP_FPM,
    SHELLS,
    KnownServer,
    ServiceFacts,
    TaskFacts,
    server_named,
)
from pytest_swarm.analysis.task_lifetimes import DEFAULT_STOP_SIGNAL
from pytest_swarm.cluster.image_names import tag_or_digest
from pytest_swarm.cluster.services.conditions import is_running
from pytest_swarm.cluster.services.listening_ports import listening_ports
from pytest_swarm.cluster.services.service_copy import has_writable_volume
from pytest_swarm.cluster.services.service_spec import (
    image_of,
    stack_of,
    stop_grace_seconds,
    update_policy,
)
from pytest_swarm.cluster.services.task_ports import socket_tables
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.measure.observers.unobserved import Unobserved
from pytest_swarm.runtime.nested import lookup

if TYPE_CHECKING:
    from pytest_swarm.cluster.engines import Engine
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm

_BEFORE_COMMAND = re.compile(r"-\w*c|--|[^-].*|")
"""What may precede a command: a shell's `-c`, an init's `--` or an entrypoint, but no other option."""
_CAUGHT_SIGNALS = re.compile(r"^SigCgt:\s*([0-9a-f]+)$", re.MULTILINE)


def facts_from_spec(spec: Mapping[str, Any], engine: Engine, *, is_proxied: bool) -> ServiceFacts:
    """Return the facts that the specification alone provides."""
    endpoint = spec.get("EndpointSpec") or {}
    ports = endpoint.get("Ports") or [{}]
    labels = spec.get("Labels") or {}
    facts = ServiceFacts(
        replicas=((spec.get("Mode") or {}).get("Replicated") or {}).get("Replicas", 0),
        order=update_policy(spec).order,
        parallelism=update_policy(spec).parallelism,
        has_healthcheck=False,
        target_port=ports[0].get("TargetPort", 80),
        is_proxied=is_proxied,
        # Within a stack, other services use the name from the compose file.
        name=str(spec.get("Name") or "web").removeprefix(f"{stack_of(spec)}_"),
        labels=frozenset(labels),
        container_labels=lookup(spec, "TaskTemplate.ContainerSpec.Labels") or {},
        is_dnsrr=endpoint.get("Mode") == "dnsrr",
        awaits_listening=engine.name == "orchestrator" and labels.get("swarm.readiness") != "off",
        shares_data=has_writable_volume(spec),
        has_host_ports=any(port.get("PublishMode") == "host" for port in ports),
    )
    return _with_healthcheck(facts, spec, {})


def form_of(cluster: Swarm, spec: Mapping[str, Any]) -> Form:
    """Only a local cluster has `deploy`, and a service outside a stack is taken to come from it."""
    is_of_stack = bool(stack_of(spec))
    return Form.DEPLOY if has_local_network(cluster) and not is_of_stack else Form.COMPOSE


def _with_healthcheck(facts: ServiceFacts, spec: Mapping[str, Any], image: Mapping[str, Any]) -> ServiceFacts:
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    return dataclasses.replace(facts, has_healthcheck=bool(_healthcheck_of(container, image)))


def _healthcheck_of(container: Mapping[str, Any], image: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the test from the specification, or else from the image; empty without one."""
    tests = [(source.get("Healthcheck") or {}).get("Test") for source in (container, image)]
    test = next(filter(None, tests), ["NONE"])
    return () if test[0] == "NONE" else tuple(test)


def signal_name(given: str) -> str:
    """Normalize a signal: Docker accepts `SIGQUIT`, `quit` and `3`."""
    if given.isdecimal():
        with contextlib.suppress(ValueError):
            return signal.Signals(int(given)).name
    return f"SIG{given.upper().removeprefix('SIG')}"


def add_container_facts(facts: ServiceFacts, cluster: Swarm, service: Service, unobserved: Unobserved) -> ServiceFacts:
    """Add facts from the image and a running container."""
    with unobserved.recording("container"):
        spec = service.inspect()["Spec"]
        if not has_local_network(cluster):
            image = cluster.api.inspect_image(image_of(spec))["Config"]
            server = _server_of_command(spec["TaskTemplate"]["ContainerSpec"], image)
            return _with_server(_with_healthcheck(facts, spec, image), server)
        if running := on_live_nodes(cluster, filter(is_running, service.tasks())):
            facts = _with_healthcheck(facts, spec, _container_config(cluster, running[0]))
            program, caught = _main_process(cluster, running[0])
            facts = _with_server(facts, _server_of_process(program, caught))
            facts = dataclasses.replace(facts, runs_without_shell=program not in SHELLS)
            ports = [listening_ports(tables) for task in running if (tables := socket_tables(cluster, task))]
            facts = dataclasses.replace(facts, ports=frozenset().union(*ports))
            if not service.published_ports:
                port = min(facts.ports, default=facts.target_port)
                facts = dataclasses.replace(facts, target_port=port, listens=all(ports))
    return facts


def on_live_nodes(cluster: Swarm, tasks: Iterable[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """A request to a node that a fault keeps down would hang."""
    down = {cluster.node_ids().get(node.name) for node in cluster.nodes if node.is_down}
    return [task for task in tasks if task.get("NodeID") not in down]


def _with_server(facts: ServiceFacts, server: KnownServer | None) -> ServiceFacts:
    return dataclasses.replace(facts, speaks_http=server is not PHP_FPM)  # PHP-FPM speaks FastCGI.


def declared_stop(task: Mapping[str, Any], image: Mapping[str, Any]) -> TaskFacts:
    """Return how a task is stopped, according to its specification and the configuration of its image."""
    container = task["Spec"]["ContainerSpec"]
    arguments = () if container.get("Args") or container.get("Command") else image.get("Cmd") or ()
    entrypoint = container.get("Command") or image.get("Entrypoint") or ()
    if entrypoint == [""]:  # this clears the image's
        entrypoint = ()
    return TaskFacts(
        entrypoint=(*entrypoint, *arguments),
        version=hash(json.dumps(container, sort_keys=True)),
        image=tag_or_digest(container["Image"]),
        signal=signal_name(container.get("StopSignal") or image.get("StopSignal") or DEFAULT_STOP_SIGNAL),
        grace_seconds=stop_grace_seconds({"TaskTemplate": task["Spec"]}),
        server=_server_of_command(container, image),
        healthcheck=_healthcheck_of(container, image),
    )


def inspected_stop(cluster: Cluster, task: Mapping[str, Any]) -> TaskFacts:
    """Return how a running task is stopped, according to its container and its main process."""
    program, caught = _main_process(cluster, task)
    facts = declared_stop(task, _container_config(cluster, task))
    is_behind_shell = program in SHELLS and facts.signal not in caught
    server = _server_of_process(program, caught)
    ports = frozenset(listening_ports(socket_tables(cluster, task)))
    return dataclasses.replace(facts, server=server, is_behind_shell=is_behind_shell, ports=ports)


def _server_of_command(container: Mapping[str, Any], image: Mapping[str, Any]) -> KnownServer | None:
    entrypoint = container.get("Command") or image.get("Entrypoint") or []
    argv = [*entrypoint, *(container.get("Args") or ([] if container.get("Command") else image.get("Cmd")) or [])]
    commands = [word for before, word in zip(["", *argv], argv, strict=False) if _BEFORE_COMMAND.fullmatch(before)]
    # A shell gets a whole command as one argument: `exec nginx -g 'daemon off;'`.
    programs = [word.removeprefix("exec ").partition(" ")[0].rpartition("/")[2] for word in commands]
    # `httpd` is ambiguous: BusyBox has one too.
    servers = [server_named(program) for program in programs if program != "httpd"]
    return next(filter(None, servers), None)


def _server_of_process(program: str, caught: Set[str]) -> KnownServer | None:
    server = server_named(program)
    return server if server and server.signal in caught else None


def _container_config(cluster: Cluster, task: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the container's configuration, which includes the image's."""
    container = container_of(task)
    return dict(cluster.node_of(task).client.api.inspect_container(container)["Config"])


def container_of(task: Mapping[str, Any]) -> str:
    return str(_container_status(task, "ContainerID"))


def tracked_connections(cluster: Cluster, task: Mapping[str, Any]) -> list[str]:
    """Return the lines of the task's own conntrack table."""
    command = ["nsenter", "--net", "--target", str(pid_of(task)), "conntrack", "-L", "-p", "tcp"]
    return cluster.node_of(task).run_command(command).splitlines()


def pid_of(task: Mapping[str, Any]) -> int:
    return int(_container_status(task, "PID"))


def _container_status(task: Mapping[str, Any], field: str) -> Any:
    """Raises RuntimeError if the node has not reported it."""
    if value := lookup(task, f"Status.ContainerStatus.{field}"):
        return value
    raise RuntimeError(f"the task's status has no {field}")


def _main_process(cluster: Cluster, task: Mapping[str, Any]) -> tuple[str, set[str]]:
    """Return the program that receives the stop signal, and the signals that it handles."""
    program, caught = process_of(read_proc(cluster, task, "status", "cmdline"))
    if program not in INITS:
        return program, caught
    children = read_proc(cluster, task, f"task/{pid_of(task)}/children").split()
    if not children:
        raise RuntimeError(f"{program} has no child process")
    return process_of(read_proc(cluster, task, "status", "cmdline", pid=int(children[0])))


def process_of(text: str) -> tuple[str, set[str]]:
    """Parse /proc/PID/status followed by /proc/PID/cmdline; return the program's name and the signals it handles."""
    caught = _CAUGHT_SIGNALS.search(text)
    mask = int(caught[1], 16) if caught else 0
    # Servers overwrite their command line: `nginx: master process nginx -g ...`.
    program = re.split(r"[\0 :]", text.rpartition("\n")[2])[0].rpartition("/")[2]
    return program, {member.name for member in signal.Signals if mask >> (member - 1) & 1}


def read_proc(cluster: Cluster, task: Mapping[str, Any], *files: str, pid: int | None = None) -> str:
    """Read files from /proc on the task's node, by default those of the task's main process."""
    pid = pid or pid_of(task)
    return cluster.node_of(task).run_command(["cat", *(f"/proc/{pid}/{file}" for file in files)])
