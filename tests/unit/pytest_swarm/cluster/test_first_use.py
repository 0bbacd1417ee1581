"""The nodes get an image when a test first names it."""

from __future__ import annotations

import tarfile
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import ImageNotFound

from pytest_swarm import BadImage
from pytest_swarm.cluster import first_use, stack_images
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.cluster.first_use import ImagesOnFirstUse
from pytest_swarm.cluster.image_tags import ImageTags, images_in_use
from pytest_swarm.cluster.images.services import Archive
from pytest_swarm.cluster.lifecycle.folder import changed_images, forget_name, record_images
from pytest_swarm.cluster.stack_images import StackImages
from pytest_swarm.runtime.progress import Progress

DIGEST = f"sha256:{'1' * 64}"


def image(content: str) -> Any:
    return SimpleNamespace(id=content, attrs={"RootFS": {"Layers": [content]}})


class Engine:
    """The local engine, or a node with its client and its API. `contents` has each image's content by its names."""

    def __init__(self) -> None:
        self.client = self.api = self.images = self
        self.is_down = False
        self.contents: dict[str, str] = {}

    def get(self, name: str) -> Any:
        assert not self.is_down
        if content := self.contents.get(name) or self.contents.get(f"{name}:latest"):
            return image(content)
        raise ImageNotFound(name)

    def inspect_image(self, name: str) -> Any:
        return self.get(name).attrs

    def tag(self, source: str, repository: str, version: str) -> bool:
        assert not self.is_down
        if source in self.contents:
            self.contents[f"{repository}:{version}"] = self.contents[source]
        return source in self.contents

    def version(self) -> dict[str, str]:
        return {"Arch": "amd64"}


