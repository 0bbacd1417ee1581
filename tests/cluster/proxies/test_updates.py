"""Updates behind common proxies, which discover tasks themselves and notice changes late."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable

import pytest

from orchestrator.model.zero_loss import DEFAULT_DRAIN_IDLE_TIMEOUT_S
from pytest_swarm import Load, LoadRun
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE
from tests.cluster.losses import assert_only_docker_loses
from tests.cluster.proxies.conftest import HOST, DeployBehind, Proxy, proxy_name

pytestmark = pytest.mark.cluster

RATE = 50
"""Requests per second. At 20, half of the runs miss a proxy that routes to a stopped task."""
READ_TIMEOUT_SECONDS = 60.0
AFTERWARDS_SECONDS = 20.0
"""Longer than a proxy takes to notice that a task is gone."""
UPDATE_TIMEOUT_SECONDS = 400.0
NO_GRACEFUL_SHUTDOWN = {"BLOCK_SECONDS": "0.05"}
"""The service exits immediately on SIGTERM, dropping in-flight requests."""


ProxyLoad = Callable[..., LoadRun]


@pytest.fixture
def proxy_load(swarm: Cluster, load: Load, proxy: Proxy) -> ProxyLoad:
    """A constant-rate load on the service through the proxy."""
    front = swarm.service(proxy_name(proxy))
    # Beside the rest of the gate, the load container can wait for a CPU longer than the default of half a second.
    timing = {"rate": RATE, "late_after": 5, "read_timeout": READ_TIMEOUT_SECONDS}
    return functools.partial(load, through=front, url=f"http://{HOST}/", **timing)


def update(web: Service) -> None:
    web.update(image=NEXT_IMAGE, timeout=UPDATE_TIMEOUT_SECONDS)


def update_twice(web: Service) -> None:
    update(web)
    force(web)


def force(web: Service) -> None:
    web.update(force=True, timeout=UPDATE_TIMEOUT_SECONDS)


def scale(web: Service) -> None:
    web.scale(6)
    web.scale(2)


def seconds_of(change: Callable[[Service], None], service: Service) -> float:
    began = time.monotonic()
    change(service)
    return time.monotonic() - began


@pytest.mark.parametrize(
    "proxy",
    [
        pytest.param("traefik --providers.swarm.refreshSeconds=5", marks=pytest.mark.weekly, id="after 5 s"),
        pytest.param("traefik", marks=pytest.mark.weekly, id="after 15 s"),
    ],
    indirect=True,
)
@pytest.mark.usefixtures("docker_may_lose")
def test_an_update_behind_traefik_loses_nothing(
    swarm: Cluster, deploy_behind: DeployBehind, proxy_load: ProxyLoad
) -> None:
    """Traefik notices the update up to one refresh interval late. Until then, it routes to the old tasks."""
    web, _ = deploy_behind(replicas=2, order="start-first", parallelism=2, env=NO_GRACEFUL_SHUTDOWN)

    with proxy_load(web) as run:
        update(web)

    assert_only_docker_loses(run, swarm.engine.name)


@pytest.mark.parametrize(
    ("order", "change"), [("stop-first", update_twice), ("start-first", update_twice), ("stop-first", scale)]
)
def test_a_change_behind_a_proxy_loses_nothing(
    deploy_behind: DeployBehind, proxy_load: ProxyLoad, order: str, change: Callable[[Service], None]
) -> None:
    web, _ = deploy_behind(replicas=3, order=order, env=NO_GRACEFUL_SHUTDOWN)

    with proxy_load(web) as run:
        took = seconds_of(change, web)
        time.sleep(AFTERWARDS_SECONDS)

    print(f"{order} {change.__name__}: {took:.0f} s, {run.explain()}")  # noqa: T201
    assert run.lost == 0, run.explain()


def test_requests_right_after_an_update_that_the_proxy_has_not_noticed(
    deploy_behind: DeployBehind, proxy_load: ProxyLoad
) -> None:
    """The old tasks had no connections, so they stopped early. The proxy still routes to them."""
    web, _ = deploy_behind(replicas=3, env=NO_GRACEFUL_SHUTDOWN)

    took = seconds_of(update, web)
    with proxy_load(web, expect_change=False) as run:
        time.sleep(AFTERWARDS_SECONDS)

    print(f"an update without load: {took:.0f} s, {run.explain()}")  # noqa: T201
    assert run.lost == 0, run.explain()


def test_an_update_that_does_not_wait_for_the_proxy_is_as_short_as_without_it(
    swarm: Cluster, deploy_behind: DeployBehind, proxy_load: ProxyLoad, proxied: str
) -> None:
    """With the label, idle connections close immediately, and the proxy retries what it has just sent on them."""
    alone = swarm.deploy(
        f"{IMAGE}:1", name="alone", command=COMMAND, env=NO_GRACEFUL_SHUTDOWN, networks=[proxied], publish={}
    )
    web, _ = deploy_behind(replicas=3, env=NO_GRACEFUL_SHUTDOWN, labels={"swarm.drain-idle": "0s"})

    with proxy_load(web) as run:
        # In turn and under the same load: on two cores it slows every step of an update.
        pairs = [(seconds_of(change, web), seconds_of(change, alone)) for change in (update, force, force)]
        time.sleep(AFTERWARDS_SECONDS)

    # A busy machine only adds time, whereas a wait for idle connections would delay each task of every update.
    took, without = map(min, zip(*pairs, strict=True))
    print(f"an update: {without:.1f} s without a proxy, {took:.1f} s behind one, {run.explain()}")  # noqa: T201
    assert run.lost == 0, run.explain()
    assert took < without + DEFAULT_DRAIN_IDLE_TIMEOUT_S, pairs
