"""What the start of a version may do, and how long it may take."""

from __future__ import annotations

import io
import tarfile
from unittest import mock

import pytest

from pytest_swarm.checks.release.stages.compose.containers import Template
from pytest_swarm.checks.release.stages.compose.copies import ComposeCopy
from pytest_swarm.checks.release.stages.compose.engine import ComposeEngine
from pytest_swarm.checks.release.stages.compose.files import File
from pytest_swarm.stack.client.versions import START_SECONDS, CopyFailed


@pytest.mark.parametrize(("script", "expected"), [("alembic upgrade head && uvicorn app", True), ("uvicorn", False)])
def test_the_command_of_an_image_may_migrate(script: str, expected: bool) -> None:
    engine = mock.Mock()
    engine.client.api.inspect_container.return_value = {"Config": {"Entrypoint": None, "Cmd": ["sh", "-c", script]}}

    assert Template(engine, "web", "app:2", "id", is_new=True).may_migrate is expected


def test_a_copy_has_as_long_to_start_as_a_service() -> None:
    site, threads = mock.Mock(), mock.Mock()
    site.stack.timeout, site.ready.side_effect = 600.0, CopyFailed("it does not respond")

    with pytest.raises(CopyFailed):
        ComposeCopy(site, "new", [], threads).ready(mock.Mock(), START_SECONDS)

    assert site.ready.call_args.args[-1] == 600.0


def test_a_file_inside_a_shared_volume_is_copied_once() -> None:
    client = mock.Mock()
    mounts = [{"Destination": "/app", "Name": "code"}, {"Destination": "/app/run", "Type": "tmpfs"}]
    client.api.inspect_container.return_value = {"Mounts": mounts}
    engine, own = ComposeEngine(client, {}), [File("/app/run/key"), File("/application.ini")]

    for container, content in (("web", b"1"), ("worker", b"1"), ("new", b"2")):
        engine.copy_files(container, [File("/app/secrets.json", content), *own])

    def names(archive: bytes) -> list[str]:
        with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
            return opened.getnames()

    everything = ["app/secrets.json", "app/run/key", "application.ini"]
    copied = [names(each.args[2]) for each in client.api.put_archive.call_args_list]
    assert copied == [everything, everything[1:], everything]