class Rig:
    """A cluster of two nodes, and a registry."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.host = Engine()
        self.nodes: Any = [Engine(), Engine()]
        self.registry: dict[str, str] = {}
        self.pulls: list[str] = []
        self.transfers: list[int] = []
        """How many nodes have received each transfer at once."""
        self.given: set[str] = set()
        self.loads: list[Any] = []
        self.in_use: set[str] = set()
        self.begin_session()

    def begin_session(self) -> None:
        plan: Any = SimpleNamespace(host=self.host, directory=self.folder, image="", shares_layers=False, unpacked=None)
        self.tags = ImageTags(lambda: self.in_use)
        self.loader = StackImages(plan, self.nodes, Progress(None), self.tags)
        self.images = ImagesOnFirstUse(plan, self.loader, Progress(None), self.given, self.loads)

    def provide(self, name: str | Path) -> str:
        return self.images.provide(name).name

    def in_nodes(self, name: str) -> list[str | None]:
        return [node.contents.get(name) for node in self.nodes]

    def load(self, engines: list[Engine], images: dict[str, Any]) -> None:
        self.transfers.append(len(engines))
        for engine in engines:
            assert not engine.is_down
            for tag, found in images.items():
                content = found.path.name if isinstance(found, Archive) else found.id
                engine.contents |= {tag: content, content: content}

    def pull(self, body: dict[str, str], *_: object) -> str:
        self.pulls.append(body["image"])
        self.host.contents |= self.registry
        return "" if body["image"] in self.registry else "access denied"


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Rig:
    rig = Rig(tmp_path)
    sample = {f"docker-swarm-test:{version}": tmp_path / f"sample-{version}" for version in "12"}
    for archive in sample.values():
        archive.touch()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(stack_images, "save_images", lambda images, *_: images)
    monkeypatch.setattr(stack_images, "load_into_all", rig.load)
    monkeypatch.setattr(first_use, "pull", rig.pull)
    monkeypatch.setattr(first_use, "engine_environment", dict)
    monkeypatch.setattr("pytest_swarm.cluster.images.node.ensure_service_images", lambda *_, **__: sample)
    rig.begin_session()
    rig.host.contents["app:1"] = "one"
    return rig


def test_a_local_image_is_loaded_once(rig: Rig) -> None:
    assert [rig.provide("app:1") for _ in range(2)] == ["app:1"] * 2

    assert rig.in_nodes("app:1") == ["one", "one"]
    assert (rig.transfers, rig.pulls) == ([2], [])


def test_a_name_without_a_tag_means_latest(rig: Rig) -> None:
    rig.host.contents["app:latest"] = "newest"

    assert rig.provide("app") == "app"
    assert rig.in_nodes("app:latest") == ["newest", "newest"]


@pytest.mark.parametrize("pinned", [f"app:1@{DIGEST}", f"app@{DIGEST}", DIGEST, "1" * 12])
def test_a_pinned_image_gets_a_tag_of_its_own(rig: Rig, pinned: str) -> None:
    rig.host.contents[pinned] = "pinned"
    rig.provide("app:1")

    assert rig.in_nodes(rig.provide(pinned)) == ["pinned", "pinned"]
    assert rig.in_nodes("app:1") == ["one", "one"]


@pytest.mark.parametrize("is_new_session", [False, True])
def test_a_rebuilt_image_replaces_the_old_one(rig: Rig, is_new_session: bool) -> None:
    rig.provide("app:1")
    rig.host.contents["app:1"] = "rebuilt"
    if is_new_session:
        rig.begin_session()

    rig.provide("app:1")

    assert rig.in_nodes("app:1") == ["rebuilt", "rebuilt"]


@pytest.mark.parametrize("name", ["app", "app:latest"])
def test_a_tag_keeps_its_content_while_a_service_refers_to_it(rig: Rig, name: str) -> None:
    rig.host.contents["app:latest"] = "old"
    rig.provide(name)
    rig.in_use = {"app:latest"}
    assert rig.provide(name) == name

    rig.host.contents["app:latest"] = "rebuilt"
    new, (content,) = rig.images.provide(name)

    assert new.startswith("app:latest-")
    assert content.layers == ("rebuilt",)
    assert (rig.in_nodes("app:latest"), rig.in_nodes(new)) == (["old"] * 2, ["rebuilt"] * 2)
    rig.in_use = {new}
    assert rig.provide(name) == new
    rig.in_use = set()
    assert rig.provide(name) == name
    assert rig.in_nodes("app:latest") == ["rebuilt"] * 2


def test_a_service_can_be_updated_to_a_rebuild_of_its_stacks_image(rig: Rig) -> None:
    rig.loader.begin({"app:1": "app:1"})
    rig.loader.wait()
    rig.in_use = {"app:1"}
    rig.host.contents["app:1"] = "rebuilt"

    assert rig.in_nodes(rig.provide("app:1")) == ["rebuilt"] * 2
    assert rig.in_nodes("app:1") == ["one"] * 2


def test_a_second_stack_leaves_the_first_ones_tag(rig: Rig) -> None:
    rig.provide("app:1")
    rig.in_use = {"app:1"}

    _by_a_stack(rig)

    assert rig.in_nodes("app:1") == ["one"] * 2
    assert rig.in_nodes(rig.tags.in_nodes("app:1")) == ["chosen"] * 2
    rig.in_use = set()
    assert rig.provide("app:1") == "app:1"
    assert rig.in_nodes("app:1") == ["chosen"] * 2


def test_the_images_of_a_removed_service_are_not_in_use() -> None:
    def template(name: str) -> dict[str, Any]:
        return {"ContainerSpec": {"Image": name}}

    web = {"ID": "web", "Spec": {"TaskTemplate": template("now")}, "PreviousSpec": {"TaskTemplate": template("app:2")}}
    tasks = [{"ServiceID": "web", "Spec": template("app:1")}, {"ServiceID": "removed", "Spec": template("db:1")}]

    assert images_in_use([web], tasks) == {"now:latest", "app:2", "app:1"}


def test_a_reused_cluster_needs_no_transfer_of_an_unchanged_image(rig: Rig) -> None:
    rig.provide("app:1")
    rig.begin_session()
    rig.provide("app:1")

    assert rig.transfers == [2]


def test_the_fixture_of_a_later_session_restores_its_image(rig: Rig) -> None:
    listed = {"app:1": image("listed")}
    rig.load(rig.nodes, listed)
    record_images(rig.folder, listed)

    rig.provide("app:1")

    assert rig.in_nodes("app:1") == ["one", "one"]
    assert changed_images(rig.folder, listed) == listed


def _by_the_fixture(rig: Rig) -> None:
    rig.load(rig.nodes, {"app:1": image("chosen")})
    record_images(rig.folder, {"app:1": image("chosen")})
    rig.given.add("app:1")


def _by_a_stack(rig: Rig) -> None:
    rig.host.contents["built:1"] = "chosen"
    rig.loader.begin({"app:1": "built:1"})
    rig.loader.wait()


def _by_a_command(rig: Rig) -> None:
    rig.provide("app:1")
    rig.load(rig.nodes, {"app:1": image("chosen")})
    forget_name(rig.folder, "app:1")
    rig.begin_session()


@pytest.mark.parametrize("supply", [_by_the_fixture, _by_a_stack, _by_a_command])
def test_a_supplied_image_wins_over_the_local_one(rig: Rig, supply: Callable[[Rig], None]) -> None:
    supply(rig)

    rig.provide("app:1")

    assert rig.in_nodes("app:1") == ["chosen", "chosen"]


def test_an_image_that_the_engine_lacks_is_pulled(rig: Rig) -> None:
    rig.registry["db:1"] = "pulled"

    rig.provide("db:1")

    assert rig.in_nodes("db:1") == ["pulled", "pulled"]


def test_a_missing_image_is_left_to_the_tasks_and_pulled_only_once(rig: Rig) -> None:
    assert [rig.provide("app:9") for _ in range(2)] == ["app:9"] * 2

    assert (rig.pulls, rig.transfers) == (["app:9"], [])
    assert "app:9 is not in the local engine, and cannot be pulled (access denied)" in rig.images.advice(
        "No such image: app:9"
    )
    assert "swarm_images" in rig.images.advice("No such image: app:99")


def test_a_missing_image_may_be_built_later(rig: Rig) -> None:
    rig.provide("app:9")
    rig.host.contents["app:9"] = "late"
    rig.provide("app:9")

    assert rig.in_nodes("app:9") == ["late", "late"]


def test_without_compose_an_image_is_only_missing(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    def pull(*_: object) -> str:
        raise BadStack("install Docker Compose")

    monkeypatch.setattr(first_use, "pull", pull)

    assert "install Docker Compose" in rig.images.advice(rig.provide("app:9"))


@pytest.mark.parametrize("name", ["docker-swarm-test:3", "docker-swarm-test", "user:secret@app:1", "a b"])
def test_neither_the_samples_name_nor_an_invalid_one_is_pulled(rig: Rig, name: str) -> None:
    assert rig.provide(name) == name
    assert rig.pulls == []


def test_both_versions_of_the_sample_come_at_once(rig: Rig) -> None:
    rig.provide("docker-swarm-test:1")
    assert rig.in_nodes("docker-swarm-test:2") == ["sample-2", "sample-2"]
    rig.provide("docker-swarm-test:2")

    assert (rig.transfers, rig.pulls) == ([2], [])


def test_a_folder_gets_a_new_name_when_its_build_changes(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    builds = iter(["first", "first", "second"])
    monkeypatch.setattr("pytest_swarm.cluster.images.services.build_image", lambda *_: image(next(builds)))

    first, again, second = (rig.provide(rig.folder) for _ in range(3))

    assert first == again
    assert (rig.in_nodes(first), rig.in_nodes(second)) == (["first"] * 2, ["second"] * 2)
    assert rig.transfers == [2, 2]


def test_a_path_may_be_an_archive(rig: Rig) -> None:
    tarfile.open(rig.folder / "My App.tar", "w").close()

    assert rig.in_nodes(rig.provide(rig.folder / "My App.tar")) == ["My App.tar"] * 2


def test_a_bad_path_is_not_blamed_on_the_fixture(rig: Rig) -> None:
    with pytest.raises(BadImage, match=r"^there is no .*absent"):
        rig.provide(rig.folder / "absent")


def test_an_image_for_another_cpu_is_rejected(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_swarm.cluster.images.architecture._emulators", lambda *_: [])
    monkeypatch.setattr("pytest_swarm.cluster.images.architecture._architecture_of", lambda _: "arm64")

    with pytest.raises(BadImage, match=r"^the image app:1 is for arm64"):
        rig.provide("app:1")


def test_a_node_that_is_down_gets_the_image_when_it_returns(rig: Rig) -> None:
    rig.nodes[0].is_down = True
    rig.provide("app:1")
    rig.loader.catch_up()  # another node has returned
    assert rig.in_nodes("app:1") == [None, "one"]

    rig.nodes[0].is_down = False
    rig.loader.catch_up()

    assert rig.in_nodes("app:1") == ["one", "one"]


def test_under_a_load_the_nodes_take_turns(rig: Rig) -> None:
    rig.loads.append(SimpleNamespace(is_open_ended=True))

    rig.provide("app:1")

    assert rig.transfers == [1, 1]


def test_a_transfer_that_shortens_a_load_is_a_warning(rig: Rig) -> None:
    rig.loads.append(SimpleNamespace(is_open_ended=False))

    with pytest.warns(UserWarning, match="loading app:1 .* a load that ends by itself: list it in") as caught:
        rig.provide("app:1")
    rig.begin_session()
    rig.provide("app:1")  # a tag takes no time

    assert caught[0].filename == __file__


def test_a_transfer_that_delays_a_step_is_a_warning(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(first_use, "is_taking_step", lambda: True)

    with pytest.warns(UserWarning, match="delayed a step of during="):
        rig.provide("app:1")
