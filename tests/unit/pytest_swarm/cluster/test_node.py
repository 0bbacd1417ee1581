"""Commands in a node, with local processes in the place of the engine's."""

import contextlib
import os
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from docker.errors import APIError

from pytest_swarm.cluster import node_program
from pytest_swarm.cluster.node import Node
from pytest_swarm.runtime.host.frames import HEADER, STDOUT

pytestmark = pytest.mark.integration


class Engine:
    def __init__(self):
        self.state = {"Status": "running", "StartedAt": "first"}
        self.programs = []

    def inspect_container(self, _):
        return {"State": self.state}

    def exec_create(self, _, command, environment, stdin):
        if self.state["Status"] != "running":
            raise APIError("the container is paused")
        return {"Id": (command, environment)}

    def exec_start(self, run, socket):
        command, environment = run
        own, other = self.pair()
        process = subprocess.Popen(
            [sys.executable, *command[1:]], env=os.environ | environment, stdin=other, stdout=subprocess.PIPE
        )
        carrier = threading.Thread(target=self.carry, args=(process, other))
        carrier.start()
        self.programs.append((process, carrier))
        return Mock(_sock=own)

    pair = staticmethod(socket.socketpair)

    def carry(self, process, connection):
        with connection, process, contextlib.suppress(OSError):
            while data := process.stdout.read1():
                connection.sendall(HEADER.pack(STDOUT, len(data)) + data)


@pytest.fixture
def engine():
    return Engine()


@pytest.fixture
def node(engine):
    container = SimpleNamespace(id="c1", client=SimpleNamespace(api=engine))
    with contextlib.closing(Node("n1", container, "192.0.2.1", Path("docker.sock"))) as node:
        yield node
    for process, carrier in engine.programs:
        carrier.join(5)
        assert process.returncode is not None, "a program has outlived its node's client"


def test_successive_commands_share_one_program(node, engine):
    assert node.run_command(["sh", "-c", r"echo out; printf 'error \377' >&2"]) == "out\nerror \ufffd"
    assert node.run_command(["cat"]) == "", "it must not read the next commands"
    assert node.run_command(["sh", "-c", "echo $MODULES"]) == "\n"
    assert len(engine.programs) == 1


def test_commands_run_concurrently(node, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    commands = [["timeout", "5", "sh", "-c", script, "sh", str(pipe)] for script in ('cat "$1"', 'echo sent >"$1"')]

    with ThreadPoolExecutor() as threads:
        assert list(threads.map(node.run_command, commands)) == ["sent\n", ""]


def test_a_failed_probe_is_one_line_without_its_source_or_its_traceback(node):
    with pytest.raises(RuntimeError) as raised:
        node.run_command([sys.executable, "-ISc", "x = 1\nraise FileNotFoundError('/proc/7')"])

    assert str(raised.value) == f"n1: {sys.executable} exited with status 1: FileNotFoundError: /proc/7"


def test_a_missing_program_is_an_error(node):
    with pytest.raises(RuntimeError, match=r"/missing exited with status 127: .*No such file"):
        node.run_command(["/missing"])


def test_a_paused_node_refuses_at_once(node, engine):
    node.run_command(["true"])
    engine.state = {**engine.state, "Status": "paused"}

    with pytest.raises(APIError):
        node.run_command(["true"])


@pytest.mark.parametrize("change", ["restart", "exit", "time"])
def test_a_program_that_may_be_gone_is_replaced(node, engine, monkeypatch, change):
    node.run_command(["true"])
    if change == "restart":
        engine.state = {**engine.state, "StartedAt": "second"}
    elif change == "exit":
        ((process, carrier),) = engine.programs
        process.kill()
        carrier.join(5)
    else:
        monkeypatch.setattr(node_program, "_MAX_IDLE_SECONDS", 0)

    assert node.run_command(["echo", "again"]) == "again\n"
    assert len(engine.programs) == 2
