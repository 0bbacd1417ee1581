"""Turns the error responses of an engine into exceptions that belong to both this package and docker-py."""

from __future__ import annotations

import re
from typing import Any

from docker import errors
from requests import HTTPError, Response

from pytest_swarm.runtime.errors import SwarmError
from pytest_swarm.runtime.host.error_advice import refusal_advice
from pytest_swarm.runtime.one_line import one_line

_RPC_PREFIX = re.compile(r"rpc error: code = \w+ desc = ")


class EngineRefused(errors.APIError, SwarmError):  # type: ignore[misc]  # docker-py has no types
    """A Docker Engine or its swarm refused a request, as it does without a quorum. The message says what to do.

    It is also what docker-py raises for that response, with its `status_code` and `explanation`:
    `docker.errors.APIError`, `NotFound` or `ImageNotFound`.
    """

    def __str__(self) -> str:
        reason = _RPC_PREFIX.sub("", one_line(self.explanation or self.response.reason)).removesuffix(".")
        advice = refusal_advice(reason, self.status_code)
        return f"the engine refused the request (HTTP {self.status_code}): {reason}; {advice}"


class NotFound(EngineRefused, errors.NotFound):  # type: ignore[misc]  # docker-py has no types
    """The engine has no such object."""


class ImageNotFound(NotFound, errors.ImageNotFound):  # type: ignore[misc]  # docker-py has no types
    """The engine has no such image."""


_REFUSALS: dict[type, Any] = {errors.NotFound: NotFound, errors.ImageNotFound: ImageNotFound}


def raise_for_status(response: Response) -> None:
    """Raise EngineRefused if the response has an error status."""
    try:
        try:
            response.raise_for_status()
        except HTTPError as error:
            errors.create_api_error_from_http_exception(error)
    except errors.APIError as error:
        refusal = _REFUSALS.get(type(error), EngineRefused)
        raise refusal(*error.args, response=response, explanation=error.explanation) from None


def explain_refusals(api: Any) -> None:
    """Make a low-level docker-py client raise EngineRefused. It checks every response with this one method."""
    api._raise_for_status = raise_for_status
