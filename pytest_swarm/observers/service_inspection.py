"""What is known of a service beside its requests: by its specification, its image and its running containers."""

from __future__ import annotations

import contextlib
import dataclasses
import re
import signal
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.healthchecks import Command, checks_of
from pytest_swarm.analysis.service_facts import INITS, SHELLS, ServiceFacts, server_named
from pytest_swarm.cluster.conditions import is_running
from pytest_swarm.cluster.service_spec import NAMESPACE_LABEL, image_of, stop_grace_seconds, update_policy
from pytest_swarm.host.engine_client import engine_errors
from pytest_swarm.load.launcher import has_local_network

if TYPE_CHECKING:
    from pytest_swarm.cluster.engines import Engine
    from pytest_swarm.cluster.node import Node
    from pytest_swarm.cluster.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.providers.local import Cluster

_CANNOT_RUN = (126, 127, 128)
"""What an engine says of a command that the container does not have."""
_LISTENS = "0A"
_LOOPBACK = "7F"
_CHECK_SECONDS = 5.0
_ALL_CHECKS_SECONDS = 20.0
_BEGINS_COMMAND = re.compile(r"-\w*c|--|[^-].*|")
"""What may stand before a command: a shell's `-c`, an init's `--`, an entrypoint. An option's value is no command."""
_CAUGHT = re.compile(r"^SigCgt:\s*([0-9a-f]+)$", re.MULTILINE)


def facts_of(spec: Mapping[str, Any], engine: Engine, *, is_proxied: bool) -> ServiceFacts:
    """What the service's specification says that its losses may come from."""
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    endpoint = spec.get("EndpointSpec") or {}
    ports = endpoint.get("Ports") or [{}]
    labels = spec.get("Labels") or {}
    return with_declared(
        ServiceFacts(
            replicas=((spec.get("Mode") or {}).get("Replicated") or {}).get("Replicas", 0),
            order=update_policy(spec).order,
            parallelism=update_policy(spec).parallelism,
            has_healthcheck=False,
            target_port=ports[0].get("TargetPort", 80),
            is_proxied=is_proxied,
            name=_name_in_networks(spec),
            grace_seconds=stop_grace_seconds(spec),
            labels=frozenset(labels),
            is_dnsrr=endpoint.get("Mode") == "dnsrr",
            awaits_listening=engine.name == "orchestrator" and labels.get("swarm.readiness") != "off",
            shares_data=any(
                mount.get("Type") != "tmpfs" and not mount.get("ReadOnly") for mount in container.get("Mounts") or ()
            ),
            # Where the engine can publish nothing else, the user has not chosen it.
            has_host_ports=engine.publish_mode() != "host" and any(port.get("PublishMode") == "host" for port in ports),
        ),
        spec,
        {},
    )


def with_declared(facts: ServiceFacts, spec: Mapping[str, Any], image: Mapping[str, Any]) -> ServiceFacts:
    """Add the healthcheck and the stop signal: the image's own where the specification has none."""
    container = (spec.get("TaskTemplate") or {}).get("ContainerSpec") or {}
    tests = [(each.get("Healthcheck") or {}).get("Test") for each in (container, image)]
    test = next(filter(None, tests), ["NONE"])
    stop_signal = container.get("StopSignal") or image.get("StopSignal") or "SIGTERM"
    return dataclasses.replace(facts, has_healthcheck=test[0] != "NONE", stop_signal=signal_name(stop_signal))


def signal_name(given: str) -> str:
    """Docker takes `SIGQUIT`, `quit` and `3`."""
    if given.isdecimal():
        with contextlib.suppress(ValueError):
            return signal.Signals(int(given)).name
    return f"SIG{given.upper().removeprefix('SIG')}"


def _name_in_networks(spec: Mapping[str, Any]) -> str:
    """What its neighbours call it: in a stack, what the compose file does."""
    stack = (spec.get("Labels") or {}).get(NAMESPACE_LABEL, "")
    return str(spec.get("Name") or "web").removeprefix(f"{stack}_")


def with_container(facts: ServiceFacts, cluster: Swarm, service: Service, path: str = "/") -> ServiceFacts:
    """Add what the image and a running container show. Nothing is run in those of a swarm that is somebody else's.

    `path` is what clients ask for.
    """
    with contextlib.suppress(*engine_errors(), KeyError, RuntimeError, ValueError):
        spec = service.inspect()["Spec"]
        if not has_local_network(cluster):
            image = cluster.api.inspect_image(image_of(spec))["Config"]
            return _with_command(with_declared(facts, spec, image), spec, image)
        running = [task for task in service.tasks() if is_running(task)]
        if running:
            facts = _with_process(facts, spec, cluster, running[0])
            if not service.published_ports:
                ports = [_ports_of(cluster, task) for task in running]
                port = min(set().union(*ports), default=facts.target_port)
                facts = dataclasses.replace(facts, target_port=port, listens=all(ports))
            if facts.listens:
                facts = dataclasses.replace(facts, check=_passed_check(cluster, running[0], facts.target_port, path))
    return facts


