"""Follows only the printed fixes of services behind real proxies, until the update loses nothing."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_swarm import Load, LoadRun
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import IMAGE, command_of
from tests.cluster.proxies.conftest import HOST
from tests.cluster.proxies.fronts import CONFIGURED_PROXIES
from tests.support.pasting import keywords_in

pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(lost="any")]


@pytest.fixture
def serve(swarm: Cluster, proxied: str) -> Callable[..., Service]:
    def deploy(name: str, **env: str) -> Service:
        command = command_of("calling_server.py")
        return swarm.deploy(f"{IMAGE}:1", name=name, command=command, replicas=1, networks=proxied, publish={}, env=env)

    return deploy


def start_with(start: Callable[..., Service], name: str, lines: str) -> Service:
    known = CONFIGURED_PROXIES[name]
    return start(name, shlex.split(known.command), known.configuration % lines)


def release(load: Load, front: Service, services: Sequence[Service], fixes: dict[str, dict]) -> LoadRun:
    """Update all services at once. The release itself brings the fixes."""
    with (
        load(services[0], through=front, url=f"http://{HOST}/items", rate=10, late_after=5) as run,
        ThreadPoolExecutor() as threads,
    ):
        list(threads.map(lambda service: service.update(force=True, **fixes.get(service.name, {})), services))
    print(run.explain())  # noqa: T201
    return run


def test_each_service_on_the_path_gets_its_fix_at_once(
    serve: Callable[..., Service], start: Callable[..., Service], load: Load
) -> None:
    api = serve("api", BOOT="1")
    services = [serve("web", CALLEE="api", BOOT="2"), api, serve("worker", BOOT="3")]
    lines = CONFIGURED_PROXIES["nginx"].proxy.lines.format(name="web", port=8080)
    front = start_with(start, "nginx", f"{lines} proxy_set_header Host $host;")

    run = release(load, front, services, {})

    causes = [found for cause in run.causes for found in (cause, *cause.hidden)]
    assert {(cause.service, cause.code) for cause in causes} == {
        ("web", "only-replica-stopped"),
        ("api", "only-replica-stopped"),
    }
    fixes = {cause.service: keywords_in(cause.config) for cause in causes}
    assert set(fixes["web"]) == {"order", "healthcheck"}
    assert release(load, front, services, fixes).lost == 0


def test_caddy_s_log_shows_that_it_marked_its_upstream_as_failed(
    serve: Callable[..., Service], start: Callable[..., Service], load: Load
) -> None:
    web = serve("web", BOOT="1")
    front = start_with(start, "caddy", "reverse_proxy web:8080 {\n  fail_duration 30s\n}")

    run = release(load, front, [web], {})

    causes = {cause.code: cause for cause in run.causes}
    assert set(causes) == {"only-replica-stopped", "upstream-marked-down"}
    assert "no upstreams available" in dict(causes["upstream-marked-down"].evidence)["log"]
    assert "remove `fail_duration`" in causes["upstream-marked-down"].advice
    front.remove()
    front = start_with(start, "caddy", "reverse_proxy web:8080")
    assert release(load, front, [web], {"web": keywords_in(causes["only-replica-stopped"].config)}).lost == 0
