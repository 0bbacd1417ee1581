"""What a Compose file shares with the user's machine is replaced or refused."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path

import pytest

from pytest_swarm.checks.release.stages.compose import isolation
from pytest_swarm.checks.release.stages.compose.files import Files, mounted_sockets
from pytest_swarm.cluster.compose.compose_files import Merged

LABELS = {"owner": "us"}


def bind(source: Path | str, target: str, **more: object) -> dict:
    return {"type": "bind", "source": str(source), "target": target, **more}


def mounted(files: Files, folder: Path, *entries: dict) -> tuple[list, list]:
    return files.of_service("web", {"volumes": list(entries)}, Merged({}, folder=folder))


@pytest.mark.parametrize(
    "body",
    [
        {"network_mode": "host"},
        {"network_mode": "container:vpn"},
        {"pid": "host"},
        {"privileged": True},
        {"devices": ["/dev/sda"]},
        {"volumes_from": ["container:db"]},
        {"use_api_socket": True},
    ],
)
def test_what_cannot_be_isolated_is_refused(body: dict) -> None:
    assert isolation.shared_with_machine(body)[0].startswith(next(iter(body)))


def test_the_project_has_only_its_own_names_and_publishes_nothing() -> None:
    declared = {
        "image": "shop:1",
        "container_name": "shop",
        "hostname": "store",
        "ports": [{"published": "80", "target": 80}],
        "labels": {"traefik.enable": "true"},
        "logging": {"driver": "syslog"},
        "extra_hosts": ["host.docker.internal=host-gateway", "mail=10.0.0.1"],
        "networks": {"edge": {"ipv4_address": "172.20.0.5", "aliases": ["app"]}},
    }
    volumes = [{"type": "volume", "source": "pgdata", "target": "/data"}]

    assert isolation.project({"web": isolation.isolated(declared, volumes, LABELS)}, LABELS) == {
        "services": {
            "web": {
                "image": "shop:1",
                "hostname": "store",
                "extra_hosts": ["mail=10.0.0.1"],
                "labels": LABELS,
                "logging": {"driver": "json-file"},
                "networks": ["edge"],
                "pull_policy": "never",
                "volumes": volumes,
            }
        },
        "networks": {
            "edge": {
                "internal": True,
                "driver_opts": {"com.docker.network.bridge.inhibit_ipv4": "true"},
                "labels": LABELS,
            }
        },
        "volumes": {"pgdata": {"labels": LABELS}},
    }
    services = {"web": declared, "edge": {"links": ["web:upstream"]}}
    assert isolation.aliases_of("web", services) == ("web", "tasks.web", "shop", "store", "app", "upstream")


@pytest.mark.parametrize("path", ["/var/run/docker.sock", "/run/user/1000/docker.sock", "/var/run", "/"])
def test_the_socket_of_an_engine_is_refused(path: str) -> None:
    assert mounted_sockets({"volumes": [bind(path, "/socket", read_only=True)]}) == [Path(path)]


def test_mounted_files_are_copied_and_data_is_shared_between_containers(tmp_path: Path) -> None:
    (tmp_path / "uploads").mkdir()
    for name in ("uploads/a.txt", "app.conf", "shop.sqlite3"):
        (tmp_path / name).write_text(name)
    entries = [bind(tmp_path / each, f"/app/{each}") for each in ("uploads", "app.conf", "shop.sqlite3", "absent")]
    files = Files(tmp_path)

    volumes, own = mounted(files, tmp_path, *entries, bind("/etc/localtime", "/etc/localtime"))

    assert {each["type"] for each in volumes} == {"volume"}
    assert [(each.path, each.content, each.link) for each in own] == [
        ("/app/app.conf", b"app.conf", ""),
        ("/app/shop.sqlite3", b"", "/.swarm-rollout/bind-1/shop.sqlite3"),
    ]
    with tarfile.open(fileobj=io.BytesIO(files.archive())) as archive:
        assert archive.extractfile(".swarm-rollout/bind-0/a.txt").read() == b"uploads/a.txt"
    assert files.notes == [
        "these mounts start empty: /app/absent",
        "these paths of the machine are not mounted: /etc/localtime",
    ]


@pytest.mark.parametrize(("before", "after", "is_shared"), [("a", "a", True), ("a", "b", False), (None, "b", True)])
def test_two_checkouts_share_a_folder_unless_it_changes(
    tmp_path: Path, before: str, after: str, is_shared: bool
) -> None:
    files, volumes = Files(tmp_path / "old"), []
    for version, content in (("old", before), ("new", after)):
        (folder := tmp_path / version / "data").mkdir(parents=True)
        if content:
            (folder / "file").write_text(content)
        volumes += mounted(files, folder.parent, bind(folder, "/data"))[0]

    assert (volumes[0] == volumes[1]) is is_shared
    assert [copy.name for copy in files.separate] == ([] if is_shared else ["/data of web"] * 2)
