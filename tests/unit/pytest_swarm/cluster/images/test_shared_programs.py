"""Containers mount the shared programs only if their copy is complete and belongs to their image."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from docker.errors import APIError

from pytest_swarm.cluster.images.shared_programs import NODE_REPOSITORY, program_mounts, share_programs

FIRST, EDITED, UPGRADED = (f"{NODE_REPOSITORY}:{tag}" for tag in ("first", "edited", "upgraded"))


class Engine:
    """Creates the volumes that a new container mounts."""

    def __init__(self) -> None:
        self.api = self.containers = self
        self.driver = "fuse-overlayfs"
        self.is_full = False
        self.layers = {FIRST: ["base", "a"], EDITED: ["base", "b"], UPGRADED: ["new", "a"], "own:1": ["base", "c"]}
        self.names: set[str] = set()
        self.remove_volume = self.names.remove

    def info(self) -> dict[str, str]:
        return {"Driver": self.driver}

    def images(self, name: str, quiet: bool) -> list[str]:
        return [image for image in self.layers if image.startswith(name)]

    def inspect_image(self, image: str) -> dict[str, Any]:
        return {"RootFS": {"Layers": self.layers[image]}}

    def volumes(self, filters: object) -> dict[str, Any]:
        return {"Volumes": [{"Name": name} for name in self.names]}

    def create_volume(self, name: str, labels: object) -> None:
        self.names.add(name)

    def create(self, image: str, mounts: list[Any], **_: object) -> Any:
        self.names.update(mount["Source"] for mount in mounts)
        if self.is_full:
            raise APIError("no space left on device")
        return SimpleNamespace(remove=lambda **_: None)


@pytest.fixture
def engine() -> Engine:
    return Engine()


def share(engine: Any, image: str) -> list[str]:
    messages: list[str] = []
    share_programs(engine, image, messages.append)
    return messages


def test_only_node_images_with_the_same_lower_layers_share_a_copy(engine: Any) -> None:
    share(engine, FIRST)

    assert share(engine, EDITED) == []
    assert [image for image in engine.layers if program_mounts(engine, image)] == [FIRST, EDITED]


def test_nothing_is_copied_where_the_kernel_shares_the_files(engine: Any) -> None:
    engine.driver = "overlay2"

    assert (share(engine, FIRST), engine.names) == ([], set())


def test_a_failed_copy_is_reported_and_not_mounted_until_it_is_repeated(engine: Any) -> None:
    engine.is_full = True
    assert "no space left" in share(engine, FIRST)[-1]
    assert not program_mounts(engine, FIRST)

    engine.is_full = False
    share(engine, FIRST)
    assert program_mounts(engine, FIRST)


@pytest.mark.parametrize("has_image", [True, False])
def test_an_earlier_copy_stays_as_long_as_its_image(engine: Any, has_image: bool) -> None:
    share(engine, UPGRADED)
    earlier = set(engine.names)
    if not has_image:
        del engine.layers[UPGRADED]

    share(engine, FIRST)

    assert earlier & engine.names == (earlier if has_image else set())
