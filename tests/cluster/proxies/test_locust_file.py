"""A Locust file reaches a site by its name through Traefik, and another service on localhost."""

import pytest

from tests.cluster.command_line import succeed
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE, QUICK
from tests.cluster.proxies.conftest import HOST

pytestmark = pytest.mark.cluster

VISITORS = f"""
import requests
from locust import HttpUser, constant, task

requests.get("http://localhost:9000/").raise_for_status()

class Visitor(HttpUser):
    host = "https://{HOST}"
    wait_time = constant(0.2)

    def on_start(self):
        self.client.get("/").raise_for_status()

    @task
    def visit(self):
        self.client.get("/")
        self.client.get("http://localhost:9000/", name="other")
"""


@pytest.mark.loss_budget(lost="any")
def test_the_users_start_once_the_proxy_has_their_route(swarm, deploy, load, proxy, proxied, tmp_path) -> None:
    (tmp_path / "visitors.py").write_text(VISITORS)
    other = swarm.deploy(
        f"{IMAGE}:1", command=COMMAND, replicas=1, publish={9000: 8080}, env=QUICK, labels={"swarm.drain-timeout": "1s"}
    )
    # Traefik finds a later service only at its next poll.
    succeed(swarm.leader, "service", "scale", "traefik=1")
    web = deploy(networks=[proxied], publish={}, labels=dict(proxy.labels), replicas=1, env=QUICK)

    with load(web, through="traefik", locustfile=tmp_path / "visitors.py", users=3) as run:
        other.update(image=NEXT_IMAGE)

    assert {entry.record.path for entry in run.ledger.losses} <= {"other"}, run.explain()
    assert run.ledger.lost_before == 0
    assert "proxy-down" not in [cause.code for cause in run.causes]
    assert run.versions == {"1", "2"}
