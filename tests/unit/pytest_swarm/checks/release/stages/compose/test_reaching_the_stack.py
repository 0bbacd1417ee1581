"""What the team's tests reach: published ports and the router, but not the user's own Compose project."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_swarm.checks.release.stages.compose.compose_guard import guarding_compose
from pytest_swarm.checks.release.stages.compose.published_ports import Published, listening, published_in, require_free
from pytest_swarm.checks.release.stages.compose.suite_runner import SuiteRunner
from pytest_swarm.checks.release.stages.origins import Origins
from pytest_swarm.checks.release.stages.runner.suite import Suite, run_suite
from pytest_swarm.cluster.compose.compose_program import compose_command
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.runner_service import is_runner


@pytest.fixture
def calls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("docker", "docker-compose"):
        (tmp_path / name).write_text(f'#!/bin/sh\necho "$COMPOSE_PARALLEL_LIMIT $*" >>{tmp_path}/calls')
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("COMPOSE_PARALLEL_LIMIT", "4")
    return tmp_path / "calls"


@pytest.mark.integration
@pytest.mark.parametrize(
    "command", ["docker compose -p ps run web", "sh -c 'docker-compose exec web a' || true", "docker -l a compose down"]
)
def test_compose_is_stopped_with_advice(command: str, calls: Path) -> None:
    with pytest.raises(BadStack, match="--run-in SERVICE"), guarding_compose() as variables:
        run_suite(Suite(command), "", variables)

    assert not calls.exists()


@pytest.mark.integration
@pytest.mark.parametrize(
    ("services", "action", "runs"),
    [
        ("e2e: {image: a, network_mode: host}", "run --rm e2e", True),
        ("e2e: {image: a}", "down --remove-orphans", False),
        ("e2e: {image: a}", "exec web a", False),
        ("e2e: {image: a}, db: {image: a, profiles: [a]}", "up db", False),
        ("e2e: {image: a, network_mode: 'container:shop-web-1'}", "run e2e", False),
    ],
)
def test_compose_runs_with_a_file_that_is_separate_from_the_stack(
    services: str, action: str, runs: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads = f'case "$*" in *config*) exec {shlex.join(compose_command(print))} "$@" ;; esac'
    (tmp_path / "docker-compose").write_text(f'#!/bin/sh\n{reads}\n[ "$*" = "-f my tests.yml {action}" ]')
    (tmp_path / "docker-compose").chmod(0o755)
    (tmp_path / "my tests.yml").write_text(f"services: {{{services}}}")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)

    with contextlib.nullcontext() if runs else pytest.raises(BadStack), guarding_compose(["web", "db"]) as variables:
        run = run_suite(Suite(f"docker-compose -f 'my tests.yml' {action}"), "", variables)

    assert (run.status == 0) is runs


@pytest.mark.integration
def test_other_docker_commands_run(calls: Path) -> None:
    with guarding_compose() as variables:
        run_suite(Suite("docker compose version; docker run compose up"), "", variables)

    assert calls.read_text() == "4 compose version\n4 run compose up\n"


def publishing(server: socket.socket, **entry: str) -> dict[str, Any]:
    return {"db": {"ports": [{"target": 5432, "published": str(server.getsockname()[1]), **entry}]}}


@pytest.mark.integration
@pytest.mark.parametrize(
    ("address", "entry", "is_taken"),
    [
        ("127.0.0.1", {}, True),
        ("0.0.0.0", {"host_ip": "127.0.0.1"}, True),
        ("::1", {"host_ip": "127.0.0.1"}, True),
        ("::", {}, True),
        ("127.0.0.2", {"host_ip": "127.0.0.2"}, True),
        ("127.0.0.2", {}, False),
        ("127.0.0.1", {"host_ip": "127.0.0.2"}, False),
        ("127.0.0.1", {"protocol": "udp"}, False),
    ],
)
def test_a_port_is_taken_if_the_tests_would_reach_another_server(
    address: str, entry: dict[str, str], is_taken: bool
) -> None:
    try:
        server = socket.create_server((address, 0), family=socket.AF_INET6 if ":" in address else socket.AF_INET)
    except OSError:
        pytest.skip(f"this machine lacks {address}")

    with server, pytest.raises(BadStack, match="stop it, or use --run-in") if is_taken else contextlib.nullcontext():
        require_free(published_in(publishing(server, **entry)))


@pytest.mark.integration
def test_a_server_on_a_privileged_port_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        ports = published_in(publishing(server))
        monkeypatch.setattr(socket, "create_server", Mock(side_effect=PermissionError))
        with pytest.raises(BadStack):
            require_free(ports)

    require_free(ports)


@pytest.mark.integration
@pytest.mark.parametrize("version", ["before", "after"])
def test_no_test_runs_if_a_port_of_either_version_is_taken(version: str, tmp_path: Path) -> None:
    stack = Mock(live={})
    stack.project.before = stack.project.after = SimpleNamespace(model={"services": {}}, all_services={})
    with socket.create_server(("127.0.0.1", 0)) as server:
        setattr(stack.project, version, SimpleNamespace(model={"services": publishing(server)}, all_services={}))
        with contextlib.closing(SuiteRunner(stack, None, "", print)) as runner, pytest.raises(BadStack, match="of db"):
            runner.run(Suite("touch ran", tmp_path), "")

    assert not (tmp_path / "ran").exists()


@pytest.mark.integration
def test_a_port_that_is_taken_after_the_check_is_an_error_too() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = Published("db", 5432, taken.getsockname()[1])
        with pytest.raises(BadStack, match=f"port {port.port} of db"), listening([port], lambda *_: None, print):
            pass


@pytest.mark.parametrize(("host", "is_own"), [("web", True), ("localhost:8000", True), ("shop.example", False)])
def test_a_redirect_keeps_the_address_that_the_client_has_used(host: str, is_own: bool) -> None:
    request = Request("GET", "/", headers=(("Host", host),))
    origins = Origins("http://127.0.0.1:1", "http://localhost:8000", hosts=frozenset(["web", "localhost:8000"]))

    ((_, location),) = origins.seen_by(request).outbound_headers((("Location", "http://localhost:8000/a"),))

    assert (location, origins.is_foreign(request)) == (f"http://{host if is_own else '127.0.0.1:1'}/a", not is_own)


def test_only_a_service_that_exists_for_tests_is_a_runner() -> None:
    active = {"web-test": {"ports": [{}]}, "worker": {"command": ["sidekiq", "-e", "test"]}, "e2e": {}}
    services = active | {"tools": {"profiles": ["a"]}, "migrate": {"profiles": ["a"]}}

    assert [name for name in services if is_runner(name, services, active)] == ["e2e", "tools"]
