"""After a change has converged, the containers' images are compared with what the test has named."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest
from docker.errors import NotFound

from pytest_swarm import InvalidRun
from pytest_swarm.cluster.access import Goal
from pytest_swarm.cluster.image_check import ImageCheck
from pytest_swarm.cluster.images.content import Content
from pytest_swarm.cluster.images.live_links import placeholder_id


def image(layer: str = "new", architecture: str = "amd64", **settings: object) -> dict[str, Any]:
    return {"RootFS": {"Layers": [layer]}, "Architecture": architecture, "Config": settings}


def running(*images: object) -> Any:
    """Return a service with one task on each of the nodes n1, n2 and so on, whose containers have these images."""
    service = mock.Mock(id="web", _submit=lambda request: request())
    service.name = "web"
    service.inspect.return_value = {"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "app:1"}}}}
    service.cluster.nodes = [mock.MagicMock(is_down=False) for _ in images]
    for number, (node, found) in enumerate(zip(service.cluster.nodes, images, strict=True), 1):
        node.name = f"n{number}"
        node.client.api.inspect_image.side_effect = [found]
    service.cluster.node_ids.return_value = {node.name: node.name for node in service.cluster.nodes}
    status = {"State": "running", "ContainerStatus": {"ContainerID": "1"}}
    task = {"DesiredState": "running", "Status": status}
    service.tasks.return_value = [{**task, "NodeID": node.name} for node in service.cluster.nodes]
    return service


def verify(service: Any, named: dict[str, Any]) -> None:
    ImageCheck(lambda _: ()).verify(Goal(service, "app:1", contents=(Content.of(named),)))


@pytest.mark.parametrize("wrong", [image("old"), image(architecture="arm64"), image(Env=["VERSION=1"])])
def test_other_content_on_one_node_is_invalid(wrong: dict[str, Any]) -> None:
    with pytest.raises(InvalidRun, match="web does not run the intended content of app:1 on n2: "):
        verify(running(image(), wrong), image())


@pytest.mark.parametrize(
    ("named", "found"),
    [
        (image(), image(placeholder_id("new"))),
        (image(placeholder_id("new")), image()),
        (image(Cmd=None), image(Cmd=[], User="")),
        (image(Healthcheck={"Retries": 1}), image(Healthcheck={"Retries": 1, "StartInterval": 1})),
    ],
)
def test_engines_may_describe_one_image_differently(named: dict[str, Any], found: dict[str, Any]) -> None:
    assert Content.of(named).matches(Content.of(found))


def test_a_fault_hides_only_its_own_node() -> None:
    service = running(image("old"), NotFound("No such container"), image("old"))
    service.cluster.nodes[0].is_down = True

    with pytest.raises(InvalidRun, match="on n3: "):
        verify(service, image())


def test_a_rollback_must_restore_what_the_tag_meant_before() -> None:
    tags = {"app:1": (Content.of(image("old")),)}
    check = ImageCheck(tags.__getitem__)
    check.verify(Goal(running(image("old")), "app:1"))
    tags["app:1"] = (Content.of(image("new")),)

    check.verify(Goal(running(image("old")), "app:1", is_rollback=True))
    with pytest.raises(InvalidRun):
        check.verify(Goal(running(image("new")), "app:1", is_rollback=True))


def test_this_python_computes_the_placeholder_that_a_node_does() -> None:
    assert placeholder_id("new") == "sha256:ee3057ff8aa966e778b75c57a993345d0347bec90aaf128dc0a653af8be96995"
