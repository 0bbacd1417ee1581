"""What a compose file needs on a fresh cluster, and the one-line error if something is unavailable."""

from __future__ import annotations

import errno
from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.compose.compose_files import BadStack, Merged
from pytest_swarm.cluster.compose.mounts import MAX_COPY_BYTES
from pytest_swarm.cluster.compose.plan import StackPlan, plan_stack, stack_name, tagged
from pytest_swarm.cluster.images.services import Build


def plan(configuration: dict[str, Any], mode: Any = "ingress", given: dict[str, Path] | None = None) -> StackPlan:
    return plan_stack("shop", Merged(configuration, project="shop"), mode, {"secrets": given or {}})


def mounting(source: str, target: str = "/data") -> StackPlan:
    """The plan of a service that mounts one thing."""
    volume = {"type": "bind", "source": source, "target": target}
    return plan({"services": {"web": {"image": "web:1", "volumes": [volume]}}})


@pytest.mark.parametrize(
    ("image", "tag"),
    [
        ("shop", "shop:latest"),
        ("shop:1", "shop:1"),
        ("host:5000/shop", "host:5000/shop:latest"),
        ("shop:1@sha256:0123", "shop:1"),
        ("shop@sha256:0123", "shop:as-pinned"),
    ],
)
def test_an_image_has_a_tag_in_the_nodes(image: str, tag: str) -> None:
    assert tagged(image) == tag


def test_images_and_builds() -> None:
    db = {"image": "db:3", "build": {"context": "/shop/db", "ssh": ["default"]}}
    job = {
        "image": "job:1",
        "build": {"context": "/shop/job", "dockerfile": "Slim", "args": {"A": "1", "NOT_SET": None}, "target": "x"},
    }
    services = {"web": {"build": {"context": "/shop"}}, "db": db, "job": job}

    found = plan({"services": services})

    # The name that `docker compose build` gives; older versions used an underscore.
    assert found.images == {"shop-web:latest": "shop-web", "db:3": "db:3", "job:1": "job:1"}
    assert found.other_names == {"shop-web:latest": ("shop_web",)}
    # A build that needs more than the legacy builder offers is left to Compose.
    assert {tag: build.plain for tag, build in found.builds.items()} == {
        "db:3": None,
        "shop-web:latest": Build(Path("/shop")),
        "job:1": Build(Path("/shop/job"), "Slim", {"A": "1"}, "x"),
    }
    assert found.configuration["services"]["web"] == {"image": "shop-web:latest"}


def test_local_files_of_the_compose_file_are_provided(tmp_path: Path) -> None:
    (tmp_path / "nginx.conf").write_text("")
    (tmp_path / "key").write_text("k")
    volumes = [
        {"type": "bind", "source": str(tmp_path / "nginx.conf"), "target": "/etc/nginx.conf"},
        {"type": "bind", "source": "/var/run/docker.sock", "target": "/docker.sock"},
        {"type": "volume", "source": "data", "target": "/data"},
    ]
    placement = {"constraints": ["engine.labels.disk == ssd", "node.role == worker"]}
    web = {
        "image": "web:1",
        "volumes": volumes,
        "deploy": {"placement": placement},
    }
    networks = {"front": {"external": True, "name": "shared"}, "back": {}}
    found = plan({"services": {"web": web}, "secrets": {"key": {"file": str(tmp_path / "key")}}, "networks": networks})

    assert found.mounts == (tmp_path / "nginx.conf",)
    assert found.payloads == (tmp_path / "key",)
    assert found.networks == ("shared",)
    assert found.node_labels == (("disk", "ssd"),)
    assert found.notes == ("the external network shared is created for this test",)


@pytest.mark.parametrize(
    ("configuration", "message"),
    [
        ({}, "the compose file has no services"),
        ({"services": {"web": {}}}, "service web has neither an image nor a build"),
    ],
)
def test_an_invalid_stack_is_one_line(configuration: dict[str, Any], message: str) -> None:
    with pytest.raises(BadStack, match=message):
        plan(configuration)


