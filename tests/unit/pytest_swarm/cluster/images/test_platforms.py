"""The containerd store saves an image of another CPU only if the request names its platform."""

from pathlib import Path
from unittest.mock import MagicMock

import pytest
from docker.errors import NotFound

from pytest_swarm.cluster.images.services import BadImage, save_images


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
