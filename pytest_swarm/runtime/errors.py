"""The base classes of this package's exceptions. Pure."""

from __future__ import annotations

from typing import Any

from pytest_swarm.runtime.messages import KEYWORDS, Dialect, Message


class LimitReached(Exception):
    """Marks an error that one of our own limits has caused, so that the run cannot pass."""


class SwarmError(Exception):
    """The base class of all exceptions that pytest_swarm exports."""


class ExpectedError(SwarmError):
    """An error of a cluster, a machine or a user, which the message explains without a traceback.

    In a module that sets `__tracebackhide__ = is_expected`, pytest shows the test's line instead of the module's.
    """


class InvalidRun(SwarmError):
    """The run proves nothing, whatever it counted; the message lists the reasons."""


def is_expected(info: Any) -> bool:
    """Whether pytest hides a module's frames for this `pytest.ExceptionInfo`."""
    return info is not None and isinstance(info.value, ExpectedError)


def message_of(error: BaseException, dialect: Dialect = KEYWORDS) -> str:
    """Return the message of an error, with settings spelled in the dialect if it was raised with a Message."""
    first = error.args[0] if error.args else None
    return first.render(dialect) if isinstance(first, Message) else str(error)
