"""Which cluster may be reused, by whom, and with which images."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.engines import Orchestrator
from pytest_swarm.cluster.images.services import Archive
from pytest_swarm.cluster.lifecycle import reuse
from pytest_swarm.cluster.lifecycle.folder import InUse, changed_images, is_in_use, lock_cluster, record_images
from pytest_swarm.cluster.lifecycle.persistent import ClusterSpec
from pytest_swarm.cluster.lifecycle.reuse import (
    CannotReuse,
    attach,
    directory_of,
    find,
    revive,
    tidy,
)
from pytest_swarm.cluster.node import BootPlan, Node
from pytest_swarm.runtime.host.ownership import DIRECTORY_LABEL, LABEL, SERVICE_LABEL, Owner
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.runtime.waiting import Done, NotYet

OWNER = Owner("0badcafe", 1, 2, "boot")
WANTED = ClusterSpec("dev", "orchestrator", 4, 3, "node:1")


def host(*labels: dict[str, str]) -> Any:
    networks = [{"Name": "swarm", "Labels": each} for each in labels]
    containers = SimpleNamespace(list=lambda **_: [])
    return SimpleNamespace(api=SimpleNamespace(networks=lambda filters: networks), containers=containers)


def labels_of(spec: ClusterSpec) -> dict[str, str]:
    return {LABEL: OWNER.label, DIRECTORY_LABEL: "/tmp/swarm-x", **spec.labels}


def test_the_cluster_of_that_name_and_engine_is_found() -> None:
    others = (dataclasses.replace(WANTED, name="ci"), dataclasses.replace(WANTED, engine="docker"))

    found = find(host(*map(labels_of, (*others, WANTED))), WANTED)

    assert found is not None
    assert found.owner == OWNER
    assert find(host(*map(labels_of, others)), WANTED) is None


def test_a_cluster_of_another_kind_is_refused_with_the_differences() -> None:
    other = dataclasses.replace(WANTED, nodes=2, image="node:0")

    with pytest.raises(CannotReuse) as error:
        find(host(labels_of(other)), WANTED)

    assert str(error.value) == (
        "the cluster dev has nodes 2 instead of 4, image node:0 instead of node:1: "
        "remove it (swarm-rollout clean 0badcafe) or use another name"
    )


def test_another_docker_version_is_named_instead_of_its_image() -> None:
    other = dataclasses.replace(WANTED, docker_version="28", image="node:28")

    with pytest.raises(CannotReuse, match=r"^the cluster dev has Docker 28 instead of 26: remove it "):
        find(host(labels_of(other)), WANTED)
    assert find(host(labels_of(other)), other) is not None


def test_a_cluster_must_allow_the_same_host_ports() -> None:
    other = dataclasses.replace(WANTED, host_ports=(8025, 9000))

    with pytest.raises(CannotReuse, match=r"^the cluster dev has allowed host ports 8025,9000 instead of none: "):
        find(host(labels_of(other)), WANTED)
    assert find(host(labels_of(other)), other) is not None


def test_the_label_of_the_default_docker_version_is_that_of_earlier_releases() -> None:
    label = '{"engine": "orchestrator", "image": "node:1", "managers": 3, "name": "dev", "nodes": 4}'

    assert list(WANTED.labels.values()) == [label]


def test_labels_that_are_not_ours_are_no_cluster() -> None:
    key = next(iter(WANTED.labels))

    assert find(host({key: "{}", LABEL: OWNER.label}, {key: "no json", LABEL: OWNER.label}, {key: "1"}), WANTED) is None


def test_only_one_session_holds_a_cluster(tmp_path: Path) -> None:
    assert not is_in_use(tmp_path)
    with lock_cluster(tmp_path):
        assert is_in_use(tmp_path)
        with pytest.raises(InUse), lock_cluster(tmp_path):
            pass
    assert not is_in_use(tmp_path)


def test_a_cluster_of_another_user_is_in_use(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """These tests may run as root, for whom no permission is denied."""
    monkeypatch.setattr(Path, "exists", Mock(side_effect=PermissionError("swarm-0badcafe-x")))

    assert is_in_use(tmp_path)


def test_an_error_releases_the_lock(tmp_path: Path) -> None:
    with contextlib.suppress(RuntimeError), lock_cluster(tmp_path):
        raise RuntimeError
    assert not is_in_use(tmp_path)


def test_an_image_is_loaded_again_when_its_content_has_changed(tmp_path: Path) -> None:
    one, two = tmp_path / "one.tar", tmp_path / "two.tar"
    one.write_bytes(b"1")
    two.write_bytes(b"2")
    archives: dict[str, Any] = {"shop:1": Archive(one, is_saved=False), "shop:2": Archive(two, is_saved=True)}

    assert changed_images(tmp_path, archives) == archives
    record_images(tmp_path, archives)
    assert changed_images(tmp_path, archives) == {}
    two.write_bytes(b"3")
    assert changed_images(tmp_path, archives) == {"shop:2": archives["shop:2"]}
    # An image of the local engine is known by its id, before and after it is saved.
    record_images(tmp_path, {"shop:3": Archive(two, is_saved=True, image_id="sha256:3")})
    assert changed_images(tmp_path, {"shop:3": SimpleNamespace(id="sha256:3", attrs={})}) == {}  # type: ignore[dict-item]


@pytest.mark.parametrize(
    ("status", "actions"),
    [
        ("running", ["responds"]),
        ("paused", ["unpaused", "responds"]),
        ("exited", ["started", "responds"]),
    ],
)
def test_a_node_that_a_killed_session_broke_is_recovered(
    monkeypatch: pytest.MonkeyPatch, status: str, actions: list[str]
) -> None:
    steps: list[str] = []

    def execute(_: Node, command: list[str]) -> tuple[int, str]:
        steps.append(" ".join(command).replace("\n", "; "))
        return 0, ""

    container = SimpleNamespace(
        name="n1",
        status="as it was when the cluster was found",
        reload=lambda: setattr(container, "status", status),
        start=lambda: steps.append("started"),
        unpause=lambda: steps.append("unpaused"),
    )
    monkeypatch.setattr(reuse, "prepare_node", lambda node, *_: steps.append("responds"))
    monkeypatch.setattr(Node, "try_command", execute)
    engine: Any = SimpleNamespace(state_directory="/state")

    revive(Node("n1", container, "10.0.0.1", Path()), engine, threading.Event())

    first, last = actions[:-1], actions[-1:]
    *repairs, clock = steps[len(first) : len(steps) - len(last)]
    assert (steps[: len(first)], steps[len(steps) - len(last) :]) == (first, last)
    assert repairs == [
        "nft table inet swarm_faults { }; delete table inet swarm_faults",
        "rm -f /state/filler",
        "test -e /var/lib/swarm-clock",
    ]
    assert clock.endswith("/var/lib/swarm-clock +0.000000s")


def test_ctrl_c_waits_for_no_node_that_starts_again(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    is_waited_for = threading.Event()
    looks = itertools.count()
    given_up: list[str] = []

    class Starting:
        def __init__(self, name: str) -> None:
            self.name = name
            self.container = SimpleNamespace(status="exited", reload=lambda: None, start=lambda: None)

        def answers(self) -> Done[None] | NotYet:
            if self.name == "n1":
                assert is_waited_for.wait(10)
                raise KeyboardInterrupt
            is_waited_for.set()
            # It would come back in ten seconds.
            return Done(None) if next(looks) > 50 else NotYet("it starts")

        def has_ended(self) -> bool:
            return False

        def log_tail(self) -> str:
            given_up.append(self.name)
            return ""

        def close(self) -> None:
            pass

    monkeypatch.setattr(reuse, "Link", lambda *_: SimpleNamespace(close=lambda: None))
    monkeypatch.setattr(reuse, "_node", lambda cluster, name, link: Starting(name))
    cluster: Any = SimpleNamespace(nodes={"n1": None, "n2": None}, containers=(), owner=OWNER)
    monkeypatch.setattr(reuse, "undo_leftover_faults", lambda *_: None)
    unused: Any = None
    plan = BootPlan(unused, OWNER, tmp_path, "node:1", Orchestrator(), ["n1", "n2"], 1)

    with pytest.raises(KeyboardInterrupt):
        attach(plan, cluster, Progress(None))

    assert given_up == ["n2"]


def test_only_what_tests_deployed_is_removed() -> None:
    made = {"ID": "1", "Spec": {"Name": "web1", "Labels": {SERVICE_LABEL: "0badcafe"}}}
    others = [{"ID": "2", "Spec": {"Name": "shop", "Labels": {"team": "a"}}}, {"ID": "3", "Spec": {"Name": "web2"}}]
    removed: list[str] = []
    api = SimpleNamespace(services=lambda: [made, *others], remove_service=removed.append)

    assert tidy(api, lambda: removed.append("every drain")) == {"shop", "web2"}
    assert removed == ["1", "every drain"]


def test_a_cluster_whose_folder_is_elsewhere_is_refused(tmp_path: Path) -> None:
    network = {"Labels": {DIRECTORY_LABEL: str(tmp_path / "gone")}}

    with pytest.raises(CannotReuse, match="belongs to another machine, container or user; use"):
        directory_of(network)
    assert directory_of({"Labels": {DIRECTORY_LABEL: str(tmp_path)}}) == tmp_path
