"""Compares a replayed response with earlier responses to the same step, by the rules that apply to any load."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from http import HTTPStatus

from pytest_swarm.analysis.differences import Code, ResponseBaseline, difference
from pytest_swarm.audits.replay import Outcome
from pytest_swarm.replay.bindings import MARKER
from pytest_swarm.replay.messages import Response
from swarm_loadgen import patterns
from swarm_loadgen.content import Body
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ANSWERED, HTTP_ERROR, SIGNED_OUT, ClientRecord, Shape
from swarm_loadgen.shapes import describe

_RATE_LIMIT = re.compile(rb"(?i)too many (?:\w+ ){0,2}(?:attempts|requests|logins|tries)|rate.limit(?:ed| exceeded)")
"""Login forms report their limit with status 200 or 403. One version may reach it before the other."""
_REPORTED_CHANGES = (Code.STATUS_OR_TYPE, Code.MISSING_KEYS, Code.VALUE_TYPE)
"""Other differences, such as the title or the size, depend on the data that earlier replays wrote."""


@dataclasses.dataclass(frozen=True)
class Judgement:
    outcome: Outcome
    detail: str = ""
    """How the response differs, such as "returns 500 instead of 200"."""
    is_signed_out: bool = False
    message: str = ""
    """The error message in the body of a failed response."""


def record_of(response: Response, mask: Mask) -> ClientRecord:
    """Describe a response as the load generator does."""
    is_good = 0 < response.status < HTTPStatus.BAD_REQUEST
    body = Body(response.body, response.header("content-type"), response.header("content-encoding"))
    shape = describe(body, MARKER.sub("*", response.header("location")), is_good=is_good, mask=mask).shape
    request_class = ANSWERED if is_good else HTTP_ERROR
    return ClientRecord(
        "", "", 0.0, 0.0, request_class=request_class, status=response.status, body_bytes=len(body.raw), shape=shape
    )


def judge(response: Response, expected: Sequence[ClientRecord], mask: Mask, *, is_write: bool) -> Judgement:
    if not response.status:
        return Judgement(Outcome.FAILED, response.error)
    if response.status == HTTPStatus.TOO_MANY_REQUESTS:
        return Judgement(Outcome.SKIPPED, "is rate-limited")
    record = record_of(response, mask)
    found = difference(record, ResponseBaseline(expected))
    if found is None:
        return Judgement(Outcome.PASSED)
    if found.error or _is_rejection(response.status, expected[0].status or 0, is_write=is_write):
        if response.status < HTTPStatus.INTERNAL_SERVER_ERROR and _RATE_LIMIT.search(response.body):
            return Judgement(Outcome.SKIPPED, "is rate-limited")
        message = record.shape.first_words if record.shape else ""
        return Judgement(Outcome.FAILED, str(found), found.error == SIGNED_OUT, message)
    return Judgement(Outcome.CHANGED, str(found)) if found.code in _REPORTED_CHANGES else Judgement(Outcome.PASSED)


def asks_for_login(record: ClientRecord) -> bool:
    """Whether the response refuses an anonymous client."""
    shape = record.shape or Shape()
    is_refused = record.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
    return is_refused or is_login(shape.location) or (shape.asks_to_log_in and not shape.signed_in)


def is_login(path: str) -> bool:
    return patterns.LOGIN in patterns.classify_location(path)


def _is_rejection(status: int, before: int, *, is_write: bool) -> bool:
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status >= HTTPStatus.BAD_REQUEST > before:
        return True
    # A form redirects when it is accepted, and is shown again when it is not.
    return is_write and status == HTTPStatus.OK and before in (HTTPStatus.FOUND, HTTPStatus.SEE_OTHER)
