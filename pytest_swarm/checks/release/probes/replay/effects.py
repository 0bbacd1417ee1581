"""Decides whether a write that was not refused still does what it did in the recording."""

from __future__ import annotations

import re
from collections.abc import Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.addresses import place_of
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult
from pytest_swarm.checks.release.probes.replay.issued import issued_by
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.checks.release.probes.replay.values import ID_NAME, members_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask
from swarm_loadgen.server_text import safe_location, safe_name

_TRACING = re.compile(r"request|trace|correlation", re.IGNORECASE)
_RESULT = re.compile(r"(?:is_?|was_?|rows_?)?(?:created|inserted|deleted|affected)(?:_?(?:count|rows))?", re.IGNORECASE)
_ERROR_QUERY = re.compile(r"[?&]err(?:ors?)?=[^&0]")
_EMPTY_FORM = re.compile(r"\b(?:create|new|add|register|sign-?up)\b")


def judge_redirect(
    step: ReplayStep, request: Request, response: Response, pages: Sequence[str], mask: Mask, *, is_control: bool
) -> ReplayResult | None:
    """Judge a write that now redirects to its form, as Laravel does on rejection. `pages` were read before it."""
    now = response.redirect
    before = step.response.redirect
    if not now or not before:
        return None
    forms = [place_of(referer)] if (referer := request.header("referer")) else [*pages[-1:]]
    # Another version may lead to another page on purpose. So may a login, after the first time.
    if is_control and not step.is_login:
        forms += [*pages, place_of(request.target), place_of("/")]
    has_error = _ERROR_QUERY.search(now) and not _ERROR_QUERY.search(before)
    if not has_error and (place_of(now) not in forms or place_of(now) == place_of(before)):
        return None
    detail = f"redirects back to {safe_location(now, mask)}, as when a form is rejected"
    # A release may stay on a list or in an editor after saving, but hardly on an empty form.
    if not is_control and (has_error or _EMPTY_FORM.search(place_of(now))):
        return ReplayResult(Outcome.FAILED, detail)
    return ReplayResult(Outcome.SKIPPED, detail, is_unproven=True, has_no_effect=True)


def judge_effect(
    step: ReplayStep, request: Request, response: Response, mask: Mask, *, is_control: bool
) -> ReplayResult | None:
    """Judge a write whose response no longer shows that it stored something, as it did in the recording."""
    lost = _lost_sign(step, request, response, mask)
    # Another version may return 200 for what it has created.
    if not lost and is_control and step.response.status == HTTPStatus.CREATED != response.status:
        lost = f"returns {response.status} instead of 201"
    return ReplayResult(Outcome.SKIPPED, f"{lost}, so it may store nothing", has_no_effect=True) if lost else None


def _lost_sign(step: ReplayStep, request: Request, response: Response, mask: Mask) -> str:
    members = members_of(response)
    for path, values in members_of(step.response).items():
        if len(path) <= 2 and _RESULT.fullmatch(path[-1]) and all(values) and members.get(path) == [False]:
            return f'reports nothing in "{safe_name(path[-1], mask)}"'
    names = {created.place[-1] for created in step.created if created.place[0] == "json"}
    names = {name for name in names if ID_NAME.search(name) and not _TRACING.search(name)}
    if names:
        present = {path[-1] for path, values in members.items() if any(values)}
        return "" if names & present else f'no longer returns "{safe_name(min(names), mask)}"'
    if any(created.place[0] == "location" for created in step.created):
        return "" if any(issued.resource for issued in issued_by(request, response)) else "no longer leads to a new id"
    return ""
