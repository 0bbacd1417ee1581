"""A command runs behind the entrypoint of its image."""

from __future__ import annotations

from unittest import mock

import pytest

from pytest_swarm.checks.release.stages.compose.containers import Task, arguments_of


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
