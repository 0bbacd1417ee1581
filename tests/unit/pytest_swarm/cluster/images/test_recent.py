"""Which images the next cluster of a project boots with."""

from pathlib import Path
from unittest import mock

from docker.errors import ImageNotFound

from pytest_swarm.cluster.images.recent import RecentImages


def test_the_last_session_of_the_same_project_decides(tmp_path):
    def get(image_id):
        if image_id == "pruned":
            raise ImageNotFound(image_id)
        return image_id

    host = mock.Mock(**{"images.get": get})
    RecentImages(tmp_path, Path("/shop")).add(["earlier"])
    session = RecentImages(tmp_path, Path("/shop"))
    session.add(["db", "pruned"])
    session.add(["web"])

    assert list(RecentImages(tmp_path, Path("/shop")).find(host)) == ["db", "web"]
    assert RecentImages(tmp_path, Path("/blog")).find(host) == {}
