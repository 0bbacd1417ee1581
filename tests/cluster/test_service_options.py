"""The settings of real services on a cluster: they reach the container, can be updated, and are removed afterwards."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from pytest_swarm import BadArgument, BudgetBroken, Cluster, InvalidRun, Load, Service
from pytest_swarm.cluster.services.service_spec import with_container
from tests.cluster.conftest import COMMAND, IMAGE, QUICK, command_of

pytestmark = pytest.mark.cluster


def container_of(swarm: Cluster, service: Service):
    (task,) = [task for task in service.tasks() if task["Status"]["State"] == "running"]
    return swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])


def evaluate(swarm: Cluster, service: Service, expression: str) -> str:
    source = f"import os, socket; print({expression})"
    return container_of(swarm, service).exec_run(["/usr/bin/python3", "-ISBc", source]).output.decode().strip()


def created(swarm: Cluster) -> set[str]:
    names = {found["Spec"]["Name"] for found in (*swarm.api.secrets(), *swarm.api.configs())}
    names |= {network["Name"] for network in swarm.api.networks() if network["Scope"] == "swarm"}
    return names | {volume.name for node in swarm.nodes for volume in node.client.volumes.list()}


def test_settings_reach_the_container_and_are_removed(
    swarm: Cluster, deploy: Callable[..., Service], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = created(swarm)
    monkeypatch.chdir(tmp_path)
    Path("static").mkdir()
    Path("static/page").write_text("page")
    Path("app.toml").write_text("config")
    backend = swarm.create_network("settings")
    swarm.deploy(f"{IMAGE}:1", name="db", command=COMMAND, replicas=1, publish={}, networks=backend, env=QUICK)
    web = deploy(
        replicas=1,
        networks=backend,
        volumes=["data:/data", "./static:/static:ro", {"type": "tmpfs", "target": "/$scratch"}],
        secrets={"key": "pa$$word", "kept": "kept"},
        configs={"/etc/app.toml": Path("app.toml")},
        stop_signal="SIGKILL",
        mem_limit="200m",
        cpus=0.5,
        pids_limit=100,
    )
    read_all = (
        "[open(path).read() for path in ('/run/secrets/key', '/run/secrets/kept', '/etc/app.toml', '/static/page')]"
    )

    assert evaluate(swarm, web, read_all) == "['pa$$word', 'kept', 'config', 'page']"
    assert evaluate(swarm, web, "socket.create_connection((b'db', 8080), 20).getpeername()[1]") == "8080"
    assert evaluate(swarm, web, "open('/data/row', 'w').write('row'), os.path.ismount('/$scratch')") == "3 True"

    web.update(secrets={"key": "rotated"}, env={"POOL": 5}, user=1000, init=True, mem_limit="300m")

    assert evaluate(swarm, web, read_all) == "['rotated', 'kept', 'config', 'page']"
    assert evaluate(swarm, web, "open('/data/row').read(), os.environ['POOL'], os.getuid()") == "row 5 1000"
    limits = container_of(swarm, web).attrs["HostConfig"]
    assert [limits[key] for key in ("Memory", "NanoCpus", "PidsLimit", "Init")] == [300 << 20, 5 * 10**8, 100, True]

    web.rollback()

    assert evaluate(swarm, web, "open('/run/secrets/key').read(), 'POOL' in os.environ") == "pa$$word False"

    swarm.reset(keep=[web])
    assert {"data", "settings"} <= created(swarm)
    swarm.reset()
    assert created(swarm) == before
    assert [node.container.exec_run(["test", "-e", str(tmp_path)]).exit_code for node in swarm.nodes[:1]] == [1]


@pytest.mark.parametrize(
    "keywords",
    [{"volumes": "a:b:c:d"}, {"volumes": "./absent.conf:/a.conf"}, {"mem_limit": "much"}, {"cpus": -1}],
    ids=str,
)
def test_what_compose_rejects_is_refused_by_name(deploy: Callable[..., Service], keywords: dict) -> None:
    with pytest.raises(BadArgument, match=f"^{next(iter(keywords))} "):
        deploy(**keywords)


def test_a_stack_uses_the_names_of_swarm_images(swarm: Cluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(f"services: {{web: {{image: '{IMAGE}:1', command: {COMMAND}}}}}")

    assert swarm.deploy_stack(tmp_path / "compose.yml", name="given")["web"].nodes()


def test_a_dns_watch_finds_a_named_network_by_its_key(swarm: Cluster, tmp_path: Path) -> None:
    web = {"image": f"{IMAGE}:1", "command": COMMAND, "networks": ["default", "back", "edge"]}
    networks = {"back": {"name": "inner"}, "edge": {"name": "proxy", "external": True}}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}, "networks": networks}))
    service = swarm.deploy_stack(tmp_path / "compose.yml", name="named")["web"]

    chosen = [swarm.dns(service, network=given).network for given in ("default", "back", "edge", "inner")]

    assert chosen == ["named_default", "inner", "proxy", "inner"]


@pytest.mark.loss_budget(ratio=1)
def test_an_update_that_outlasts_the_load_is_unproven(deploy: Callable[..., Service], load: Load) -> None:
    web = deploy(replicas=2, delay="1m", env=QUICK)

    with pytest.raises(InvalidRun, match="web was still updating"), load(web, rate=5, late_after=10):
        web.reconfigure(lambda spec: with_container(spec, Env=["BLOCK_SECONDS=0.1"]))


@pytest.mark.loss_budget(websockets_dropped=0, streams_dropped=0)
@pytest.mark.usefixtures("docker_may_lose")
def test_a_budget_allows_a_clean_close_and_forbids_a_drop(swarm: Cluster, load: Load) -> None:
    settings = {"replicas": 2, "labels": {"swarm.drain-timeout": "1s"}, "env": {"CLEAN": "1"}}
    web = swarm.deploy(f"{IMAGE}:1", command=command_of("holding_server.py"), **settings)
    held = {"rate": 10, "late_after": 10, "websocket": "/ws", "stream": "/events"}

    with load(web, **held) as clean:
        web.update(env={"CLEAN": None})
    with pytest.raises(BudgetBroken, match=r"websockets_dropped: .*streams_dropped: "), load(web, **held):
        web.update(force=True)

    assert clean.ledger.websockets.kinds.keys() == {"closed-1001"}
    assert clean.ledger.streams.kinds.keys() == {"ended"}
