"""Compares a check's verdict with the ground truth. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Sequence

from tests.benchmarks.releases.results import Break, Check

_MESSAGE_CHARACTERS = 50  # reports shorten long exceptions
_CAUSES_IN_THE_RELEASE = {
    *("old-version-failed", "new-version-failed", "both-versions-failed", "new-version-too-early", "rollback-failed"),
    *("incompatible-versions", "incompatible-sessions", "login-required", "missing-asset"),
    *("old-version-failed-after-migration", "failed-during-migration"),
}


class Score(enum.StrEnum):
    FOUND = "found"
    WARNED = "schema warning only"
    MISSED = "missed"
    OTHER_FAILURE = "failed without naming the break"
    PASSED = "passed"
    LOST_REQUESTS = "lost requests"
    FALSE_ALARM = "false alarm"
    NO_RESULT = "no result"


def score(truth: Sequence[Break], check: Check) -> Score:
    if check.status == "passed":
        return Score.PASSED if not truth else Score.WARNED if check.schema_warnings else Score.MISSED
    if any(_is_named(each, check) for each in truth):
        return Score.FOUND
    if check.status not in ("over-budget", "change-failed"):
        return Score.NO_RESULT
    if truth:
        return Score.OTHER_FAILURE
    has_finding = check.failures or check.problems or check.failed_services
    blames_release = has_finding or _CAUSES_IN_THE_RELEASE.intersection(check.causes)
    return Score.FALSE_ALARM if blames_release or check.status == "change-failed" else Score.LOST_REQUESTS


def _is_named(real: Break, check: Check) -> bool:
    """Whether the check reports the same request with the same status, or quotes the same exception."""
    if any(each.status == real.status and _is_route_of(each.what, real.what) for each in check.failures):
        return True
    if real.what == "start" and check.status == "change-failed" and check.failed_services:
        return True  # the rollback crashed
    message = real.exception.rpartition("Error: ")[2] if "Error: " in real.exception else real.exception
    reported = [check.verdict, check.output, *(each.exception for each in check.failures)]
    return bool(message) and message[:_MESSAGE_CHARACTERS] in " ".join(" ".join(reported).split())


def _is_route_of(route: str, request: str) -> bool:
    return bool(re.fullmatch(re.escape(route.partition("?")[0]).replace(r"\*", "[^/]+"), request))
