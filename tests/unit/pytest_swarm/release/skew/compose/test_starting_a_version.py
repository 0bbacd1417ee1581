"""What the start of a version may do, and how long it may take."""

from __future__ import annotations

import io
import tarfile
from unittest import mock

import pytest

from pytest_swarm.release.skew.compose.containers import Task, Template, arguments_of
from pytest_swarm.release.skew.compose.copies import ComposeCopy
from pytest_swarm.release.skew.compose.engine import Engine
from pytest_swarm.release.skew.compose.files import File
from pytest_swarm.release.skew.core.backend import START_SECONDS, CopyFailed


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


@pytest.mark.parametrize(
    ("entrypoint", "command", "is_named"),
    [
        ("python manage.py", "./manage.py migrate", True),
        ("python /app/manage.py", "python3 manage.py migrate", True),
        ("python manage.py", "python manage.py migrate", False),
        ("sh /entrypoint.sh", "sh -c migrate", False),
        ("wait-for db", "flask db upgrade", False),
        ("tini --", "npm run migrate -- --all", False),
        ("python manage.py", "", False),
        ("", "./manage.py migrate", False),
    ],
)
def test_a_failed_command_is_told_that_it_repeats_the_entrypoint(entrypoint: str, command: str, is_named: bool) -> None:
    template = mock.Mock(details={"Config": {"Entrypoint": entrypoint.split() or None}})

    with mock.patch.multiple(Task, log=lambda *_: [], exit_code=lambda _: 1):
        reason, _, advice = Task(template, "web", command.split()).explain_exit(()).partition("; ")

    assert (reason, "entrypoint" in advice) == ("exit code 1", is_named)
