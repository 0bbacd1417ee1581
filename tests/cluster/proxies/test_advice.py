"""Applies the report's advice to each real proxy, after which the same update loses nothing.

The load reaches the proxies by URL, as real clients do.
"""

from __future__ import annotations

import shlex
import urllib.request
from collections.abc import Callable

import pytest
import yaml

from pytest_swarm import InvalidRun, Load, LoadRun
from pytest_swarm.analysis.causes.causes import Cause
from pytest_swarm.analysis.causes.proxies import NGINX, TRAEFIK, Proxy
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import succeed
from tests.cluster.conftest import IMAGE, NEXT_IMAGE, command_of
from tests.cluster.proxies.conftest import HOST, NETWORK, PROXIES, wait_for_route
from tests.cluster.proxies.fronts import CONFIGURED_PROXIES

pytestmark = pytest.mark.cluster

UNDRAINED = {"swarm.drain": "off"}
"""Emulates an orchestrator that does not wait for proxies to notice a stopping task."""
GRACEFUL = {"BLOCK_SECONDS": "0.05", "GRACEFUL": "1"}
RATE = 50.0


def update(load: Load, web: Service, front: Service, *, is_advised: bool = True) -> LoadRun:
    """Without the advice, a proxy may keep stale upstreams and still lose nothing, which leaves the run unproven."""
    run = load(web, through=front, url=f"http://{HOST}/", rate=RATE, read_timeout=60.0)
    try:
        with run:
            web.update(image=NEXT_IMAGE)
    except InvalidRun:
        if is_advised or not run.unproven_reasons or run.violations:
            raise
    print(f"{front.name}: {run.explain()}")  # noqa: T201
    return run


def advice_in(run: LoadRun, proxy: Proxy) -> str:
    """The configuration lines that the report advises for this proxy."""
    (finding,) = [each for each in run.causes if each.cause is Cause.PROXY]
    assert finding.advice.startswith(f"{proxy.title} kept routing to a task for "), finding.advice
    return finding.lines


@pytest.mark.parametrize("name", CONFIGURED_PROXIES)
@pytest.mark.loss_budget(lost="any")
def test_the_advised_configuration_loses_nothing(
    deploy: Callable[..., Service], start: Callable[..., Service], load: Load, proxied: str, name: str
) -> None:
    known = CONFIGURED_PROXIES[name]
    web = deploy(replicas=2, networks=[proxied], publish={}, env=GRACEFUL, labels=UNDRAINED)
    front = start(name, shlex.split(known.command), known.configuration % known.default_upstream)
    run = update(load, web, front, is_advised=False)
    front.remove()
    lines = advice_in(run, known.proxy) if run.lost else known.proxy.lines.format(name="web", port=8080)

    web.update(image="docker-swarm-test:1")
    run = update(load, web, start(name, shlex.split(known.command), known.configuration % lines))

    assert run.lost == 0, run.explain()


@pytest.mark.loss_budget(lost="any")
def test_traefik_with_the_advised_label_loses_nothing(
    deploy: Callable[..., Service], start: Callable[..., Service], load: Load, proxied: str
) -> None:
    """The service also has an older-style label, as most do. Traefik drops a service that mixes both styles."""
    known = PROXIES["traefik"]
    settings = {"replicas": 2, "networks": [proxied], "publish": {}, "env": GRACEFUL}
    own = {**known.labels, **UNDRAINED, "traefik.docker.network": NETWORK}
    web = deploy(labels=own, **settings)
    front = start("traefik", list(known.command), options=known.options)
    run = update(load, web, front, is_advised=False)
    web.remove()
    # Half of the updates lose nothing, depending on when Traefik next polls the tasks.
    lines = advice_in(run, TRAEFIK) if run.lost else 'deploy: {labels: {traefik.docker.lbswarm: "true"}}'

    labels = yaml.safe_load(lines)["deploy"]["labels"]
    web = deploy(labels={**own, **labels}, **settings)
    run = update(load, web, front)

    assert run.lost == 0, run.explain()


def test_the_advice_for_nginx_preserves_paths_and_redirects(
    swarm: Cluster, start: Callable[..., Service], proxied: str
) -> None:
    """A variable in `proxy_pass` leaves the path and the service's redirects as they are."""
    swarm.deploy(
        f"{IMAGE}:1", name="web", command=command_of("plain_server.py"), replicas=1, networks=[proxied], publish={}
    )
    known = CONFIGURED_PROXIES["nginx"]
    advised = NGINX.lines.format(name="web", port=8080).replace("# rewrite", "rewrite").replace("# proxy_", "proxy_")
    for lines in ("proxy_pass http://web:8080/;", advised):
        configuration = (known.configuration % lines).replace("location /", "location /api/", 1)
        front = start("nginx", shlex.split(known.command), configuration)
        page = wait_for_route(swarm, "/api/7")
        with urllib.request.urlopen(page.removesuffix("7") + "moved", timeout=5) as response:
            assert len(response.read()) == 7
        front.remove()


@pytest.mark.loss_budget(lost="any")
def test_one_replica_behind_nginx_needs_nothing_but_start_first(
    swarm: Cluster, deploy: Callable[..., Service], start: Callable[..., Service], load: Load, proxied: str
) -> None:
    web = deploy(replicas=1, networks=[proxied], publish={}, env={**GRACEFUL, "BOOT_SECONDS": "2"})
    known = CONFIGURED_PROXIES["nginx"]
    front = start("nginx", shlex.split(known.command), known.configuration % "proxy_pass http://web:8080;")

    run = update(load, web, front)

    (finding,) = run.causes
    assert finding.cause is Cause.ONE_REPLICA
    order = yaml.safe_load(finding.lines)["deploy"]["update_config"]["order"]
    succeed(swarm.leader, "service", "update", "--quiet", "--update-order", order, web.name)
    web.update(image=f"{IMAGE}:1")
    run = update(load, web, front)
    assert run.lost == 0, run.explain()


def test_a_load_waits_until_traefik_has_discovered_a_new_service(
    deploy: Callable[..., Service], start: Callable[..., Service], load: Load, proxied: str
) -> None:
    """Traefik has just polled, and returns 404 until its next poll."""
    known = PROXIES["traefik"]
    front = start("traefik", list(known.command), options=known.options)
    web = deploy(labels=known.labels, replicas=1, networks=[proxied], publish={}, env=GRACEFUL)

    with load(web, through=front, url=f"http://{HOST}/", requests=50, expect_change=False) as run:
        pass

    assert run.lost == 0, run.explain()
