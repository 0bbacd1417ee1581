"""A real nginx on the overlay network, which finds the service through DNS, as the article suggests.

With the upstream `tasks.web`, nginx connects to tasks directly and bypasses the load balancer. Only two things then
protect requests from a stopping task: DNS, which drops the task first, and its node, which waits for open connections.
With the upstream `web`, nginx connects to the virtual IP. It must not retry (`proxy_next_upstream off`), or it would
hide each loss.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.services.service import Service
from tests.cluster.command_line import update_and_wait
from tests.cluster.conftest import overlay_network

if TYPE_CHECKING:
    import docker

pytestmark = pytest.mark.cluster

# No port is published, so the spec does not reveal which port the service will listen on.
SLOW_TO_LISTEN = {"BOOT_SECONDS": "2"}
_SUCCESS_LINE = re.compile(r"(?:^|: )\d+\.\d{3} 200 ")


@pytest.fixture(scope="module")
def edge_image(request: pytest.FixtureRequest, swarm: Cluster, swarm_host: docker.DockerClient) -> str:
    """Load the image into every node."""
    from pytest_swarm.plugin.stash import session_of
    from tests.cluster.proxies.edge import ensure_edge_image

    archives = ensure_edge_image(swarm_host, progress=session_of(request.config).progress)
    swarm.load_images(archives)
    (name,) = archives
    return name


@pytest.fixture(scope="module")
def webnet(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    with overlay_network(request, swarm, "webnet") as name:
        yield name


@pytest.fixture
def deploy_behind_edge(
    swarm: Cluster, edge_image: str, webnet: str, deploy: Callable[..., Service]
) -> Callable[..., tuple[Service, Service]]:
    """Deploy the unpublished `web` and the published `edge`, which proxies to `upstream`; arguments as for `deploy`."""

    def deploy_both(*, upstream: str, **arguments: object) -> tuple[Service, Service]:
        web = deploy(networks=[webnet], publish={}, **arguments)
        edge = swarm.deploy(
            edge_image,
            name="edge",
            command=["/edge"],
            replicas=2,
            networks=[webnet],
            publish={80: 80},
            env={"UPSTREAM": upstream},
        )
        return web, edge

    return deploy_both


@pytest.fixture
def othernet(request: pytest.FixtureRequest, swarm: Cluster) -> Iterator[str]:
    """A second network, without services yet."""
    with overlay_network(request, swarm, "othernet") as name:
        yield name


def error_lines(edge: Service) -> str:
    """nginx's log without the requests that returned 200."""
    return "\n".join(line for line in edge.logs().splitlines() if not _SUCCESS_LINE.search(line))


# With many slow requests, a task nearly always has a connection, which keeps it from stopping. It takes few, fast
# requests to hit a task that stops while nginx still caches its address.
@pytest.mark.parametrize(("users", "block_seconds"), [(10, "1"), (2, "0.02")])
def test_an_update_behind_nginx_loses_nothing(
    deploy_behind_edge: Callable[..., tuple[Service, Service]],
    load: Load,
    users: int,
    block_seconds: str,
) -> None:
    web, edge = deploy_behind_edge(
        upstream="tasks.web", replicas=3, order="stop-first", env={"BLOCK_SECONDS": block_seconds}
    )

    with load(web, through=edge, users=users, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.lost == 0, run.explain() + error_lines(edge)
    assert run.duplicates == 0, run.explain()
    assert run.versions == {"1", "2"}


def test_networks_and_aliases_change_and_the_virtual_ip_loses_nothing(
    deploy_behind_edge: Callable[..., tuple[Service, Service]], load: Load, webnet: str, othernet: str
) -> None:
    web, edge = deploy_behind_edge(upstream="web", replicas=3, parallelism=2, env=SLOW_TO_LISTEN)

    with load(web, through=edge, requests=None, targets="all-nodes") as run:
        update_and_wait(web, "--network-add", othernet)
        update_and_wait(web, "--network-rm", webnet, "--network-add", f"name={webnet},alias=shop")
        update_and_wait(web, "--network-rm", othernet)

    assert run.lost == 0, run.explain() + error_lines(edge)
    assert run.duplicates == 0, run.explain()
    (attached,) = web.inspect()["Spec"]["TaskTemplate"]["Networks"]
    assert attached["Aliases"] == ["shop"]


@pytest.mark.loss_budget(lost="any")
def test_without_the_readiness_gate_the_virtual_ip_loses_requests(
    swarm: Cluster, deploy_behind_edge: Callable[..., tuple[Service, Service]], load: Load
) -> None:
    """Negative control for the test above."""
    if swarm.engine.name == "docker":
        pytest.skip("Docker's swarm mode ignores the label")
    labels = {"swarm.readiness": "off"}
    web, edge = deploy_behind_edge(upstream="web", replicas=3, env=SLOW_TO_LISTEN, labels=labels)

    with load(web, through=edge, users=10, requests=None, targets="all-nodes") as run:
        web.update(image="docker-swarm-test:2")

    assert run.lost > 0
    assert not any(loss.received for loss in run.ledger.losses), run.explain()
