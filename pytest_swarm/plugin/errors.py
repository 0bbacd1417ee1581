"""What Docker, a full disk or a closed registry does to a test, told as one sentence in place of a traceback."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from pytest_swarm.host.engine_client import DockerUnavailable
from pytest_swarm.session.session import Session


@contextlib.contextmanager
def as_failure(session: Session) -> Iterator[None]:
    """For fixtures of the plugin: whatever can be expected there, before the test and after it."""
    try:
        yield
    except Exception as error:
        from pytest_swarm.host.error_format import format_error

        sentence = format_error(error, for_test=True)
        if not sentence:
            raise
        session.progress.clear()
        # Someone who asks for a number of nodes wants a cluster; a plain `pytest` can do without.
        if isinstance(error, DockerUnavailable) and not session.options.nodes_given:
            raise pytest.skip.Exception(sentence) from None
        raise pytest.fail.Exception(sentence, pytrace=False) from None


def shorten(item: pytest.Item, call: pytest.CallInfo[Any]) -> None:
    """For tests and fixtures of the user: only what is no fault of theirs, with the line that met it."""
    uses_cluster = "swarm_host" in getattr(item, "fixturenames", ())
    if call.excinfo is None or not uses_cluster or item.config.getoption("fulltrace"):
        return
    from pytest_swarm.host.error_format import advice_for, format_error

    error = call.excinfo.value
    if not advice_for(error):
        return
    lines = [entry.lineno + 1 for entry in call.excinfo.traceback if entry.path == item.path]
    where = f"{item.location[0]}:{lines[-1]}: " if lines else ""
    failure = pytest.fail.Exception(f"{where}{format_error(error, for_test=True)}", pytrace=False)
    call.excinfo = pytest.ExceptionInfo.from_exception(failure.with_traceback(error.__traceback__))


@contextlib.contextmanager
def as_line(session: Session, reporter: pytest.TerminalReporter) -> Iterator[None]:
    """For the end of a session: a report that cannot be written fails it."""
    try:
        yield
    except Exception as error:
        from pytest_swarm.host.error_format import format_error

        sentence = format_error(error)
        if not sentence:
            raise
        session.lacks_reports = True
        reporter.write_line(f"not all reports are written: {sentence}", red=True)
