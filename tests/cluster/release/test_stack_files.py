"""A file for `docker stack deploy`, with ready-made images, external secrets and constraints, works as it is."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.services.convergence import Unschedulable

pytestmark = pytest.mark.timeout(300)
STACK = """
services:
  web:
    image: docker-swarm-test:1
    command: /docker-swarm-test
    secrets: [db_password, db_url]
    configs: [site]
    deploy:
      labels: [traefik.http.services.web.loadbalancer.server.port=8080]
      placement: {constraints: [node.role == worker]}
      resources: {reservations: {cpus: "4000"}}
      restart_policy: {condition: on-failure}
      update_config: {order: start-first, monitor: 1s}
secrets:
  db_password: {external: true}
  db_url: {external: true}
configs:
  site: {external: true}
"""
READS_CONTENTS = (
    "assert len(open('/run/secrets/db_password').read()) == 32;"
    "assert open('/run/secrets/db_url').read() == 'given'; assert 'services' in open('/site').read()"
)


def deploy(swarm, file, text):
    file.write_text(text)
    seed = [f'python3 -c "{READS_CONTENTS}"']
    return swarm.deploy_stack(file, secrets={"db_url": "given"}, configs={"site": file}, seed=seed)


@pytest.mark.usefixtures("docker_may_lose")
def test_a_release_replaces_the_tasks_of_ready_made_images(swarm, load, tmp_path):
    stack = deploy(swarm, tmp_path / "stack.yml", STACK)

    with load(stack, rate=5) as run:
        stack.release()

    assert len(stack["web"].tasks()) == 2
    assert "only replaced the tasks of web" in " ".join(run.not_checked)


def test_a_seed_does_not_wait_for_a_task_that_no_node_can_run(swarm, tmp_path):
    text = STACK.replace("node.role == worker", "node.platform.os == windows")

    with pytest.raises(Unschedulable, match=r"cannot start: .*change its constraints"):
        deploy(swarm, tmp_path / "stack.yml", text)
