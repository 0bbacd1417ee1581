"""Lets a test start afresh when a search or a plugin such as pytest-rerunfailures runs it again."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Iterator

import pytest

from pytest_swarm.plugin import markers
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.session.session import Session

_HAD_FAILURE_KEY = pytest.StashKey[bool]()
"""Whether another test had failed before this test's first attempt."""


def begin_attempt(item: pytest.Item) -> None:
    """Discard the results of the test's previous attempt, if any. As in pytest's own report, the last one counts."""
    session = session_of(item.config)
    if _HAD_FAILURE_KEY not in item.stash:
        item.stash[_HAD_FAILURE_KEY] = session.any_failed
        return
    from pytest_swarm.report.junit import is_own_property

    test = item.nodeid
    for run in markers.ended_runs(item):
        session.notes.append(f"{test} ran again, so the reports omit its earlier {run.name}: {run.verdict}")
    session.any_failed = item.stash[_HAD_FAILURE_KEY]
    session.passed_tests.discard(test)
    session.explained_runs = {run for run in session.explained_runs if run[0] != test}
    session.runs = [run for run in session.runs if run.config.scenario != test]
    session.shutdowns = [check for check in session.shutdowns if check.test != test]
    session.without_load = [entry for entry in session.without_load if entry[0].test != test]
    item.user_properties[:] = [(name, value) for name, value in item.user_properties if not is_own_property(name)]
    item.stash[markers.LOADS_KEY] = []
    item.stash[markers.HAS_PASSED_KEY] = False


@contextlib.contextmanager
def unrecorded(session: Session) -> Iterator[None]:
    """Leave the tests of the block out of the session's reports."""
    names = ("runs", "shutdowns", "without_load", "passed_tests", "notes")
    saved = {name: copy.copy(getattr(session, name)) for name in names}
    try:
        yield
    finally:
        vars(session).update(saved)
