"""Secrets and configs on a real cluster: visible only to the tasks that reference them, and rotated under load."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from pytest_swarm import Load
from pytest_swarm.cluster.local import Cluster
from pytest_swarm.cluster.node import Node
from pytest_swarm.cluster.services.service import Service
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import IMAGE, read, succeed

pytestmark = pytest.mark.cluster

OLD, NEW = "pa55-of-yesterday", "pa55-of-today"
DISKS = ("/var/lib", "/etc", "/root", "/tmp", "/opt")


@pytest.fixture
def secrets(swarm: Cluster) -> Iterator[dict[str, str]]:
    """Secrets "old" and "new" and the config "settings"; name -> id."""
    api = swarm.api
    made = {name: api.create_secret(name, value.encode())["ID"] for name, value in (("old", OLD), ("new", NEW))}
    settings = api.create_config("settings", b"color=red\n")["ID"]
    yield {**made, "settings": settings}
    for service in swarm.services:
        service.remove()
    for secret_id in made.values():
        api.remove_secret(secret_id)
    api.remove_config(settings)


def update(service: Service, *options: str) -> None:
    """Run a rolling update with the stock CLI, and wait for convergence."""
    superseded = [task["ID"] for task in service.tasks()]
    succeed(service.cluster.nodes[0], "service", "update", "--detach", "--quiet", *options, service.name)
    service.wait_converged(superseded=superseded)


def files_containing(node: Node, text: str, *directories: str) -> list[str]:
    """The node's files under these directories that contain the text."""
    # grep fails if it finds nothing, or if a process exits meanwhile.
    return read(node, "sh", "-c", 'grep -rlsaF "$@" || true', "grep", text, *directories).split()


def in_tasks(service: Service, path: str) -> list[str]:
    """Content of a file as each running task sees it."""
    contents = []
    for task in service.tasks():
        if task["Status"]["State"] == "running":
            process = task["Status"]["ContainerStatus"]["PID"]
            contents.append(read(service.cluster.node_of(task), "cat", f"/proc/{process}/root{path}"))
    return contents


def test_rotation_under_load_loses_nothing(deploy: Callable[..., Service], load: Load, secrets: dict[str, str]) -> None:
    web = deploy(replicas=3)
    update(web, "--secret-add", "source=old,target=password", "--config-add", "source=settings,target=/etc/settings")
    assert in_tasks(web, "/run/secrets/password") == [OLD] * 3
    assert in_tasks(web, "/etc/settings") == ["color=red\n"] * 3

    with load(web) as run:
        update(web, "--secret-rm", "old", "--secret-add", "source=new,target=password")

    assert run.lost == 0, run.explain()
    assert run.duplicates == 0, run.explain()
    assert in_tasks(web, "/run/secrets/password") == [NEW] * 3


def test_a_secret_is_only_where_a_task_needs_it_and_on_no_disk(
    swarm: Cluster, deploy: Callable[..., Service], secrets: dict[str, str]
) -> None:
    if swarm.engine.name == "docker":
        pytest.skip("Docker's secret storage is not under test")
    last = swarm.nodes[-1]
    web = deploy(replicas=1, constraints=[f"node.hostname=={last.name}"])
    update(web, "--secret-add", "old")
    assert in_tasks(web, "/run/secrets/old") == [OLD]

    assert [node.name for node in swarm.nodes if files_containing(node, OLD, "/run", "/dev/shm")] == [last.name]
    assert {node.name: files_containing(node, OLD, *DISKS) for node in swarm.nodes} == {
        node.name: [] for node in swarm.nodes
    }

    web.remove()
    wait_until(lambda: _is_clean(last), what="the secret to be erased", timeout=20.0)


def test_a_template_is_rendered_for_each_task(
    swarm: Cluster, deploy: Callable[..., Service], secrets: dict[str, str]
) -> None:
    template = '{{.Service.Name}} {{.Task.Slot}} {{.Node.Hostname}} {{env "COLOR"}} {{secret "password"}}'
    created = swarm.api.create_config("greeting", template.encode(), templating={"name": "golang"})
    try:
        web = deploy(replicas=2, env={"COLOR": "red"})
        update(web, "--secret-add", "source=old,target=password", "--config-add", "source=greeting,target=/greeting")
        running = [task for task in web.tasks() if task["Status"]["State"] == "running"]
        expected = [f"web {task['Slot']} {swarm.node_of(task).name} red {OLD}" for task in running]
        assert len(expected) == 2
        assert in_tasks(web, "/greeting") == expected
        web.remove()
    finally:
        swarm.api.remove_config(created["ID"])


def test_a_config_can_be_the_program_of_a_task(swarm: Cluster) -> None:
    created = swarm.api.create_config("program", b"#!/bin/sh\nexec sleep 600\n")
    try:
        options = ("--config", "source=program,target=/program,mode=0755", "--entrypoint", "/program")
        succeed(swarm.nodes[0], "service", "create", "--quiet", "--no-resolve-image", "--name", "own", *options, IMAGE)
        succeed(swarm.nodes[0], "service", "rm", "own")
    finally:
        swarm.api.remove_config(created["ID"])


def test_a_secret_in_use_cannot_be_removed(
    swarm: Cluster, deploy: Callable[..., Service], secrets: dict[str, str]
) -> None:
    web = deploy(replicas=1)
    update(web, "--secret-add", "old")
    status, output = swarm.nodes[0].container.exec_run(["docker", "secret", "rm", "old"])
    assert status == 1
    in_use = "rpc error: code = InvalidArgument desc = secret 'old' is in use by the following service: web"
    assert in_use in output.decode()


def _is_clean(node: Node) -> Done[None] | NotYet:
    found = files_containing(node, OLD, "/run")
    return NotYet(f"{node.name} still has {', '.join(found)}") if found else Done(None)
