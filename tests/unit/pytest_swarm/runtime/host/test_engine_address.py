"""The engine that hosts the clusters is the one that `docker ps` uses."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from testcontainers.core.config import testcontainers_config

from pytest_swarm.runtime import engine_variables
from pytest_swarm.runtime.host import engine_address as module
from pytest_swarm.runtime.host.engine_address import EngineAddress, engine_address, engine_environment, find_engine
from pytest_swarm.runtime.host.engine_client import DockerUnavailable, connect_host
from tests.unit.pytest_swarm.fake_engine import PODMAN, engine_at

OWN = "unix:///var/run/docker.sock"
NODE = f"unix://{tempfile.gettempdir()}/swarm-0badcafe-x/n1/docker.sock"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A home with two contexts, of which `colima` is the current one."""
    for variable in ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_CONFIG"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(testcontainers_config, "tc_properties", {})
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "run"))
    for name, url in (("colima", f"unix://{tmp_path}/colima.sock"), ("staging", "ssh://me@127.0.0.1:1")):
        meta = tmp_path / ".docker/contexts/meta" / hashlib.sha256(name.encode()).hexdigest() / "meta.json"
        meta.parent.mkdir(parents=True)
        meta.write_text(json.dumps({"Name": name, "Endpoints": {"docker": {"Host": url}}}))
    use(tmp_path, "colima")
    return tmp_path


def use(home: Path, context: str) -> None:
    (home / ".docker/config.json").write_text(json.dumps({"auths": {}, "currentContext": context}))


@pytest.mark.parametrize(
    ("environment", "expected"),
    [
        ({}, EngineAddress("unix://HOME/colima.sock", "colima")),
        ({"DOCKER_HOST": "tcp://127.0.0.1:1", "DOCKER_CONTEXT": "colima"}, EngineAddress("tcp://127.0.0.1:1")),
        ({"DOCKER_CONTEXT": "default"}, EngineAddress(OWN)),
        ({"DOCKER_CONTEXT": "staging"}, EngineAddress("ssh://me@127.0.0.1:1", "staging")),
        ({"DOCKER_CONFIG": "/nowhere"}, EngineAddress(OWN)),
        ({"DOCKER_HOST": NODE}, EngineAddress("unix://HOME/colima.sock", "colima")),
    ],
    ids=["current", "host first", "variable second", "another machine", "no configuration", "a node"],
)
def test_the_order_is_that_of_the_docker_command(
    home: Path, monkeypatch: pytest.MonkeyPatch, environment: dict[str, str], expected: EngineAddress
) -> None:
    monkeypatch.setattr(module, "_SOCKET", Path("/var/run/docker.sock"))
    for name, value in environment.items():
        monkeypatch.setenv(name, value)

    address = engine_address()

    assert str(address).replace(str(home), "HOME") == str(expected)
    chosen = {name: value for name, value in engine_environment().items() if name in ("DOCKER_HOST", "DOCKER_CONTEXT")}
    assert chosen == ({"DOCKER_CONTEXT": "staging"} if address.context == "staging" else {"DOCKER_HOST": address.url})


