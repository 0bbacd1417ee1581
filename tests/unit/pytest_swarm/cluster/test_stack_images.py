"""A stack's images load in the background, and once for all nodes."""

from __future__ import annotations

import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_swarm.cluster import stack_images
from pytest_swarm.cluster.image_tags import ImageTags
from pytest_swarm.cluster.images.services import BadImage
from pytest_swarm.cluster.stack_images import StackImages
from pytest_swarm.runtime.progress import Progress


class FakeNode:
    """A node, its client and its API. It cannot link layers."""

    def __init__(self) -> None:
        self.client = self.api = self
        self.is_down = False
        self.tags: dict[str, str] = {}
        self.loaded: list[str] = []

    def tag(self, source: str, repository: str, version: str) -> bool:
        if source in self.tags:
            self.tags[f"{repository}:{version}"] = self.tags[source]
        return source in self.tags

    def inspect_image(self, tag: str) -> dict[str, str]:
        return {"Id": self.tags[tag]}

    def run_command(self, command: list[str]) -> str:
        raise RuntimeError("Traceback\nOSError: no layers")


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> SimpleNamespace:
    may_load_web = threading.Event()

    def load(engines: list[FakeNode], images: dict[str, Any]) -> None:
        for tag, image in images.items():
            assert image.id != "web" or may_load_web.wait(30)
            if image.id == "bad":
                raise BadImage(tag, "it is damaged")
            for engine in engines:
                engine.tags[tag] = image.id
                engine.loaded.append(image.id)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(stack_images, "save_images", lambda images, *_: images)
    monkeypatch.setattr(stack_images, "load_into_all", load)
    images = SimpleNamespace(get=lambda name: SimpleNamespace(id=name, attrs={"Config": {"Cmd": [name]}, "RootFS": {}}))
    plan: Any = SimpleNamespace(host=SimpleNamespace(images=images), shares_layers=True, unpacked=None)
    plan.directory = tmp_path
    nodes: Any = [FakeNode(), FakeNode()]
    progress = Progress(None)
    return SimpleNamespace(
        images=StackImages(plan, nodes, progress, ImageTags(set)),
        nodes=nodes,
        progress=progress,
        may_load_web=may_load_web,
    )


def test_a_store_can_start_while_the_application_loads(rig: SimpleNamespace) -> None:
    rig.images.expect(["db"])
    rig.images.begin({"db:1": "db", "web:1": "web"})

    rig.images.wait(["db:1"])
    assert [(node.tags["db:1"], "web:1" in node.tags) for node in rig.nodes] == [("db", False)] * 2
    assert rig.images.pending_settings("web:1") == {"Cmd": ["web"]}
    rig.may_load_web.set()
    rig.images.wait()

    assert [node.loaded for node in rig.nodes] == [["db", "web"]] * 2
    assert "each node has to unpack the images itself: OSError: no layers" in str(rig.progress.history)


def test_a_tag_follows_its_image_which_is_loaded_once(rig: SimpleNamespace) -> None:
    for source in ("one", "two", "one"):
        rig.images.begin({"shop:1": source})
        rig.images.wait()
        assert rig.nodes[1].tags["shop:1"] == source

    assert rig.nodes[1].loaded == ["one", "two"]


def test_a_failed_transfer_is_raised_once_under_the_stacks_tag(rig: SimpleNamespace) -> None:
    rig.images.expect(["bad"])
    rig.images.begin({"db:1": "bad"})

    with pytest.raises(BadImage, match="db:1"):
        rig.images.wait(["db:1"])
    rig.images.wait()
