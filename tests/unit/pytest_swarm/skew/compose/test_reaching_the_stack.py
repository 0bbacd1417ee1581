"""What the team's tests reach: published ports and the router, but not the user's own Compose project."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from pytest_swarm.skew.compose.compose_guard import guarding_compose
from pytest_swarm.skew.compose.published_ports import Published, listening
from pytest_swarm.skew.replay.messages import Request
from pytest_swarm.skew.replay.origins import Origins
from pytest_swarm.skew.replay.suite import Suite, run_suite
from pytest_swarm.stack.runner_service import is_runner
from pytest_swarm.stack.translation import BadStack


@pytest.fixture
def calls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("docker", "docker-compose"):
        (tmp_path / name).write_text(f'#!/bin/sh\necho "$COMPOSE_PROJECT_NAME $*" >>{tmp_path}/calls')
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "shop")
    return tmp_path / "calls"


@pytest.mark.parametrize(
    "command", ["docker compose -p ps run web", "sh -c 'docker-compose exec web a' || true", "docker -l a compose down"]
)
def test_compose_is_stopped_with_advice(command: str, calls: Path) -> None:
    with pytest.raises(BadStack, match="--run-in SERVICE"), guarding_compose() as variables:
        run_suite(Suite(command), "", variables)

    assert not calls.exists()


def test_other_docker_commands_run(calls: Path) -> None:
    with guarding_compose() as variables:
        run_suite(Suite("docker compose version; docker run compose up"), "", variables)

    assert calls.read_text() == "shop compose version\nshop run compose up\n"


def test_a_taken_port_is_reported_before_the_tests_start() -> None:
    warnings: list[str] = []
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = Published("db", 5432, taken.getsockname()[1])
        with listening([port], lambda *_: None, warnings.append):
            assert f"port {port.port} of db is taken" in warnings[0]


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