def test_a_remote_current_context_yields_to_a_local_engine(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    use(home, "staging")
    monkeypatch.setattr(module, "_SOCKET", home / "docker.sock")
    assert find_engine(os.environ).context == "staging"

    (home / "docker.sock").touch()

    assert find_engine(os.environ) == EngineAddress(f"unix://{home}/docker.sock")


def test_the_engine_is_found_once(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = engine_address()

    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("RELEASE", "2")
    use(home, "staging")

    assert engine_address() == first
    assert engine_environment()["DOCKER_HOST"] == first.url
    assert "DOCKER_TLS_VERIFY" not in engine_environment()
    assert engine_environment()["RELEASE"] == "2"


def test_a_nested_run_has_its_own_engine(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    outer = engine_address()
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")

    restore = engine_variables.pin()
    inner = engine_address()
    restore()

    assert inner == EngineAddress("tcp://127.0.0.1:1")
    assert engine_address() == outer


@pytest.mark.integration
def test_rootless_docker_is_found_if_there_is_no_other_engine(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    use(home, "")
    monkeypatch.setattr(module, "_SOCKET", home / "none.sock")
    assert find_engine(os.environ).url == f"unix://{home}/none.sock"

    with engine_at(home / "run/docker.sock") as engine:
        connect_host().close()

        assert engine.requests


@pytest.mark.integration
def test_an_engine_that_only_the_context_knows_is_used(home: Path) -> None:
    with engine_at(home / "colima.sock") as engine:
        connect_host().close()

        assert engine.requests


def refusal() -> str:
    with pytest.raises(DockerUnavailable) as refused:
        connect_host()
    assert "\n" not in str(refused.value)
    return str(refused.value)


@pytest.mark.integration
def test_a_context_without_an_engine_is_named(home: Path) -> None:
    assert refusal() == (
        f"cannot connect to the Docker Engine at unix://{home}/colima.sock (Docker context colima): start it, or "
        "choose another one with docker context use"
    )


@pytest.mark.integration
def test_the_engine_of_testcontainers_is_the_last_choice(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configured = f"unix://{home}/tc.sock"
    default = f"unix://{home}/docker.sock"
    testcontainers_config.tc_properties["tc.host"] = configured
    monkeypatch.setattr(module, "_SOCKET", home / "docker.sock")
    assert find_engine(os.environ).context == "colima"

    use(home, "")
    assert engine_environment()["DOCKER_HOST"] == configured
    assert refusal().endswith("start it, or correct tc.host in ~/.testcontainers.properties")
    with engine_at(home / "tc.sock") as engine:
        connect_host().close()
        assert engine.requests

    assert find_engine({**os.environ, "DOCKER_CONTEXT": "default"}).url == default
    assert find_engine({**os.environ, "DOCKER_HOST": "tcp://127.0.0.1:1"}).url == "tcp://127.0.0.1:1"
    (home / "docker.sock").touch()
    assert find_engine(os.environ).url == default


@pytest.mark.integration
@pytest.mark.parametrize(
    ("content", "has_socket", "expected"),
    [
        (b"tc.host = tcp://127.0.0.1:1\n", False, "tcp://127.0.0.1:1 True"),
        (b"tc.host = tcp://127.0.0.1:1\n", True, "unix://HOME/docker.sock False"),
        (f"tc.host={NODE}\n".encode(), False, "unix://HOME/docker.sock True"),
        (b"\xff\xfe", False, "unix://HOME/docker.sock False"),
    ],
    ids=["used", "not imported beside an engine", "a node", "unreadable"],
)
def test_testcontainers_reads_its_own_file(home: Path, content: bytes, has_socket: bool, expected: str) -> None:
    use(home, "")
    (home / ".testcontainers.properties").write_bytes(content)
    if has_socket:
        (home / "docker.sock").touch()
    program = (
        "import pathlib, sys; from pytest_swarm.runtime.host import engine_address as module\n"
        "module._SOCKET = pathlib.Path.home() / 'docker.sock'\n"
        "print(module.engine_address().url, 'testcontainers.core.config' in sys.modules)"
    )

    output = subprocess.check_output([sys.executable, "-X", "utf8", "-c", program], text=True, timeout=60)

    assert output.strip().replace(str(home), "HOME") == expected


def test_a_context_that_is_gone_is_named(home: Path) -> None:
    use(home, "rootless")

    assert refusal() == ("docker has no context 'rootless': it has colima, staging; choose one with docker context use")


@pytest.mark.integration
@pytest.mark.parametrize("api", ["1.40", "1.41"])
def test_podman_is_recognised(home: Path, api: str) -> None:
    """Versions 3 and 4 respond like an old and like a recent Docker."""
    with engine_at(home / "colima.sock", PODMAN | {"ApiVersion": api}):
        message = refusal()

    assert message.startswith(f"unix://{home}/colima.sock is Podman 5.4.2, which cannot run cluster nodes: ")
    assert "install Docker Engine" in message
