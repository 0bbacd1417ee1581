"""A reused cluster has nothing left of the last stack, and keeps all resources that others created."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.cluster.lifecycle import leftovers
from pytest_swarm.cluster.lifecycle.leftovers import (
    STACK_LABELS,
    record_paths,
    record_stack,
    remove_stacks,
    with_stack_labels,
)
from pytest_swarm.runtime.host.engine_client import SERVICE_LABEL as SERVICE_ID_LABEL


def test_all_resources_of_a_stack_are_labelled() -> None:
    written = {
        "services": {"web": {"image": "w:1", "deploy": {"labels": {"a": "b"}}}, "db": {"image": "d:1"}},
        "networks": {"front": {"labels": {"a": "b"}}, "traefik": {"external": True}},
        "volumes": {"data": None, "old": {"external": True}, "named": {"external": True, "name": "x"}},
        "configs": {"site": {"file": "/site"}},
    }

    stack = with_stack_labels(written)

    assert stack["services"]["web"]["deploy"]["labels"] == {"a": "b", **STACK_LABELS}
    assert stack["services"]["db"]["deploy"]["labels"] == STACK_LABELS
    assert stack["networks"] == {
        "default": {"labels": STACK_LABELS},
        "front": {"labels": {"a": "b", **STACK_LABELS}},
        "traefik": {"external": True},
    }
    # Without a label, the owner of the data would be unknown.
    assert stack["volumes"] == {
        "data": {"labels": STACK_LABELS},
        "old": {"name": "old", "labels": STACK_LABELS},
        "named": {"name": "x", "labels": STACK_LABELS},
    }
    assert stack["configs"] == {"site": {"file": "/site", "labels": STACK_LABELS}}
    assert written["volumes"]["data"] is None


class Resources:
    """An engine's resources of one kind. The first removal is refused because they are still in use."""

    def __init__(self, key: str, *names: str) -> None:
        self.key = key
        self.names = list(names)
        self.refusals = 1

    def list(self, filters: dict[str, str]) -> list[dict[str, str]]:
        assert filters == {"label": next(iter(STACK_LABELS))}
        return [{self.key: name} for name in self.names]

    def remove(self, name: str) -> None:
        if self.refusals:
            self.refusals -= 1
            raise APIError("409", explanation=f"{name} is in use by task 1")
        self.names.remove(name)


class Machine:
    """A node whose commands run here, with `root` for its root directory."""

    name = "n1"

    def __init__(self, root: Path) -> None:
        self.root = root
        (root / "var/lib").mkdir(parents=True)
        self.containers = {"1": "gone", "2": "staying"}
        self.volumes = Resources("Name", "shop_data")
        api = SimpleNamespace(
            containers=lambda all, filters: [
                {"Id": key, "Labels": {SERVICE_ID_LABEL: service}} for key, service in self.containers.items()
            ],
            remove_container=lambda key, force, v: self.containers.pop(key),
            volumes=lambda filters: {"Volumes": self.volumes.list(filters) or None},
            remove_volume=self.volumes.remove,
        )
        self.client = SimpleNamespace(api=api)

    def run_command(self, command: list[str]) -> None:
        script = command[2].replace("/var/lib", f"{self.root}/var/lib")
        subprocess.run([*command[:2], script, *command[3:]], check=True)


@pytest.mark.integration
def test_the_next_stack_finds_a_cluster_without_the_last_one(tmp_path: Path) -> None:
    folder = tmp_path / "cluster"
    folder.mkdir()
    machine: Any = Machine(tmp_path)
    networks, secrets, configs = (
        Resources("Id", "shop_front"),
        Resources("ID", "shop_key"),
        Resources("ID", "shop_site"),
    )
    node = {"Version": {"Index": 7}, "Spec": {"Role": "manager", "Labels": {"disk": "ssd", "new": "1", "theirs": "1"}}}
    updates: list[Any] = []
    api = SimpleNamespace(
        services=lambda: [{"ID": "staying"}],
        networks=networks.list,
        remove_network=networks.remove,
        secrets=secrets.list,
        remove_secret=secrets.remove,
        configs=configs.list,
        remove_config=configs.remove,
        inspect_node=lambda node_id: node,
        update_node=lambda *words: updates.append(words),
    )
    record_stack(folder, {})
    record_stack(folder, {"a1": {"disk": "hdd", "new": None}})
    # A second stack sees the labels that the first one set.
    record_stack(folder, {"a1": {"disk": "ssd"}})

    remove_stacks(api, [machine], folder)

    assert machine.containers == {"2": "staying"}
    assert not [*machine.volumes.names, *networks.names, *secrets.names, *configs.names]
    assert updates == [("a1", 7, {"Role": "manager", "Labels": {"disk": "hdd", "theirs": "1"}})]
    # Without a stack, no API call is needed.
    remove_stacks(None, [], folder)


def write(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("orders")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("mounted", "before", "is_left"),
    [
        ("home/me/my shop/data", lambda path: None, False),
        ("srv", Path.mkdir, False),
        ("opt", lambda path: write(path / "theirs"), True),
    ],
    ids=["made for it", "an empty folder", "in use by others"],
)
def test_data_on_a_node_is_removed_where_nothing_was_before(
    tmp_path: Path, mounted: str, before: Callable[[Path], None], is_left: bool
) -> None:
    machine: Any = Machine(tmp_path)
    path = tmp_path / mounted
    before(path)
    there = sorted(tmp_path.rglob("*"))

    record_paths(machine, [str(path), str(path / "more")])
    write(path / "of" / "db")
    machine.run_command(["sh", "-c", leftovers._REMOVE_PATHS])

    assert (path / "of" / "db").exists() is is_left
    if not is_left:
        assert sorted(tmp_path.rglob("*")) == there