def _with_command(facts: ServiceFacts, spec: Mapping[str, Any], image: Mapping[str, Any]) -> ServiceFacts:
    """Add which server it is, by the command that the containers are started with."""
    container = spec["TaskTemplate"]["ContainerSpec"]
    entrypoint = container.get("Command") or image.get("Entrypoint") or []
    words = [*entrypoint, *(container.get("Args") or ([] if container.get("Command") else image.get("Cmd")) or [])]
    commands = [word for before, word in zip(["", *words], words, strict=False) if _BEGINS_COMMAND.fullmatch(before)]
    # For a shell, a whole command is one word: `exec nginx -g 'daemon off;'`.
    programs = [word.removeprefix("exec ").partition(" ")[0].rpartition("/")[2] for word in commands]
    # BusyBox has a server of the name `httpd`, too.
    servers = [server_named(program) for program in programs if program != "httpd"]
    return dataclasses.replace(facts, server=next(filter(None, servers), None))


def _with_process(
    facts: ServiceFacts, spec: Mapping[str, Any], cluster: Cluster, task: Mapping[str, Any]
) -> ServiceFacts:
    """Add what the first process of a container is, and the signals it is stopped with."""
    node, status = cluster.node_of(task), task["Status"]["ContainerStatus"]
    # The engine has put the image's part into it.
    facts = with_declared(facts, spec, node.client.api.inspect_container(status["ContainerID"])["Config"])
    program, caught = _process(node, status["PID"])
    if program in INITS:
        children = node.read_command(["cat", f"/proc/{status['PID']}/task/{status['PID']}/children"]).split()
        program, caught = _process(node, int(children[0]))
    server = server_named(program)
    return dataclasses.replace(
        facts,
        server=server if server and server.signal in caught else None,
        is_behind_shell=program in SHELLS and facts.stop_signal not in caught,
    )


def _process(node: Node, pid: int) -> tuple[str, set[str]]:
    """The name of its program, and the signals that it does something about."""
    text = node.read_command(["cat", f"/proc/{pid}/status", f"/proc/{pid}/cmdline"])
    return process_of(text)


def process_of(text: str) -> tuple[str, set[str]]:
    """Read a process's status, followed by its command line."""
    caught = _CAUGHT.search(text)
    mask = int(caught[1], 16) if caught else 0
    # Servers write what they are at there: `nginx: master process nginx -g ...`.
    program = re.split(r"[\0 :]", text.rpartition("\n")[2])[0].rpartition("/")[2]
    return program, {each.name for each in signal.Signals if mask >> (each - 1) & 1}


def _ports_of(cluster: Cluster, task: Mapping[str, Any]) -> set[int]:
    process = f"/proc/{task['Status']['ContainerStatus']['PID']}/net"
    return listening_ports(cluster.node_of(task).read_command(["cat", f"{process}/tcp", f"{process}/tcp6"]))


def listening_ports(tables: str) -> set[int]:
    """The TCP ports that can be reached from outside, by the kernel's tables of sockets."""
    rows = [line.split() for line in tables.splitlines()]
    local = [row[1].split(":") for row in rows if len(row) > 3 and row[3] == _LISTENS]
    # An IPv4 address is written in the machine's byte order: 0100007F.
    return {int(port, 16) for address, port in local if not (len(address) == 8 and address.endswith(_LOOPBACK))}


def _passed_check(cluster: Cluster, task: Mapping[str, Any], port: int, path: str) -> Command | None:
    """The first healthcheck that succeeds in the task; none if all fail, None if there was no time for all."""
    api, container = cluster.node_of(task).client.api, task["Status"]["ContainerStatus"]["ContainerID"]
    missing: set[str] = set()
    deadline = time.monotonic() + _ALL_CHECKS_SECONDS
    for check in checks_of(port, path):
        if check[0] in missing:
            continue
        if time.monotonic() > deadline:
            return None
        status = _status_of(api, container, check)
        if status == 0:
            return check
        if status in _CANNOT_RUN:
            missing.add(check[0])
    return ()


def _status_of(api: Any, container: str, command: Command) -> int | None:
    """The exit status of a command in a container, None if it takes too long."""
    run = api.exec_create(container, list(command))["Id"]
    with contextlib.suppress(*engine_errors()):
        # It says so where the command cannot be started; so does the status.
        api.exec_start(run, detach=True)
    deadline = time.monotonic() + _CHECK_SECONDS
    while (status := api.exec_inspect(run)["ExitCode"]) is None and time.monotonic() < deadline:
        time.sleep(0.05)
    return None if status is None else int(status)
