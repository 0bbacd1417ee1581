"""Startup and exit of `swarmd`: its output, and that a rejected start has no side effects."""

import contextlib
import json
import logging
import multiprocessing
import os
import shutil
import socket
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from orchestrator import __version__, command_line, daemon, preflight
from orchestrator.config import Config
from orchestrator.preflight import check_machine, lock_state
from tests.support.until import wait_until

CHECKOUT = Path(__file__).parents[3]
DEADLINE_S = 30.0


def command(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `swarmd` with arguments that make it exit immediately."""
    return subprocess.run(
        [sys.executable, "-m", "orchestrator", *arguments], cwd=CHECKOUT, capture_output=True, text=True, check=False
    )


class Swarmd:
    """A daemon without an engine, with all its paths in one directory, so that it never touches this machine's.

    It is forked from this process: a new interpreter would spend a second on imports.
    """

    def __init__(self, folder: Path, api: str, engine_deadline_s: float) -> None:
        self._errors = folder / f"{api}.errors"
        arguments = (folder, api, engine_deadline_s, self._errors)
        self._process = multiprocessing.get_context("fork").Process(target=run_daemon, args=arguments)
        self._process.start()
        self.terminate = self._process.terminate
        self.kill = self._process.kill

    def wait(self) -> int | None:
        """The exit code; None if the process does not exit."""
        self._process.join(DEADLINE_S)
        return self._process.exitcode

    def errors(self) -> str:
        """The daemon's standard error."""
        return self._errors.read_text()


def run_daemon(folder: Path, api: str, engine_deadline_s: float, errors: Path) -> None:
    """Run `swarmd` in this forked process."""
    with errors.open("w") as file:
        os.dup2(file.fileno(), 2)
    sys.stderr = open(2, "w", buffering=1, closefd=False)  # noqa: SIM115 - open until the process exits
    logging.getLogger().handlers.clear()
    daemon.ENGINE_TIMEOUT_S = engine_deadline_s
    command_line.from_environment = lambda: Config(
        api_sockets=(folder / api,),
        engine_socket=folder / "engine",
        state_directory=folder / "state",
        run_directory=folder / "run",
        notify_socket=str(folder / "notify"),
    )
    command_line.check_machine = lambda: None
    sys.exit(command_line.main([]))


@contextlib.contextmanager
def swarmd(folder: Path, api: str = "api", engine_deadline_s: float = 0.1) -> Iterator[Swarmd]:
    """Run a daemon in this directory until the block ends."""
    process = Swarmd(folder, api, engine_deadline_s)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


@pytest.mark.integration
def test_help_and_version_start_nothing() -> None:
    help_result, version_result = command("--help"), command("--version")
    assert (help_result.returncode, help_result.stdout[:14], help_result.stderr) == (0, "usage: swarmd ", "")
    project = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]
    assert (version_result.returncode, version_result.stdout) == (0, f"swarmd version {project['version']}\n")
    assert __version__ == project["version"]


@pytest.mark.integration
def test_unknown_arguments_are_refused_with_the_usage() -> None:
    result = command("--debug")
    assert result.returncode == 2
    assert result.stderr.startswith("usage: swarmd ")
    assert result.stderr.endswith("swarmd: error: unrecognized arguments: --debug\n")


@pytest.mark.integration
def test_sigterm_exits_immediately_while_waiting_for_the_engine(tmp_path: Path) -> None:
    with swarmd(tmp_path, engine_deadline_s=2 * DEADLINE_S) as process:
        wait_until((tmp_path / "api").exists)
        process.terminate()
        assert process.wait() == 0


@pytest.mark.integration
def test_second_daemon_is_rejected_before_it_touches_a_socket(tmp_path: Path) -> None:
    with swarmd(tmp_path):
        wait_until((tmp_path / "api").exists)
        with swarmd(tmp_path, "another") as second:
            assert second.wait() == 1
        assert second.errors() == f"swarmd: another swarmd is running: it uses {tmp_path / 'state'}\n"
        assert not (tmp_path / "another").exists()


@pytest.mark.integration
def test_a_socket_in_use_is_refused_in_one_line(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as theirs:
        theirs.bind(str(tmp_path / "api"))
        theirs.listen()
        with swarmd(tmp_path) as process:
            assert process.wait() == 1
    assert process.errors().startswith(f"swarmd: {tmp_path / 'api'} is in use: ")
    assert process.errors().count("\n") == 1


@pytest.mark.integration
def test_service_manager_is_notified_when_the_api_is_ready(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(DEADLINE_S)
        with swarmd(tmp_path) as process:
            assert manager.recv(100) == b"READY=1"
            with socket.socket(socket.AF_UNIX) as client:
                client.settimeout(DEADLINE_S)
                client.connect(str(tmp_path / "api"))
                client.sendall(b"GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n")
                assert client.recv(15) == b"HTTP/1.1 200 OK"
            process.terminate()
            assert manager.recv(100) == b"STOPPING=1"
            assert process.wait() == 0


@pytest.mark.integration
def test_machine_shutdown_extends_the_stop_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "systemctl").write_text("#!/bin/sh\necho stopping\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(DEADLINE_S)
        with swarmd(tmp_path) as process:
            assert manager.recv(100) == b"READY=1"
            process.terminate()
            assert manager.recv(100) == b"STOPPING=1"
            assert manager.recv(100) == b"EXTEND_TIMEOUT_USEC=90000000"
            assert process.wait() == 0


@pytest.mark.integration
def test_missing_requirement_is_reported_on_stderr_and_to_waiting_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(shutil, "which", lambda _: None)
    with socket.socket(socket.AF_UNIX) as passed, socket.socket(socket.AF_UNIX) as client:
        passed.bind(str(tmp_path / "api"))
        passed.listen()
        client.connect(str(tmp_path / "api"))
        client.sendall(b"GET /info HTTP/1.1\r\n\r\n")
        monkeypatch.setattr("orchestrator.api.held_sockets._inherited_sockets", lambda _: [passed])
        monkeypatch.setattr(command_line, "from_environment", lambda: Config(state_directory=tmp_path / "state"))
        assert command_line.main([]) == 1
        reason = "the command nft is missing: install the package nftables"
        assert capsys.readouterr().err == f"swarmd: {reason}\n"
        _, _, body = client.recv(4096).partition(b"\r\n\r\n")
    assert json.loads(body) == {"message": f"swarmd failed to start: {reason}"}
    assert not (tmp_path / "state").exists()


def test_root_is_required(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight.os, "geteuid", lambda: 1000)
    with pytest.raises(preflight.FailedPrecondition, match="root privileges"):
        check_machine()


def test_lock_is_released_when_its_descriptor_is_closed(tmp_path: Path) -> None:
    os.close(lock_state(tmp_path / "state"))
    os.close(lock_state(tmp_path / "state"))
