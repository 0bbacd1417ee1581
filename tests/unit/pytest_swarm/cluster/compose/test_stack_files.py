"""A file that was written for a production swarm is planned for a small cluster as it is."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.compose.capacity import Capacity, labels_of_node
from pytest_swarm.cluster.compose.compose_files import Merged
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack
from pytest_swarm.cluster.compose.traefik import site_of

ONE = Capacity(1, 1, cpus=2)
FOUR = Capacity(4, 3)
WORKER = "node.role == worker"
MANAGER = "node.role==manager"
HOST_PORT = [{"published": 80, "target": 80, "mode": "host"}]
RULE = {"traefik.http.routers.web.rule": "Host(`shop.test`)"}
PORT = "traefik.http.services.web.loadbalancer.server.port"


def plan(capacity: Capacity = ONE, mode: Any = "ingress", previous: StackPlan | None = None, **bodies: Any) -> Any:
    sections = {kind: bodies.pop(kind, {}) for kind in ("secrets", "configs")}
    services = {name: {"image": f"{name}:1", **body} for name, body in bodies.items()}
    merged = Merged({"services": services, **sections}, all_services=services)
    return plan_stack("shop", merged, mode, previous=previous, capacity=capacity)


def placed(*constraints: str, **deploy: Any) -> dict[str, Any]:
    return {"deploy": {"placement": {"constraints": list(constraints)}, **deploy}}


def web_of(found: StackPlan) -> Any:
    return found.configuration["services"]["web"]


@pytest.mark.parametrize(
    ("capacity", "web", "kept"),
    [
        (ONE, placed(WORKER), []),
        (ONE, placed("node.role != manager", mode="global"), []),
        (ONE, placed(MANAGER, "node.hostname != a"), [MANAGER, "node.hostname != a"]),
        (ONE, placed("node.labels.tier == web"), []),
        (ONE, placed("node.labels.tier != db"), []),
        (ONE, placed("node.platform.arch == aarch64"), []),
        (ONE, placed("node.platform.arch == aarch64", mode="global"), ["node.platform.arch == aarch64"]),
        (FOUR, placed(WORKER, "node.labels.tier == web"), [WORKER, "node.labels.tier == web"]),
        (FOUR, {**placed(WORKER, replicas=2), "ports": HOST_PORT}, []),
    ],
)
def test_only_constraints_that_leave_too_few_nodes_are_lifted(capacity: Capacity, web: Any, kept: list[str]) -> None:
    found = plan(capacity, db=placed("node.labels.tier == db"), web=web)

    assert web_of(found)["deploy"]["placement"]["constraints"] == kept
    assert any("lifted" in note for note in found.notes) == (not kept)
    assert not found.missing


def with_data(*constraints: str, volume: str = "data") -> dict[str, Any]:
    return {**placed(*constraints), "volumes": [{"type": "volume", "source": volume, "target": "/data"}]}


def values_of(label: str, found: StackPlan) -> list[str | None]:
    return [labels_of_node(index, found.node_labels, found.label_homes).get(label) for index in range(4)]


DB = "node.labels.tier == db"
ONE_PER_NODE = {"placement": {"constraints": [DB], "max_replicas_per_node": 1}}


@pytest.mark.parametrize(
    ("services", "values"),
    [
        ({"db": with_data(DB), "backup": placed(DB)}, [None, None, None, "db"]),
        ({"db": with_data(DB, MANAGER)}, [None, None, "db", None]),
        ({"db": with_data(DB), "web": placed("node.labels.tier != db", replicas=3)}, [None, None, None, "db"]),
        ({"db": with_data(DB), "web": placed("node.labels.tier == web")}, ["web", "web", "web", "db"]),
        ({"db": with_data(DB), "mq": with_data("node.labels.tier == mq", volume="jobs")}, [None, None, "mq", "db"]),
        ({"db": with_data("node.labels.disk == ssd", DB, MANAGER)}, [None, None, "db", None]),
        ({"db": placed(DB)}, ["db"] * 4),
        ({"db": with_data(DB), "agent": placed(DB, mode="global")}, ["db"] * 4),
        ({"db": with_data(DB), "pool": placed(DB, replicas=2)}, ["db"] * 4),
        ({"db": {**with_data(), "deploy": {**ONE_PER_NODE, "update_config": {"order": "start-first"}}}}, ["db"] * 4),
    ],
)
def test_a_label_that_pins_data_marks_one_node_unless_a_service_needs_more(services: Any, values: Any) -> None:
    found = plan(FOUR, **services)

    assert values_of("tier", found) == values
    assert [note for note in found.notes if "lifted" in note] == []


def test_a_new_version_leaves_a_label_on_the_node_with_the_data() -> None:
    old = plan(FOUR, db=with_data(DB))

    new = plan(FOUR, previous=old, mq=with_data("node.labels.tier == mq", volume="jobs"), db=with_data(DB))

    assert values_of("tier", new) == [None, None, "mq", "db"]


def test_on_one_node_a_pin_stays_and_what_excludes_it_is_lifted() -> None:
    found = plan(db=with_data(DB), web=with_data("node.labels.tier == web", "node.labels.tier != db", volume="jobs"))

    assert values_of("tier", found)[0] == "db"
    assert web_of(found)["deploy"]["placement"]["constraints"] == []


def test_too_few_nodes_stop_the_deploy_or_only_the_update() -> None:
    start_first = {"update_config": {"order": "start-first"}}
    found = plan(
        web={"ports": HOST_PORT, "deploy": start_first}, edge={"ports": HOST_PORT, **placed(MANAGER, replicas=2)}
    )

    (obstacle,) = map(str, found.missing)
    (caveat,) = map(str, found.caveats)
    assert obstacle.endswith("because of its port in host mode: run with --swarm-nodes=2 --swarm-managers=2")
    assert caveat.startswith("the start-first update of web needs 2 nodes")


def test_reservations_beyond_this_machine_are_lifted_in_both_versions() -> None:
    def reserving(replicas: int) -> dict[str, Any]:
        return {"deploy": {"replicas": replicas, "resources": {"reservations": {"cpus": "1", "memory": "9"}}}}

    new = plan(web=reserving(2), previous=plan(web=reserving(3)))

    assert web_of(new)["deploy"]["resources"]["reservations"] == {"memory": "9"}
    assert web_of(plan(web=reserving(2)))["deploy"] == reserving(2)["deploy"]


def test_only_a_secret_without_a_format_gets_a_random_value() -> None:
    names = ["db-password", "mongo_root", "proxy_cert", "proxy_key", "secret_url", "settings"]
    web = {"secrets": [{"source": name} for name in names], "environment": {"USER_FILE": "/run/secrets/mongo_root"}}

    old, new = (plan(web=web, secrets={name: {"external": True} for name in names}) for _ in range(2))

    values = {name: entry["content"] for name, entry in old.configuration["secrets"].items() if "content" in entry}
    assert list(values) == names[:2]
    assert len(set(values.values())) == 2
    assert new.configuration == old.configuration
    assert "random values: db-password, mongo_root;" in str(old.stand_ins)
    assert 'secrets={"proxy_cert": ..., "proxy_key": ..., "secret_url": ..., "settings": ...}' in str(old.missing[0])


def test_a_config_gets_a_new_name_only_with_new_content(tmp_path: Path) -> None:
    (tmp_path / "site").write_text("one")
    configs = {"site": {"file": str(tmp_path / "site")}, "same": {"content": "same"}}
    old = plan(web={}, configs=configs)
    (tmp_path / "site").write_text("two")

    new = plan(web={}, configs=configs, previous=old)

    assert new.configuration["configs"]["site"]["name"].startswith("shop_site-")
    assert new.configuration["configs"]["same"] == configs["same"]
    assert "the config site, which docker stack deploy refuses" in new.refusals[0]


@pytest.mark.parametrize(("labels", "port"), [(RULE, "80"), ({**RULE, PORT: "81"}, "81"), ({"other": "1"}, None)])
def test_an_exposed_port_reaches_traefik_as_a_label(labels: dict[str, str], port: str | None) -> None:
    found = plan(traefik={}, web={"labels": labels, "expose": ["9000", "80/tcp", "53/udp"]})

    assert web_of(found)["labels"].get(PORT) == port


def test_labels_follow_the_name_of_the_stack_and_the_lack_of_virtual_ips() -> None:
    labels = {"traefik.docker.network": "prod_front", "traefik.swarm.LBSwarm": "true"}

    found = plan(mode="host", web={"networks": {"front": {}, "back": {}}, "deploy": {"labels": labels}})

    assert list(web_of(found)["deploy"]["labels"].values()) == ["shop_front", "false"]


def test_a_service_keeps_the_full_name_that_it_has_in_production() -> None:
    variables = {"DB_HOST": "prod_db", "URL": "pg://user_db:pw@tasks.live_db:5432/name_db", "DB_NAME": "app_db"}

    found = plan(web={"environment": variables}, db={})

    assert found.configuration["services"]["db"]["networks"] == {"default": {"aliases": ["live_db", "prod_db"]}}


def test_a_routed_port_is_published_only_if_no_proxy_can_serve_it() -> None:
    web = {"deploy": {"labels": {**RULE, PORT: "8000"}}}
    old = plan(web=web)

    assert [(port["published"], port["target"]) for port in web_of(old)["ports"]] == [(18080, 8000)]
    assert web_of(plan(admin=web, web=web, previous=old)) == web_of(old)
    assert "ports" not in web_of(plan(web=web, traefik={}))
    assert "ports" not in web_of(plan(Capacity(1, 1, has_entrance=True), web=web))


@pytest.mark.parametrize(
    ("labels", "site"),
    [
        (RULE, "http://shop.test/"),
        ({**RULE, "traefik.http.routers.web.tls.certresolver": "a"}, "https://shop.test/"),
        ({"traefik.frontend.rule": "Host:shop.test,www.shop.test"}, "http://shop.test/"),
        ({**RULE, "traefik.enable": "false"}, ""),
        ({"traefik.http.routers.web.rule": "PathPrefix(`/`)"}, ""),
    ],
)
def test_a_rule_names_the_site(labels: dict[str, str], site: str) -> None:
    assert site_of({"deploy": {"labels": labels}}) == site
