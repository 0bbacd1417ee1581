"""Which images the next cluster of a project boots with."""

from pathlib import Path
from unittest import mock

from docker.errors import ImageNotFound

from pytest_swarm.cluster.images.recent import RecentImages
from pytest_swarm.cluster.images.services import Archive


def test_the_last_session_of_the_same_project_decides(tmp_path):
    def get(image_id):
        if image_id == "pruned":
            raise ImageNotFound(image_id)
        return mock.Mock(id=image_id, attrs={})

    host = mock.Mock(**{"images.get": get})
    RecentImages(tmp_path, Path("/shop")).add([mock.Mock(id="earlier", attrs={})])
    session = RecentImages(tmp_path, Path("/shop"))
    session.add([mock.Mock(id="db", attrs={}), mock.Mock(id="pruned", attrs={})])
    session.add([mock.Mock(id="web", attrs={})])

    assert list(RecentImages(tmp_path, Path("/shop")).find(host)) == ["db", "web"]
    assert RecentImages(tmp_path, Path("/blog")).find(host) == {}


def test_an_archive_is_remembered_until_it_changes(tmp_path):
    kept, changed, removed = archives = [Archive(tmp_path / f"my {name}.tar", is_saved=False) for name in "abc"]
    for archive in archives:
        archive.path.write_text("files")
    RecentImages(tmp_path, Path("/shop")).add(archives)
    changed.path.write_text("other files")
    removed.path.unlink()

    assert list(RecentImages(tmp_path, Path("/shop")).find(mock.Mock()).values()) == [kept]
