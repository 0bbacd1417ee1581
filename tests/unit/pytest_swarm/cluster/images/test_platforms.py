"""The containerd store inspects and saves an image of another CPU only if the request names its platform."""

import copy
import json
from pathlib import Path
from unittest.mock import MagicMock

import pytest
from docker.errors import NotFound
from docker.models.images import Image

from pytest_swarm.cluster.image_tags import content_digest
from pytest_swarm.cluster.images.platforms import inspect_image
from pytest_swarm.cluster.images.recent import RecentImages
from pytest_swarm.cluster.images.services import BadImage, find_images, save_images

RESPONSES = json.loads(Path(__file__).with_name("docker_29_responses.json").read_text())
"""Recorded on an amd64 engine that has pulled only the arm64 half of two images, and then the other half of one."""


def engine(*available: str) -> MagicMock:
    manifests = [
        {"Kind": "image", "Available": name in available, "ImageData": {"Platform": {"architecture": name}}}
        for name in ("amd64", "arm64")
    ]
    host = MagicMock()
    host.api.get_image.side_effect = NotFound("unable to create manifests file")
    host.api.get.return_value.json.return_value = {"Manifests": manifests}
    return host


def test_the_stored_platform_is_saved(tmp_path: Path) -> None:
    host = engine("arm64")

    save_images({"db:1": MagicMock(id="sha256:1")}, host, tmp_path, print)

    assert host.api.get.call_args.kwargs["params"] == {"platform": '{"architecture": "arm64"}'}


def test_an_image_that_cannot_be_saved_is_one_line(tmp_path: Path) -> None:
    with pytest.raises(BadImage, match=r"db:1.*unable to create manifests file.*pull it for this machine's CPU"):
        save_images({"db:1": MagicMock(id="sha256:1")}, engine(), tmp_path, print)


def docker_29(state: str) -> MagicMock:
    """Return an engine that gives the responses recorded for one image."""
    responses = copy.deepcopy(RESPONSES[state])
    host = MagicMock()
    host.images.get.side_effect = lambda _: Image(dict(responses["plain"]))
    host.api.get.side_effect = lambda _, params, **__: MagicMock(json=lambda: responses[next(iter(params))])
    host.api.get_image.return_value = [state.encode()]
    return host


def test_docker_29_reports_the_settings_of_the_pulled_platform() -> None:
    (image,) = find_images({"shop:1": "shop:1"}, docker_29("shop:1"), print).values()

    assert isinstance(image, Image)
    assert (image.attrs["Architecture"], image.attrs["Config"]["Env"]) == ("arm64", ["VERSION=1"])
    assert image.id == RESPONSES["shop:1"]["plain"]["Id"] != RESPONSES["shop:1"]["platform"]["Id"]


def test_docker_29_keeps_two_foreign_images_apart() -> None:
    first, second = (inspect_image(docker_29(name), name) for name in ("shop:1", "shop:2"))

    assert content_digest(first) != content_digest(second)


def test_a_native_pull_is_not_served_from_the_cache_of_the_foreign_one(tmp_path: Path) -> None:
    states = ["shop:2", "shop:2 after a native pull"]
    assert RESPONSES[states[0]]["plain"]["Id"] == RESPONSES[states[1]]["plain"]["Id"]
    for state in states:
        host = docker_29(state)
        images = {"shop:2": inspect_image(host, "shop:2")}

        assert save_images(images, host, tmp_path, print)["shop:2"].path.read_text() == state


def test_a_recent_image_is_found_only_with_its_platform(tmp_path: Path) -> None:
    recent = RecentImages(tmp_path, tmp_path)
    recent.add([inspect_image(docker_29("shop:2"), "shop:2")])

    assert len(recent.find(docker_29("shop:2"))) == 1
    assert recent.find(docker_29("shop:2 after a native pull")) == {}
