"""Compares a replayed response with earlier responses to the same step, by the rules that apply to any load."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.analysis.responses.denials import reports_quota
from pytest_swarm.analysis.responses.differences import DifferenceCode, ResponseBaseline, difference
from pytest_swarm.checks.release.probes.replay.statuses import ResponseStatus, is_login
from pytest_swarm.checks.release.probes.replay.steps import ASSET_TYPE, ReplayStep, has_credentials
from pytest_swarm.stack.client.messages import Response
from pytest_swarm.stack.client.operations import failed_calls
from swarm_loadgen import patterns
from swarm_loadgen.content import Body
from swarm_loadgen.markers import MARKER
from swarm_loadgen.masking import Mask
from swarm_loadgen.page_shape import text_of
from swarm_loadgen.record import ANSWERED, ERROR_PAGE, HTTP_ERROR, SIGNED_OUT, ClientRecord, Shape
from swarm_loadgen.shapes import describe

_MISSING_FIELD = re.compile(
    rb"(?i)(?:is|field) required(?! to| for)|(?:required|missing|unknown) (?:field|param|propert)|is missing|be blank"
)
_NOT_UNDERSTOOD = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.UNSUPPORTED_MEDIA_TYPE)
_INVALID = (HTTPStatus.OK, HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)
_REPORTED_CHANGES = (
    DifferenceCode.STATUS_OR_TYPE,
    DifferenceCode.REDIRECT,
    DifferenceCode.NO_REDIRECT,
    DifferenceCode.MISSING_KEYS,
    DifferenceCode.VALUE_TYPE,
)
"""The differences that are reported. Others, such as the title or the size, depend on what earlier replays wrote."""


@dataclasses.dataclass(frozen=True)
class ReplayResult:
    outcome: Outcome
    detail: str = ""
    """How the response differs, such as "returns 500 instead of 200"."""
    _: dataclasses.KW_ONLY
    is_signed_out: bool = False
    message: str = ""
    """The error message in the body of a failed response."""
    is_error_page: bool = False
    is_unproven: bool = False
    """Whether a rejection is skipped only because expiry or a quota may explain it."""
    has_no_effect: bool = False
    """Whether a write was not refused, but no longer does what it did in the recording."""
    is_wrong_value: bool = False
    """Whether a resource that the replay itself wrote has a wrong value."""
    is_unknown_address: bool = False
    """Whether the failure is at an address that the other version issued."""

    def adding(self, outcome: Outcome, remark: str) -> ReplayResult:
        return dataclasses.replace(self, outcome=outcome, detail=self.detail + remark)


def record_of(response: Response, mask: Mask) -> ClientRecord:
    """Describe a response as the load generator does."""
    status, location = patterns.as_redirect(response.status, response.header)
    is_good = 0 < status < HTTPStatus.BAD_REQUEST
    body = Body(response.body, response.header("content-type"), response.header("content-encoding"))
    shape = describe(body, MARKER.sub("*", location), is_good=is_good, mask=mask).shape
    if is_good and isinstance(response.document, list) and (errors := [*failed_calls(response.document)]):
        first = Body(json.dumps({"error": errors[0]}).encode(), "application/json", "")
        error = describe(first, "", is_good=False, mask=mask).shape
        failure = f"an error for {len(errors)} of its calls"
        shape = dataclasses.replace(
            shape, failure=failure, first_words=error.first_words, masked_signs=error.masked_signs
        )
    request_class = ANSWERED if is_good else HTTP_ERROR
    size = len(body.raw)
    return ClientRecord("", "", 0.0, 0.0, request_class=request_class, status=status, body_bytes=size, shape=shape)


def judge(
    response: Response, expected: Sequence[ClientRecord], mask: Mask, *, is_write: bool, status_only: bool = False
) -> ReplayResult:
    if not response.status:
        return ReplayResult(Outcome.FAILED, response.error)
    if response.status == HTTPStatus.TOO_MANY_REQUESTS:
        return ReplayResult(Outcome.SKIPPED, "is rate-limited")
    record = record_of(response, mask)
    found = difference(record, ResponseBaseline(expected))
    if found is None:
        return ReplayResult(Outcome.PASSED)
    # A single-page application returns its page for any unknown path.
    was_asset = ASSET_TYPE.match((expected[0].shape or Shape()).media_type)
    is_fallback = was_asset and response.status == HTTPStatus.OK and response.media_type == "text/html"
    looks_failed = (found.error or is_fallback) and not status_only
    # A redirect to the login is one of the errors above, so `status_only` ignores it.
    now = ResponseStatus(record.status or 0)
    if (
        looks_failed
        or now.is_server_error
        or now.fails_after(ResponseStatus(expected[0].status or 0), is_form=is_write)
    ):
        # Login forms report their limit with status 200 or 403. One version may reach it before the other.
        if response.status < 500 and patterns.RATE_LIMIT.search(response.body.decode("latin-1")):
            return ReplayResult(Outcome.SKIPPED, "is rate-limited")
        return ReplayResult(
            Outcome.FAILED,
            str(found),
            message=record.shape.first_words if record.shape else "",
            is_signed_out=found.error == SIGNED_OUT,
            is_error_page=found.error == ERROR_PAGE,
        )
    is_reported = found.error or found.code in _REPORTED_CHANGES
    return ReplayResult(Outcome.CHANGED, str(found)) if is_reported else ReplayResult(Outcome.PASSED)


def without_reference(
    step: ReplayStep, response: Response, failed: ReplayResult, *, has_own_session: bool
) -> ReplayResult:
    """Judge a rejection that no other version can confirm. It is skipped if time or earlier requests may explain it."""
    status = response.status
    body = response.body
    if status in _NOT_UNDERSTOOD:
        return failed
    record = record_of(response, Mask())
    is_json = "json" in response.media_type
    # A form shows its message anywhere in the page.
    lines = () if is_json else text_of(body.decode(errors="replace")).splitlines()
    if reports_quota(record) or any(patterns.QUOTA in patterns.classify_message(line) for line in lines):
        return failed.adding(Outcome.SKIPPED, ": it reports a quota, which earlier requests may have used up")
    says_expired = is_json and patterns.CREDENTIALS in (record.shape or Shape()).masked_signs
    is_sent_away = redirect_of(response) and not failed.is_error_page
    is_refused = failed.is_signed_out or status == HTTPStatus.FORBIDDEN or is_sent_away or says_expired
    if is_refused and not has_own_session and has_credentials(step.request):
        skipped = failed.adding(Outcome.SKIPPED, ": the recorded credentials may have expired")
        return dataclasses.replace(skipped, is_signed_out=True, is_unproven=True)
    # A quota error can have any text, so a write fails only if the response shows another cause.
    has_cause = failed.is_signed_out or failed.is_error_page or (status in _INVALID and _MISSING_FIELD.search(body))
    if step.is_write and not step.is_login and not has_cause:
        skipped = failed.adding(Outcome.SKIPPED, ": earlier writes may have used up a quota")
        return dataclasses.replace(skipped, is_unproven=True)
    return failed


def redirect_of(response: Response) -> str:
    return response.header("location") if response.status // 100 == 3 else ""


def redirects_elsewhere(response: Response, expected: Sequence[ClientRecord], mask: Mask) -> bool:
    """Whether the response redirects to another place than the one where all the expected responses lead."""
    places = {record.shape.location for record in expected if record.shape and record.request_class == ANSWERED}
    shape = record_of(response, mask).shape if redirect_of(response) else None
    return shape is not None and len(places) == 1 and shape.location not in places


def asks_for_login(record: ClientRecord) -> bool:
    """Whether the response refuses an anonymous client."""
    shape = record.shape or Shape()
    status = ResponseStatus(record.status or 0, is_login(shape.location))
    return status.is_signed_out or (shape.asks_to_log_in and not shape.signed_in)
