"""A team with one replica pastes the verdict's line, which accepts its downtime and no other fault."""

from __future__ import annotations

import re

import pytest

from pytest_swarm import BudgetBroken
from tests.cluster.example_shop import commit, copy_shop, edit

pytestmark = pytest.mark.timeout(900)
COMPOSE = """\
services:
  web:
    build: .
    command: python3 web.py
    ports: ["8080:8080"]
    healthcheck: {test: "true", interval: 8s}
"""
LOCUSTFILE = """\
from locust import HttpUser, constant, task


class Visitor(HttpUser):
    wait_time = constant(0.5)

    @task
    def browse(self):
        self.client.get("/")
        self.client.get("/login")
"""


@pytest.mark.loss_budget(lost=0, longest_gap="3s")
def test_the_printed_line_accepts_only_the_downtime(swarm, load, tmp_path, swarm_host, monkeypatch, request):
    shop = copy_shop(tmp_path / "shop", swarm_host)
    (shop / "compose.yml").write_text(COMPOSE)
    (shop / "locustfile.py").write_text(LOCUSTFILE)
    commit(shop)
    monkeypatch.chdir(shop)
    edit(shop / "app/web.py", 'os.environ["RELEASE"]', '"next"')
    stack = swarm.deploy_stack("compose.yml", from_ref="main")
    with pytest.raises(BudgetBroken, match="healthcheck's interval") as raised, load(stack, rate=10):
        stack.release()

    (line,) = re.findall(r"@(pytest\.mark\.loss_budget\(.*\))", str(raised.value))
    request.node.add_marker(eval(line), append=False)
    with load(stack, rate=10) as run:
        stack.rollback()

    assert (run.result.status, run.result.judged.lost) == ("passed", 0)
    assert f"interval); {run.lost} requests lost" in " ".join(run.explain().split())

    stack.remove()
    edit(shop / "app/web.py", "self.respond(200, LOGIN)", "self.respond(500, LOGIN)")
    stack = swarm.deploy_stack("compose.yml", from_ref="main")
    with pytest.raises(BudgetBroken), load(stack, locustfile="locustfile.py") as run:
        stack.release()

    assert {entry.record.path for entry in run.result.judged.losses} == {"/login"}
    assert run.result.audits.downtime.accepted_lost
