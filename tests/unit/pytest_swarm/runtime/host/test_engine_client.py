"""Connecting to the host's engine: each reason why it is unusable gives one line with the fix."""

from __future__ import annotations

import re
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pytest_swarm.runtime.host import engine_client
from pytest_swarm.runtime.host.engine_address import EngineAddress, EngineEndpoint
from pytest_swarm.runtime.host.engine_client import DockerUnavailable, connect_host
from pytest_swarm.runtime.host.transport import ClosingAdapter
from tests.unit.pytest_swarm.fake_engine import engine_at


class Engine:
    """Stands in for docker-py's client; it knows nothing but its version."""

    def __init__(self, **version: str) -> None:
        self._version = {"Os": "linux", "ApiVersion": "1.41", "Version": "20.10.24", **version}
        self.closed = False
        self.api = SimpleNamespace(request=None, _auth_configs=SimpleNamespace())
        self.swarm_state = "inactive"

    def version(self) -> dict[str, str]:
        return self._version

    def info(self) -> dict[str, Any]:
        return {"Swarm": {"LocalNodeState": self.swarm_state}}

    def close(self) -> None:
        self.closed = True


@pytest.fixture
def silent_socket(tmp_path: Path) -> Iterator[Path]:
    """A stale socket: the file exists, but connections are refused."""
    path = tmp_path / "docker.sock"
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(path))
        yield path


@pytest.fixture
def on_linux(monkeypatch: pytest.MonkeyPatch) -> None:
    """The advice depends on the platform."""
    monkeypatch.setattr(engine_client, "sys", SimpleNamespace(platform="linux"))


def install(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> Engine:
    monkeypatch.setattr(engine_client, "connect_endpoint", lambda endpoint: (engine, engine.version()))
    return engine


def refusal() -> str:
    with pytest.raises(DockerUnavailable) as error:
        connect_host()
    message = str(error.value)
    assert "\n" not in message
    return message


def test_an_engine_of_the_oldest_version_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    engine = install(Engine(), monkeypatch)

    assert connect_host() is engine
    assert not engine.closed


@pytest.mark.integration
@pytest.mark.usefixtures("on_linux")
def test_no_engine_is_installed(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")

    assert refusal() == (
        f"cannot connect to the Docker Engine at unix://{tmp_path}/none.sock: "
        "install one (apt-get install docker.io) and start it, or set DOCKER_HOST"
    )


@pytest.mark.integration
@pytest.mark.usefixtures("on_linux")
def test_the_engine_is_not_running(monkeypatch: pytest.MonkeyPatch, silent_socket: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{silent_socket}")

    assert refusal() == (
        f"cannot connect to the Docker Engine at unix://{silent_socket}: "
        "start it (systemctl start docker), or correct DOCKER_HOST"
    )


@pytest.mark.integration
@pytest.mark.usefixtures("on_linux")
def test_the_port_refuses_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{port}")

    assert re.fullmatch(rf"cannot connect to the Docker Engine at tcp://127.0.0.1:{port}: start it .*", refusal())


def test_the_user_may_not_use_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError(13, "Permission denied")

    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setattr(ClosingAdapter, "open_socket", refuse)

    assert refusal() == (
        "permission denied for the Docker Engine at unix:///var/run/docker.sock: "
        "join the docker group and log in again, or use root"
    )


@pytest.mark.integration
def test_the_listener_is_no_engine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    with engine_at(tmp_path / "other.sock") as server:
        server.responses["GET /version"] = None
        monkeypatch.setenv("DOCKER_HOST", server.url)

        assert refusal().endswith("; check DOCKER_HOST, and that the engine is running")


@pytest.mark.integration
def test_a_mac_is_not_told_to_use_apt(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setattr(engine_client, "sys", SimpleNamespace(platform="darwin"))

    assert refusal().endswith("start one, such as Docker Desktop or Colima, or correct DOCKER_HOST")


def test_the_address_is_invalid(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", "nonsense")

    assert refusal().startswith("nonsense cannot be used: ")


def test_a_remote_context_is_used_unless_it_is_in_a_swarm(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_client, "engine_address", lambda: EngineAddress("ssh://127.0.0.1", "production"))
    monkeypatch.setattr(engine_client, "endpoint_of_named_context", lambda name: None)
    engine = install(Engine(), monkeypatch)
    assert connect_host() is engine

    engine.swarm_state = "active"

    assert refusal().startswith("the Docker context production is a node of a remote swarm")


@pytest.mark.parametrize("state", ["active", "pending", "locked", "error"])
@pytest.mark.parametrize("url", ["tcp://127.0.0.1:2375", "ssh://127.0.0.1"])
def test_a_node_of_a_remote_swarm_is_refused(monkeypatch: pytest.MonkeyPatch, url: str, state: str) -> None:
    monkeypatch.setenv("DOCKER_HOST", url)
    engine = install(Engine(), monkeypatch)
    assert connect_host() is engine

    engine.swarm_state = state

    assert refusal().startswith("DOCKER_HOST is a node of a remote swarm")
    assert engine.closed


def test_a_local_engine_may_be_in_a_swarm(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/docker.sock")
    engine = install(Engine(), monkeypatch)
    engine.swarm_state = "active"

    assert connect_host() is engine


@pytest.mark.parametrize(
    ("version", "message"),
    [
        (
            {"ApiVersion": "1.40", "Version": "19.03.15"},
            "Docker 19.03.15 (API 1.40) is too old: install 20.10 or newer",
        ),
        ({"Os": "windows"}, "Docker runs Windows containers here: switch it to Linux containers"),
    ],
)
def test_the_engine_is_unsupported(monkeypatch: pytest.MonkeyPatch, version: dict[str, str], message: str) -> None:
    engine = install(Engine(**version), monkeypatch)

    assert refusal() == message
    assert engine.closed


def test_a_node_of_a_cluster_hosts_no_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    """The address that `cluster env` has put into the shell."""
    addresses: list[str | None] = []
    engine = Engine()

    def connect(endpoint: EngineEndpoint) -> tuple[Engine, dict[str, str]]:
        addresses.append(endpoint.url)
        return engine, engine.version()

    monkeypatch.setenv("DOCKER_HOST", f"unix://{tempfile.gettempdir()}/swarm-0badcafe-x/n1/docker.sock")
    monkeypatch.setattr(engine_client, "connect_endpoint", connect)

    connect_host()

    assert addresses == ["unix:///var/run/docker.sock"]


@pytest.mark.parametrize(
    ("address", "state", "is_noted"),
    [
        ("", "active", False),
        ("tcp://127.0.0.1:2375", "inactive", False),
        ("unix:///var/run/docker.sock", "active", True),
        (f"unix://{tempfile.gettempdir()}/swarm-0badcafe-x/n1/docker.sock", "inactive", True),
    ],
)
def test_a_swarm_in_docker_host_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch, address: str, state: str, is_noted: bool
) -> None:
    monkeypatch.setenv("DOCKER_HOST", address)
    client: Any = MagicMock(info=lambda: {"Swarm": {"LocalNodeState": state}})

    note = engine_client.docker_host_warning(client)

    assert note.endswith(f"to test that swarm, add --swarm-host={address}") if is_noted else not note
