"""Clients that start from a kept shell. This machine stands for the container and its node."""

import contextlib
import os
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from pytest_swarm.checks.schema import fingerprints, hashed_client
from pytest_swarm.runtime.host.frames import HEADER
from pytest_swarm.stack.database import container_access
from pytest_swarm.stack.database.container_access import Container, Output, Shells

pytestmark = pytest.mark.integration

WITHOUT_SHELL = Output(0, "from an exec", "")


class Engine:
    def __init__(self):
        self.state = {"Status": "running", "StartedAt": "first"}
        self.replacements = {"python3": sys.executable}
        self.programs = []
        self.carriers = []

    def inspect_container(self, _):
        return {"State": self.state}

    def exec_create(self, _, command, environment, stdin):
        return {"Id": ([self.replacements.get(command[0], command[0]), *command[1:]], environment)}

    def exec_start(self, run, **_):
        command, environment = run
        own, other = socket.socketpair()
        variables = {"PATH": os.defpath, **environment}
        process = subprocess.Popen(command, env=variables, stdin=other, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.programs.append(process)
        self.carriers.append(threading.Thread(target=self.carry, args=(process, other)))
        self.carriers[-1].start()
        return Mock(_sock=own)

    def carry(self, process, connection):
        sending = threading.Lock()

        def copy(number, pipe):
            while data := pipe.read1():
                with sending, contextlib.suppress(OSError):
                    connection.sendall(HEADER.pack(number, len(data)) + data)

        with connection, process, ThreadPoolExecutor() as threads:
            list(threads.map(copy, (1, 2), (process.stdout, process.stderr)))

    def have_ended(self):
        for carrier in self.carriers:
            carrier.join(5)
        return all(process.returncode is not None for process in self.programs)


@pytest.fixture
def engine(monkeypatch):
    monkeypatch.setattr(Container, "run", lambda *_: WITHOUT_SHELL)
    monkeypatch.setattr(container_access, "_RUN_SECONDS", 10)
    engine = Engine()
    yield engine
    assert engine.have_ended()


@pytest.fixture
def shells(engine):
    shells = Shells()
    with shells.kept():
        yield shells


def run(shells, engine, script, container="c1", **variables):
    return shells.run(lambda *program: (Container("db", engine, container), *program), ["sh", "-c", script], variables)


def test_commands_share_a_shell_and_nothing_else(shells, engine):
    password = 'it\'s $HOME `id` \\ "ü" %s\n;'

    assert run(shells, engine, 'printf %s "$WORD"; echo no 1 >&2; exit 3', WORD=password) == (3, password, "no 1\n")
    assert run(shells, engine, 'echo "$WORD"; cat') == (0, "\n", "")
    assert len(engine.programs) == 1


def test_each_container_and_each_start_of_it_has_its_own_shell(shells, engine):
    first = run(shells, engine, "echo $PPID")
    other = run(shells, engine, "echo $PPID", container="c2")
    assert run(shells, engine, "echo $PPID") == first
    engine.state = {**engine.state, "StartedAt": "second"}

    assert len({first, other, run(shells, engine, "echo $PPID")}) == 3


def test_the_last_block_closes_the_shells(engine):
    shells = Shells()
    with shells.kept():
        with shells.kept():
            first = run(shells, engine, "echo $PPID")
        assert run(shells, engine, "echo $PPID") == first

    assert engine.have_ended()
    assert run(shells, engine, "true") == WITHOUT_SHELL


def test_an_image_needs_no_shell(shells, engine):
    engine.replacements["sh"] = "false"

    assert run(shells, engine, "true") == WITHOUT_SHELL


@pytest.mark.parametrize("script", ["kill -9 $PPID", "head -c 200000 /dev/zero"], ids=["ended", "too long"])
def test_a_shell_is_not_used_after_an_incomplete_output(shells, engine, monkeypatch, script):
    monkeypatch.setattr(container_access, "_MAX_OUTPUT_BYTES", 1000)

    assert run(shells, engine, script) == WITHOUT_SHELL
    assert run(shells, engine, "echo next") == (0, "next\n", "")


def test_a_late_output_is_not_taken_for_the_next(shells, engine, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(container_access, "_RUN_SECONDS", 0.01)
        with pytest.raises(TimeoutError):
            run(shells, engine, "sleep 0.2; echo late")

    assert run(shells, engine, "echo next") == (0, "next\n", "")


def test_only_hashes_leave_a_shell_on_the_node(shells, engine):
    container = Container("db", engine, "c1", Container("n1", engine, "node"))
    row = f'[0, 0, ["{b"secret-name".hex()}"]]'
    hashed = f'[0, 0, ["{fingerprints.fingerprint(b"secret-name", "salt")}"]]\n'

    def on_node(command, variables):
        plan = {"command": command, "environment": variables, "salt": "salt"}
        return container.on_node([fingerprints.__name__, hashed_client.__name__], plan)

    assert shells.run(on_node, ["echo", row], {}) == (0, hashed, "")
    assert shells.run(on_node, ["printf", row[:20]], {}) == (0, "", "")
    assert len(engine.programs) == 1
