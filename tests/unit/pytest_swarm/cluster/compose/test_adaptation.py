"""Services that share data run on one machine, as they do in a compose file."""

from __future__ import annotations

from typing import Any

import pytest

from pytest_swarm.cluster.compose.adaptation import adapt_placement
from pytest_swarm.cluster.compose.capacity import homes_of_machines
from pytest_swarm.cluster.compose.colocation import colocate_services


def mounting(*sources: str, read_only: bool = False, **body: Any) -> dict[str, Any]:
    volumes = [{"type": "bind" if "/" in each else "volume", "source": each, "target": "/d"} for each in sources]
    return {"volumes": [{**each, "read_only": read_only} for each in volumes], **body}


def machines(updated: str = "", **services: Any) -> dict[str, str]:
    return colocate_services(services, {"/srv/media"}, updated).machine_of


@pytest.mark.parametrize("source", ["media", "/srv/media"])
def test_a_reader_runs_on_the_node_of_the_writer(source: str) -> None:
    found = machines(web=mounting(source), proxy=mounting(source, read_only=True), cache=mounting("cache"))

    assert set(found) == {"web", "proxy"}
    assert found["web"] == found["proxy"]


def test_data_without_a_writer_pins_no_service() -> None:
    assert not machines(a=mounting("media", read_only=True), b=mounting("media", read_only=True))
    assert not machines(a=mounting("/etc/ssl"), b=mounting("/etc/ssl"))  # each node has it


def test_colocation_is_transitive() -> None:
    found = machines(a=mounting("one"), b=mounting("two"), c=mounting("one", "two"))

    assert len(found) == 3
    assert len(set(found.values())) == 1


def test_the_new_version_finds_the_data_of_the_old_one() -> None:
    services = {"db": mounting("data"), "other": mounting("more")}

    assert list(machines("db", **services)) == ["db"]
    assert not machines(**services)
    assert not machines("web", web=mounting("cache", deploy={"replicas": 3}))


def test_traefik_s_docker_provider_runs_beside_the_containers_that_it_routes_to() -> None:
    edge = {"image": "traefik:3", "command": ["--providers.docker"]}

    assert set(machines(edge=edge, web={"labels": {"traefik.enable": "true"}}, worker={})) == {"edge", "web"}


def test_a_global_service_is_not_pinned() -> None:
    assert not machines(web=mounting("logs"), shipper=mounting("logs", deploy={"mode": "global"}))


@pytest.mark.parametrize(
    "body",
    [
        {"ports": [{"published": 80, "mode": "host"}], "deploy": {"replicas": 2}},
        {"ports": [{"published": 80, "mode": "host"}], "deploy": {"update_config": {"order": "start-first"}}},
        {"deploy": {"replicas": 2, "placement": {"max_replicas_per_node": 1}}},
    ],
)
def test_a_service_whose_tasks_need_several_nodes_is_not_pinned(body: dict[str, Any]) -> None:
    services = {"web": mounting("media", **body), "worker": mounting("media")}

    found = colocate_services(services, (), "web")

    assert not found.groups
    assert found.spread == ("web",)
    assert found.notes == ["web cannot stay on one node, and may miss data on another node"]


def test_a_hostname_constraint_of_one_service_applies_to_its_whole_group() -> None:
    placement = {"placement": {"constraints": ["node.hostname == db1", "node.role == worker"]}}
    services = {"db": mounting("/srv/Büro", deploy=placement), "backup": mounting("/srv/Büro")}

    found = colocate_services(services, {"/srv/Büro"}, "")
    labels = adapt_placement(services, found.machine_of).machines

    assert labels == ("stands-in-for-db1",)
    for body in services.values():
        assert body["deploy"]["placement"]["constraints"] == ["node.labels.stands-in-for-db1 == true"]
    assert found.notes == [
        "each swarm node has its own volumes, so these are pinned to one node: db and backup (/srv/Büro)"
    ]


def test_labels_are_valid_for_a_swarm() -> None:
    services = {"db": mounting("Büro daten")}

    labels = adapt_placement(services, colocate_services(services, (), "db").machine_of).machines

    assert labels == ("stands-in-for-the-machine-with-B-ro-daten",)


@pytest.mark.parametrize(
    ("other", "home"),
    [
        (mounting("data"), "w1"),
        (mounting("data", deploy={"placement": {"constraints": ["node.role == worker"]}}), "w1"),
        (mounting("data", deploy={"placement": {"constraints": ["node.role == manager"]}}), "m1"),
        (mounting("data", "/var/run/docker.sock"), "m1"),
        (mounting("data", deploy={"placement": {"constraints": ["node.hostname == db1"]}}), "m1"),
    ],
)
def test_a_volume_is_on_a_worker_unless_one_of_its_services_may_need_a_manager(other: Any, home: str) -> None:
    services = {"db": mounting("data"), "other": other}

    placement = adapt_placement(services, colocate_services(services, (), ()).machine_of)

    homes = homes_of_machines(placement.machines, placement.on_workers, ["m1", "m2"], ["w1"])
    assert list(homes.values()) == [home]


def test_without_workers_the_machines_are_spread_over_the_managers() -> None:
    assert homes_of_machines(["a", "b", "c"], {"b"}, ["m1", "m2"], []) == {"a": "m1", "b": "m2", "c": "m1"}
