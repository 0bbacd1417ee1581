"""Runs commands in a node through programs that stay, because each `docker exec` takes 50 to 100 ms of CPU time."""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Sequence
from typing import NamedTuple

from pytest_swarm.cluster.node_program import NodeContainer, NodeProgram
from pytest_swarm.runtime.host.engine_client import TRANSFER_TIMEOUT_SECONDS

_MODULES = ("pytest_swarm.cluster.command_server",)
_MAX_IDLE_PROGRAMS = 4
_MAX_IDLE_SECONDS = 30.0
"""On the way to a remote engine, a firewall may drop an idle connection silently."""


class _Idle(NamedTuple):
    program: NodeProgram
    node_started: str
    since: float


class NodeCommands:
    """Each concurrent command has a program of its own. The caller closes them."""

    def __init__(self, node: NodeContainer) -> None:
        self._node = node
        self._idle: list[_Idle] = []
        self._lock = threading.Lock()

    def run(self, command: Sequence[str]) -> tuple[int, str]:
        """Return the exit status and the output. Raises RuntimeError, and the engine's errors if the node is down."""
        container = self._node.container
        state = container.client.api.inspect_container(container.id)["State"]
        # A paused program would not respond, whereas the engine refuses to start one.
        started = state["StartedAt"] if state["Status"] == "running" else ""
        program = self._take(started) or NodeProgram(self._node, None, _MODULES)
        with contextlib.ExitStack() as unless_kept:
            unless_kept.callback(program.close)
            program.send({"command": command})
            status, output = json.loads(program.receive(TRANSFER_TIMEOUT_SECONDS))
            with self._lock:
                if started and len(self._idle) < _MAX_IDLE_PROGRAMS:
                    self._idle.append(_Idle(program, started, time.monotonic()))
                    unless_kept.pop_all()
        return status, output

    def close(self) -> None:
        with self._lock:
            while self._idle:
                self._idle.pop().program.close()

    def _take(self, node_started: str) -> NodeProgram | None:
        with self._lock:
            while self._idle:
                program, started, since = self._idle.pop()
                if started == node_started and time.monotonic() - since < _MAX_IDLE_SECONDS and program.is_silent():
                    return program
                program.close()
        return None
