"""A service runs the content that its image's name had at the call, or else the run is invalid."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from pytest_swarm import Cluster, InvalidRun, Load, Service
from pytest_swarm.cluster.image_tags import ImageTags
from pytest_swarm.cluster.images.content import ResolvedImage
from tests.cluster.conftest import COMMAND, IMAGE, NEXT_IMAGE

pytestmark = pytest.mark.cluster

Rebuild = Callable[[int], str]


@pytest.fixture
def rebuild(swarm: Cluster, swarm_sample_images: Mapping[str, Path]) -> Rebuild:
    def load_version(version: int) -> str:
        swarm.load_images({"rebuilt:latest": swarm_sample_images[f"{IMAGE}:{version}"]})
        return "rebuilt:latest"

    return load_version


@pytest.fixture
def web(swarm: Cluster, rebuild: Rebuild) -> Service:
    return swarm.deploy(rebuild(1), command=COMMAND, replicas=1, monitor="1s", rollback_monitor="1s")


def version_of(swarm: Cluster, service: Service) -> str:
    task = service.newest_task()
    container = swarm.node_of(task).client.containers.get(task["Status"]["ContainerStatus"]["ContainerID"])
    return str(container.exec_run(["/bin/sh", "-c", "read version </version; echo $version"]).output.decode().strip())


def test_a_name_that_is_loaded_again_rolls_back(swarm: Cluster, web: Service, rebuild: Rebuild) -> None:
    web.update(image=rebuild(2))
    assert version_of(swarm, web) == "2"
    web.rollback()
    assert version_of(swarm, web) == "1"
    assert web.inspect()["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "rebuilt:latest"


def test_an_update_that_keeps_the_old_image_is_invalid(
    swarm: Cluster, load: Load, web: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The tasks are replaced, and the name changes, so nothing else notices the planted bug."""
    provide = swarm._provide_image

    def provide_old_content(image: str) -> ResolvedImage:
        for node in swarm.nodes:
            node.client.api.tag("rebuilt:latest", "planted", "2")
        return provide(image)._replace(name="planted:2")

    monkeypatch.setattr(swarm, "_provide_image", provide_old_content)

    with pytest.raises(InvalidRun, match="not run the intended content of planted:2"), load(web, rate=5) as run:
        web.update(image=NEXT_IMAGE)

    assert run.result.status == "invalid"


def test_a_rollback_to_a_moved_tag_is_invalid(web: Service, rebuild: Rebuild, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ImageTags, "assign", lambda _, images: dict(images))
    web.update(image=rebuild(2), force=True)

    with pytest.raises(InvalidRun, match="not run the intended content of rebuilt:latest"):
        web.rollback()
