"""Turns the tests of a pytest-style Locust file, such as `def test_home(session)`, into ordinary user classes.

Locust's own classes for them loop in `run`, so they can neither be swept nor stop between two tests.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from locust import FastHttpUser, HttpUser
from locust.exception import CatchResponseError
from requests import RequestException

from swarm_loadgen import locustfiles

_OWN_FILES = {Path(locustfiles.__file__).with_name(name).resolve() for name in ("recorder.py", "attach.py")}
_BASES_BY_FIXTURE = {"session": HttpUser, "fastsession": FastHttpUser}


def collect_users(collect: Callable[[str], Mapping[str, Any]], path: str) -> dict[str, type]:
    """Return a user class for each test that Locust's `collect` finds in a file."""
    # pytest would import these again, which adds their listeners twice.
    if Path(path).resolve() in _OWN_FILES:
        return {}
    return {name: _user_class(name, user.functions) for name, user in collect(path).items()}


def _user_class(name: str, tests: Sequence[Any]) -> type:
    """Return a class with one task. As in Locust, tests with the same name share a user."""
    # Locust cannot run a test without a fixture, but it does start such a file.
    fixture = tests[0].fixturedef.argname if hasattr(tests[0], "fixturedef") else ""

    def on_start(user: Any) -> None:
        user.fixtures = [_fixture_value(user, test.fixturedef) for test in tests]

    def run_tests(user: Any) -> None:
        for test, value in zip(tests, user.fixtures, strict=True):
            _run_test(test.obj, value)

    run_tests.__name__ = name
    return type(name, (_BASES_BY_FIXTURE.get(fixture, HttpUser),), {"on_start": on_start, "tasks": [run_tests]})


def _fixture_value(user: Any, fixture: Any) -> object:
    """Return a test's argument. The user's client stands for Locust's fixtures, because it has the load's timeouts."""
    if isinstance(user, _BASES_BY_FIXTURE.get(fixture.argname, ())):
        return user.client  # type: ignore[attr-defined]
    return next(fixture.func(user))


def _run_test(test: Callable[[object], None], value: object) -> None:
    """Run a test. As in Locust, `raise_for_status` only ends it: the request has already been recorded."""
    try:
        test(value)
    except (RequestException, CatchResponseError, ConnectionError) as error:
        # An invalid URL or body is no failed request.
        if isinstance(error, ValueError):
            raise
