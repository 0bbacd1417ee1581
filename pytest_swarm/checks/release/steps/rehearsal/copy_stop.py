"""Stops one service of a private copy, without an orchestrator."""

from __future__ import annotations

import dataclasses
import math
import shlex
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_swarm.analysis.causes.fixes import Advice
from pytest_swarm.analysis.load_settings.settings import MAX_STOP_SECONDS
from pytest_swarm.analysis.task_lifetimes import DEFAULT_STOP_SIGNAL, KILLED_EXIT_CODE
from pytest_swarm.checks.shutdown.server_settings import setting_of
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.measure.observers.service_inspection import inspected_stop, read_proc
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.copies import SwarmCopy, TaskContainer


class StoppedCopy(NamedTuple):
    signal: str
    withdrawn: float
    signalled: float
    exited: float
    exit_code: int
    connections: int
    """Those of its clients that were open at the signal."""


def stop_copy(copy: SwarmCopy, name: str, grace: float) -> StoppedCopy:
    """Send new connections to the stack's own tasks of a service again, and stop its copy at once."""
    container = copy.containers[name]
    api = container.node.client.api
    key = container.task["Status"]["ContainerStatus"]["ContainerID"]
    signal = api.inspect_container(key)["Config"].get("StopSignal") or DEFAULT_STOP_SIGNAL
    ports = container.ports()
    local = []
    for other, command in copy.withdraw(name):
        if other.node is container.node:
            local.append(command)
        else:
            other.node.run_command(command)
    # One script, because short requests would end between two calls to the node.
    script = _stop_script(local, container.pid, ports, signal)
    output = container.node.run_command(["bash", "-c", script])
    withdrawn, connections, signalled = map(float, output.split())

    def exit_code() -> Done[int] | NotYet:
        state = api.inspect_container(key)["State"]
        return NotYet("it is running") if state["Running"] else Done(state["ExitCode"])

    try:
        code = wait_until(exit_code, what=f"the exit of {name}", timeout=min(grace, MAX_STOP_SECONDS))
    except DeadlineExceeded:
        api.stop(key, timeout=0)
        code = KILLED_EXIT_CODE
    return StoppedCopy(signal, withdrawn, signalled, clock.now(), code, int(connections))


def known_advice(cluster: Cluster, container: TaskContainer, slowest_seconds: float, grace: float) -> Advice:
    """Return what the server of a running copy is known to need. `grace` is the service's period, not the copy's."""
    seconds = math.ceil(2 * slowest_seconds)
    setting = setting_of(read_proc(cluster, container.task, "cmdline").split("\0"))
    # A server that needs only a longer timeout does wait for requests, so it has another fault here.
    if setting is None or setting.is_timeout:
        return dataclasses.replace(inspected_stop(cluster, container.task), grace_seconds=grace).advice(seconds)
    return f"{setting.text.format(seconds=seconds, port=min(container.ports(), default=80))}.", []


def _stop_script(withdrawal: Iterable[Sequence[str]], pid: int, ports: Iterable[int], signal: str) -> str:
    """Return a script that prints the time of the withdrawal, the open connections, and the time of the signal.

    Before the signal, the server gets up to two seconds, as from Docker, to accept the connections in its backlog.
    """
    sockets = f"nsenter --target {pid} --net ss --no-header --tcp --numeric"
    own_ports = shlex.quote(" or ".join(f"sport = :{port}" for port in sorted(ports)))
    has_no_backlog = f"{sockets} --listening | awk '$2 > 0 {{ exit 1 }}'"
    steps = [
        "set -e",
        "date +%s.%N",
        *map(shlex.join, withdrawal),
        f"for _ in {{1..40}}; do sleep 0.05; {has_no_backlog} && break; done",
        f"{sockets} state established {own_ports} | wc -l",
        "date +%s.%N",
        f"kill -{shlex.quote(signal)} {pid}",
    ]
    return "\n".join(steps)
