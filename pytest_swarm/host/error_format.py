"""Says in one sentence what went wrong on this machine and what to do, for every command and for pytest alike."""

from __future__ import annotations

import re

from pytest_swarm.host.engine_client import causes_of
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.one_line import one_line

_MOST, _BEGINNING = 500, 150
"""How many characters of somebody else's message are told: the cause is at its end."""

_ADVICE = (
    (
        r"no space left on device|disk quota exceeded",
        "free some disk space, for example with swarm-rollout clean or docker system prune",
    ),
    (r"toomanyrequests", "wait, or log in to the registry (docker login)"),
    (
        r"pull access denied|unauthorized: |requested access to the resource is denied",
        "log in to the registry (docker login), or build the image yourself under that name",
    ),
    (
        r'(?-i:Get|Head) "?https?://\S+/v2/|failed to resolve (reference|source metadata)',
        "the engine needs that registry: correct its proxy or mirror, or bring the image with docker load",
    ),
    (
        r"could not fetch the packages: .*connection broken by",
        "no package index answers: set PIP_INDEX_URL to one that does, or HTTPS_PROXY",
    ),
    (r"failed to fetch http", "let this machine reach that mirror, or its Docker Engine a registry"),
    (r"^(page )?not found$", "what answers is no Docker Engine: correct DOCKER_HOST, or choose another context"),
    (r"Docker Engine did not respond", "check whether its machine is overloaded (uptime), then try again"),
    (r"connection to the Docker Engine broke", "see whether it runs (systemctl status docker), then try again"),
)
"""What to do about a message in which this stands; the first that fits counts."""


def format_error(error: BaseException, *, for_test: bool = False) -> str:
    """What to tell a user of an error; empty for a fault of this package, whose traceback is needed.

    A test is told the name of an image as its `swarm_images` has it.
    """
    if isinstance(error, BaseExceptionGroup):
        sentences = [format_error(each, for_test=for_test) for each in error.exceptions]
        return "; ".join(dict.fromkeys(sentences)) if all(sentences) else ""
    if not isinstance(error, _expected()):
        return ""
    text = _text(error, for_test=for_test)
    if not isinstance(error, ExpectedError) and len(text) > _MOST:
        text = f"{text[:_BEGINNING]} ... {text[_BEGINNING - _MOST :]}"
    advice = _advice_on(text)
    return f"{text.removesuffix('.')}; {advice}" if advice else text


def advice_for(error: BaseException) -> str:
    """What helps against an error that is nobody's fault but this machine's; empty for all others."""
    if isinstance(error, BaseExceptionGroup):
        advice = [advice_for(each) for each in error.exceptions]
        return advice[0] if all(advice) else ""
    if not isinstance(error, _expected()) or _is_of_another_server(error):
        return ""
    return _advice_on(_text(error, for_test=True))


def _is_of_another_server(error: BaseException) -> bool:
    """Whether a test has asked its own service, by the library that docker-py uses too."""
    from docker.errors import DockerException
    from requests import RequestException
    from urllib3.exceptions import HTTPError

    if isinstance(error, DockerException) or not isinstance(error, RequestException | HTTPError):
        return False
    url = getattr(getattr(error, "request", None), "url", None) or ""
    return not re.match(r"http\+docker:|https?://[^/]+/v1\.\d+/", url)


def _advice_on(text: str) -> str:
    return next((advice for mark, advice in _ADVICE if re.search(mark, text, re.IGNORECASE)), "")


def _text(error: BaseException, *, for_test: bool) -> str:
    from requests import RequestException
    from urllib3.exceptions import HTTPError

    if isinstance(error, ExpectedError):
        return one_line(error if for_test else getattr(error, "reason", error))
    if getattr(error, "explanation", None):
        return one_line(error)
    if isinstance(error, RequestException | HTTPError):
        *_, cause = causes_of(error)
        if any(isinstance(each, TimeoutError) for each in causes_of(error)):
            return "the Docker Engine did not respond before the timeout"
        return f"the connection to the Docker Engine broke: {one_line(cause)}"
    if isinstance(error, OSError) and error.strerror:
        return f"{error.filename}: {error.strerror}" if error.filename else error.strerror
    return one_line(error)


def _expected() -> tuple[type[BaseException], ...]:
    """What can happen without a fault of this package."""
    from docker.errors import DockerException
    from urllib3.exceptions import HTTPError

    return (ExpectedError, DockerException, HTTPError, OSError)
