"""The one rule for a status that has become a failure, in a rerun and in a replay. Pure.

A replay also judges the body, in `comparison.py`. A rerun leaves that to the assertions of the tests.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import NamedTuple

from pytest_swarm.stack.client.messages import Response
from swarm_loadgen import patterns

UNKNOWN_ADDRESS = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.GONE)


class ResponseStatus(NamedTuple):
    code: int
    leads_to_login: bool = False

    @classmethod
    def of(cls, response: Response) -> ResponseStatus:
        """Return a response's status. A redirect that a page's script follows, as with htmx, counts as 302."""
        return cls(patterns.as_redirect(response.status, response.header)[0], is_login(response.redirect))

    @property
    def is_server_error(self) -> bool:
        return not 0 < self.code < HTTPStatus.INTERNAL_SERVER_ERROR

    @property
    def is_good(self) -> bool:
        return 0 < self.code < HTTPStatus.BAD_REQUEST and not self.leads_to_login

    @property
    def is_signed_out(self) -> bool:
        return self.leads_to_login or self.code in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)

    def fails_after(self, before: ResponseStatus, *, is_form: bool = False) -> bool:
        """Whether this status is a failure, given the earlier one. A form that returns 200, not a redirect, failed."""
        if is_form and self.code == HTTPStatus.OK and before.code in (HTTPStatus.FOUND, HTTPStatus.SEE_OTHER):
            return True
        return before.is_good and not self.is_good

    def __str__(self) -> str:
        return f"{self.code} to the login" if self.leads_to_login else str(self.code or "no response")


def is_login(path: str) -> bool:
    return patterns.LOGIN in patterns.classify_location(path)