def test_all_that_is_missing_is_named(tmp_path: Path) -> None:
    volumes = [{"type": "bind", "source": "/no/such/nginx.conf", "target": "/etc/nginx/nginx.conf"}]
    found = plan(
        {
            "services": {"web": {"image": "w:1", "volumes": volumes}},
            "secrets": {"key": {"external": True}, "token": {"external": True}, "cert": {"file": "/no/cert"}},
            "configs": {"site": {"file": str(tmp_path / "site")}},
        }
    )

    assert tuple(map(str, found.missing)) == (
        "a volume of service web: /no/such/nginx.conf is not on this machine "
        "(a second compose file can mount another one for the test)",
        "there is no content for the secrets key (external), cert (/no/cert is not on this machine): "
        'pass secrets={"key": ..., "cert": ...}, each with a text or a Path',
        f"there is no content for the config site ({tmp_path}/site is not on this machine): "
        'pass configs={"site": ...}, each with a text or a Path',
    )


def test_an_external_secret_can_be_given(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("k")
    configuration = {"services": {"web": {"image": "w:1"}}, "secrets": {"key": {"external": True, "name": "prod_key"}}}

    found = plan(configuration, given={"prod_key": tmp_path / "key"})

    assert not found.missing
    assert found.payloads == (tmp_path / "key",)
    assert found.configuration["secrets"]["key"] == {"name": "prod_key", "file": str(tmp_path / "key")}


@pytest.mark.parametrize("source", ["/srv/shop/data", "/var/lib/no-such-database", "/srv/www.example.com"])
def test_a_data_folder_of_a_production_host_is_empty_on_the_nodes(source: str) -> None:
    found = mounting(source)

    assert [(str(each.path), each.is_file) for each in found.empty] == [(source, False)]
    assert found.notes == (f"not on this machine, so created empty on the nodes: {source}",)
    assert not found.missing


def test_a_file_that_a_service_writes_is_an_empty_file() -> None:
    (acme,) = mounting("/srv/traefik/acme.json", "/acme.json").empty

    assert acme.is_file


@pytest.mark.parametrize(
    "source",
    [
        "/",
        "/etc/hostname",
        "/etc/hosts",
        "/etc/localtime",
        "/etc/timezone",
        "/var/run/docker.sock",
        "/proc",
        "/dev/shm",
    ],
)
def test_standard_linux_paths_are_mounted_from_the_node(source: str) -> None:
    found = mounting(source)

    assert (found.mounts, found.notes, found.missing) == ((), (), ())


def test_a_device_that_nodes_lack_is_not_mounted() -> None:
    found = mounting("/dev/ttyUSB0", "/dev/ttyUSB0")

    assert found.configuration["services"]["web"]["volumes"] == []
    assert found.notes == ("a volume of service web: nodes have no /dev/ttyUSB0, so it is not mounted",)


def test_a_folder_that_is_too_large_is_named_before_the_boot(tmp_path: Path) -> None:
    with (tmp_path / "film").open("wb") as file:
        file.truncate(MAX_COPY_BYTES + 1)

    (problem,) = map(str, mounting(str(tmp_path)).missing)

    assert f"{tmp_path} has more than 200 MB, too much to copy into each node" in problem


def test_a_folder_that_cannot_be_read_is_named_before_the_boot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Root can read everything, so the permission error is simulated."""

    def refuse(path: str) -> None:
        raise PermissionError(errno.EACCES, "Permission denied", path)

    monkeypatch.setattr("os.scandir", refuse)

    (problem,) = map(str, mounting(str(tmp_path)).missing)

    assert f"a volume of service web: {tmp_path} cannot be read: Permission denied" in problem


def test_settings_that_need_other_machines_are_replaced() -> None:
    networks = {"front": {"driver": "bridge", "driver_opts": {"x": "y"}}, "outside": {"external": True, "name": "host"}}
    volumes = {
        "films": {"driver_opts": {"type": "nfs", "o": "addr=10.0.0.1", "device": ":/films"}},
        "plugged": {"driver": "rexray/ebs"},
        "pinned": {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/pinned"}},
        "plain": {},
    }
    placement = {"constraints": ["node.hostname == db-1", "node.role == manager"]}
    web = {
        "image": "web:1",
        "deploy": {"placement": placement},
        "networks": {"outside": None},
        "ulimits": {"memlock": -1},
        "logging": {"driver": "fluentd", "options": {"fluentd-address": "logs:24224"}},
    }
    found = plan({"services": {"web": web}, "networks": networks, "volumes": volumes})

    assert found.configuration["networks"] == {"front": {"driver": "overlay"}}
    assert set(found.configuration["services"]["web"]) == {"image", "deploy"}
    assert found.networks == ()
    assert found.configuration["volumes"] == {"films": {}, "plugged": {}, "pinned": volumes["pinned"], "plain": {}}
    assert [str(each.path) for each in found.empty] == ["/srv/pinned"]
    assert (found.node_labels, found.machines) == ((), ("stands-in-for-db-1",))
    changed = found.configuration["services"]["web"]["deploy"]["placement"]["constraints"]
    assert changed == ["node.labels.stands-in-for-db-1 == true"]
    assert found.notes == (
        "replaced with empty local volumes: films (nfs), plugged (rexray/ebs)",
        "not on this machine, so created empty on the nodes: /srv/pinned",
        "these services log to their nodes: web (fluentd)",
        "nodes are containers and cannot raise ulimits, so those of web are ignored",
        "swarm services need overlay networks, so these were converted: front (bridge)",
        "moved from a node's network to the stack's networks: web",
        "nodes of this cluster stand in for db-1",
    )


def test_host_mode_has_neither_a_mesh_nor_virtual_ips() -> None:
    web = {"image": "web:1", "ports": [{"target": 80, "published": 8080, "mode": "ingress"}]}
    found = plan({"services": {"web": web, "db": {"image": "db:1"}}}, mode="host")

    services = found.configuration["services"]
    assert services["web"]["ports"][0]["mode"] == "host"
    assert {body["deploy"]["endpoint_mode"] for body in services.values()} == {"dnsrr"}


def test_a_stack_is_named_after_its_folder() -> None:
    assert stack_name(Path("/home/My Shop (new)")) == "my-shop-new"


@pytest.mark.parametrize(
    ("service_keys", "is_expected"),
    [
        ({"command": ["--providers.docker=true"]}, True),
        ({"environment": {"TRAEFIK_PROVIDERS_DOCKER": "true"}}, True),
        ({"command": ["--providers.docker.swarmMode=true"]}, False),
        ({"command": ["--providers.swarm=true"]}, False),
    ],
)
def test_a_traefik_with_the_docker_provider_gets_a_note(service_keys: dict[str, Any], is_expected: bool) -> None:
    found = plan({"services": {"edge": {"image": "traefik:3", **service_keys}}})

    assert any("discovers containers, not swarm services" in note for note in found.notes) is is_expected


def test_two_digests_of_one_repository_stay_two_images() -> None:
    images = {"a": "shop@sha256:aaaa", "b": "shop@sha256:bbbb", "c": "shop@sha256:aaaa"}
    configuration = {"services": {name: {"image": image} for name, image in images.items()}}

    plan = plan_stack("shop", Merged(configuration), "ingress")

    assert {name: plan.images[body["image"]] for name, body in plan.configuration["services"].items()} == images


@pytest.mark.parametrize(
    ("files", "mounted"),
    [
        ({}, "old"),
        ({".gitkeep": ""}, "old"),
        ({"sub/a": "1", "b": "1"}, "old"),
        ({"sub/a": "2", "b": "1"}, "new"),
        ({"sub/a": "1"}, "new"),
    ],
)
def test_a_second_checkout_changes_only_the_mounts_that_differ(
    tmp_path: Path, files: dict[str, str], mounted: str
) -> None:
    def checkout(name: str, contents: dict[str, str], previous: StackPlan | None = None) -> StackPlan:
        folder = tmp_path / name / "data"
        for file, text in contents.items():
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            (folder / file).write_text(text)
        db = {"image": "db:1", "volumes": [{"type": "bind", "source": str(folder), "target": "/data"}]}
        return plan_stack("shop", Merged({"services": {"db": db}}, folder=folder.parent), "ingress", previous=previous)

    new = checkout("new", files, checkout("old", {"sub/a": "1", "b": "1"}))

    assert new.configuration["services"]["db"]["volumes"][0]["source"] == str(tmp_path / mounted / "data")
    assert new.notes[0].endswith("share: data" if mounted == "old" else "own copy of: data")
