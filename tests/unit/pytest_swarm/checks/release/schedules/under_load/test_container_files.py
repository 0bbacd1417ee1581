"""The files that a container has written are read from its overlay, and from its anonymous volumes."""

import json
from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.observers.files.added_files import added_paths
from pytest_swarm.checks.release.observers.files.container_files import ContainerFiles


def write(file):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()


def files_of(folder, volume=""):
    def run(command):
        return json.dumps([path for overlay in json.loads(command[-1]) for path in added_paths(*overlay)])

    details = {
        "GraphDriver": {"Data": {"UpperDir": f"{folder}/top", "LowerDir": f"{folder}/code:{folder}/base"}},
        "Mounts": [{"Name": volume, "Source": f"{folder}/volume", "Destination": "/uploads"}],
    }
    node = Fake(client=Fake(api=Fake(inspect_container=lambda _: details)), run_command=run)
    return ContainerFiles({"web": [Fake(id="1", node=node)]})


def test_only_a_file_that_neither_the_image_nor_the_start_had_is_written(tmp_path):
    write(tmp_path / "base/etc/hosts")
    write(tmp_path / "code/app/main.py")
    write(tmp_path / "top/run/server.pid")
    files = files_of(tmp_path)

    files.begin()
    write(tmp_path / "top/etc/hosts")
    write(tmp_path / "top/app/cat.png")
    files.end()

    assert files.folders == ["/app"]
    assert files.folder_of("/files/cat.png", ()) == ("web", "/app")


@pytest.mark.parametrize(("volume", "found"), [("a1" * 32, ("web", "/uploads/2024")), ("shop_uploads", None)])
def test_the_files_in_an_anonymous_volume_belong_to_the_container(tmp_path, volume, found):
    files = files_of(tmp_path, volume)

    files.begin()
    write(tmp_path / "volume/2024/cat.png")
    files.end()

    assert files.folder_of("/files/cat.png", ()) == found
