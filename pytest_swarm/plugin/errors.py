"""Shows expected errors, such as a full disk or an unreachable registry, as one line instead of a traceback."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from types import TracebackType
from typing import Any

import pytest

from pytest_swarm.session.session import Session

_LIBRARIES = ("pytest_swarm", "docker", "contextlib", "concurrent")


@contextlib.contextmanager
def as_failure(session: Session) -> Iterator[None]:
    """Turn an expected error in one of the plugin's fixtures into a test failure."""
    try:
        yield
    except Exception as error:
        from pytest_swarm.runtime.host.engine_client import DockerUnavailable
        from pytest_swarm.runtime.host.error_format import format_error

        if not (message := format_error(error, for_test=True)):
            raise
        session.progress.clear()
        if isinstance(error, DockerUnavailable):
            if session.options.skip_without_docker:
                raise pytest.skip.Exception(message) from None
            message += "; --swarm-skip-without-docker skips such tests"
        raise pytest.fail.Exception(message, pytrace=False) from None


def shorten(item: pytest.Item, call: pytest.CallInfo[Any]) -> None:
    """Replace the traceback of a user's test by its line and a message, if the machine is at fault.

    Any other refusal of an engine keeps its exception, and loses the frames of this package and of docker-py.
    """
    uses_cluster = "swarm_host" in getattr(item, "fixturenames", ())
    if call.excinfo is None or not uses_cluster or item.config.getoption("fulltrace"):
        return
    from pytest_swarm.runtime.host.error_format import advice_for, format_error
    from pytest_swarm.runtime.host.refusals import EngineRefused

    error = call.excinfo.value
    if advice_for(error):
        lines = [entry.lineno + 1 for entry in call.excinfo.traceback if entry.path == item.path]
        where = f"{item.location[0]}:{lines[-1]}: " if lines else ""
        failure = pytest.fail.Exception(f"{where}{format_error(error, for_test=True)}", pytrace=False)
        call.excinfo = pytest.ExceptionInfo.from_exception(failure.with_traceback(error.__traceback__))
    elif isinstance(error, EngineRefused):
        call.excinfo = pytest.ExceptionInfo.from_exception(error.with_traceback(_without_libraries(call.excinfo.tb)))


def _without_libraries(trace: TracebackType | None) -> TracebackType | None:
    if trace is None:
        return None
    rest = _without_libraries(trace.tb_next)
    package = str(trace.tb_frame.f_globals.get("__name__")).partition(".")[0]
    return rest if package in _LIBRARIES else TracebackType(rest, trace.tb_frame, trace.tb_lasti, trace.tb_lineno)
