"""Formats an expected error as one line with advice, for the commands and for pytest."""

from __future__ import annotations

import re

from pytest_swarm.runtime.errors import ExpectedError, message_of
from pytest_swarm.runtime.host.engine_client import causes_of
from pytest_swarm.runtime.host.error_advice import machine_advice, refusal_advice
from pytest_swarm.runtime.messages import KEYWORDS, Dialect
from pytest_swarm.runtime.one_line import one_line

_MAX_LENGTH = 500
"""A longer third-party message is shortened in the middle, because the cause is at its end."""
_HEAD_LENGTH = 150


def format_error(error: BaseException, *, for_test: bool = False, dialect: Dialect = KEYWORDS) -> str:
    """Return the message for the user, or "" for a bug in this package, which needs its traceback.

    With `for_test`, an image error names its `swarm_images` key. `dialect` spells the settings in the message.
    """
    from pytest_swarm.runtime.host.refusals import EngineRefused

    if isinstance(error, BaseExceptionGroup):
        messages = [format_error(inner, for_test=for_test, dialect=dialect) for inner in error.exceptions]
        return "; ".join(dict.fromkeys(messages)) if all(messages) else ""
    if not isinstance(error, _expected()):
        return ""
    text = _describe(error, for_test=for_test, dialect=dialect)
    if not isinstance(error, ExpectedError) and len(text) > _MAX_LENGTH:
        text = f"{text[:_HEAD_LENGTH]} ... {text[_HEAD_LENGTH - _MAX_LENGTH :]}"
    advice = refusal_advice(text, error.status_code) if isinstance(error, EngineRefused) else machine_advice(text)
    return f"{text.removesuffix('.')}; {advice}" if advice else text


def advice_for(error: BaseException) -> str:
    """Return advice for an error that the local environment caused, or "" for any other error."""
    if isinstance(error, BaseExceptionGroup):
        advice = [advice_for(inner) for inner in error.exceptions]
        return advice[0] if all(advice) else ""
    if not isinstance(error, _expected()) or _is_from_other_server(error):
        return ""
    return machine_advice(_describe(error, for_test=True))


def _is_from_other_server(error: BaseException) -> bool:
    """Whether the error comes from a test's request to its service: tests may use requests, as docker-py does."""
    from docker.errors import DockerException
    from requests import RequestException
    from urllib3.exceptions import HTTPError

    if isinstance(error, DockerException) or not isinstance(error, RequestException | HTTPError):
        return False
    url = getattr(getattr(error, "request", None), "url", None) or ""
    return not re.match(r"http\+docker:|https?://[^/]+/v1\.\d+/", url)


def _describe(error: BaseException, *, for_test: bool, dialect: Dialect = KEYWORDS) -> str:
    from requests import RequestException
    from urllib3.exceptions import HTTPError

    if isinstance(error, ExpectedError):
        message = message_of(error, dialect)
        return one_line(message if for_test else getattr(error, "reason", message)) or type(error).__name__
    if getattr(error, "explanation", None):
        return one_line(error)
    if isinstance(error, RequestException | HTTPError):
        *_, cause = causes_of(error)
        if any(isinstance(cause, TimeoutError) for cause in causes_of(error)):
            return "the Docker Engine did not respond before the timeout"
        return f"the connection to the Docker Engine broke: {one_line(cause)}"
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return one_line(error)


def _expected() -> tuple[type[BaseException], ...]:
    """Return the exception types that do not indicate a bug in this package."""
    from docker.errors import DockerException
    from urllib3.exceptions import HTTPError

    return (ExpectedError, DockerException, HTTPError, OSError)
