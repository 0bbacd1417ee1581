"""What the start of a version may do, and how long it may take."""

from __future__ import annotations

import io
import tarfile
from unittest import mock

import pytest
from docker.errors import APIError

from pytest_swarm.observers.task_output import LogTail
from pytest_swarm.skew.compose.containers import Template, arguments_of
from pytest_swarm.skew.compose.copies import ComposeCopy
from pytest_swarm.skew.compose.engine import Engine, owning
from pytest_swarm.skew.compose.files import File
from pytest_swarm.skew.core.backend import START_SECONDS, CopyFailed
from pytest_swarm.stack.translation import BadStack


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
    engine, own = Engine(client, {}), [File("/app/run/key"), File("/application.ini")]

    for container, content in (("web", b"1"), ("worker", b"1"), ("new", b"2")):
        engine.copy_files(container, [File("/app/secrets.json", content), *own])

    def names(archive: bytes) -> list[str]:
        with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
            return opened.getnames()

    everything = ["app/secrets.json", "app/run/key", "application.ini"]
    copied = [names(each.args[2]) for each in client.api.put_archive.call_args_list]
    assert copied == [everything, everything[1:], everything]


def test_a_container_that_appears_during_the_cleanup_is_removed_and_hides_no_error() -> None:
    client = mock.Mock(**{"api.networks.return_value": []})
    attempts = [APIError("volume is in use"), ["container web"], []]

    with (
        mock.patch("pytest_swarm.skew.compose.engine.remove_owned", side_effect=attempts) as remove,
        pytest.raises(BadStack, match="no such image"),
        owning(Engine(client, {}), mock.MagicMock()),
    ):
        raise BadStack("no such image")

    assert remove.call_count == len(attempts)


@pytest.mark.parametrize(
    ("entrypoint", "command", "arguments"),
    [
        ("python manage.py", "python manage.py migrate", "migrate"),
        ("python manage.py", "migrate", "migrate"),
        ("python -m app", "python migrate.py", "python migrate.py"),
        ("", "python manage.py migrate", "python manage.py migrate"),
    ],
)
def test_a_command_does_not_repeat_the_entrypoint(entrypoint: str, command: str, arguments: str) -> None:
    assert arguments_of(command.split(), entrypoint.split()) == arguments.split()


def test_the_log_of_a_terminal_has_no_carriage_returns() -> None:
    (tail := LogTail()).extend(["2026-12-28T23:26:28.340139496Z Unknown command\r"])

    assert [each.text for each in tail.lines()] == ["Unknown command"]
