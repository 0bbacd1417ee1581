"""Decides in the proxy which of the browser's requests reach the site, so that no script can get around it. Pure.

Without `allow_writes`, a request passes only if it is known to be what any visitor causes: a plain page, a read that
such a page makes, or the one login.
"""

from __future__ import annotations

import dataclasses
import enum
import itertools

from pytest_swarm.checks.release.probes.replay.destructive import is_dangerous_request, is_destructive
from pytest_swarm.checks.release.probes.replay.explorer.login_form import carries, names_login
from pytest_swarm.checks.release.probes.replay.explorer.model import Login, Scope, Skip
from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.stack.client.messages import Request, without

PHASE_HEADER = "swarm-rollout-phase"
_MEDIA = ("image", "font", "audio", "video", "track", "manifest", "report")


class WalkPhase(enum.StrEnum):
    """What the explorer is doing. The browser sends it with each request."""

    BROWSING = "browsing"
    ENTERING = "entering"
    """Opening the start page, which may redirect to an address with a query."""
    LOGGING_IN = "logging-in"
    GUESSING = "guessing"
    """Guessing the login's path. These requests keep the header, and are not recorded."""


class Gate:
    def __init__(self, scope: Scope, login: Login | None, start: str = "/") -> None:
        self._scope = scope
        self._login = login
        self._start = start
        self._login_page: str | None = None
        self.has_blocked_login = False
        self._logins = itertools.count()  # atomic, unlike an integer
        self.skipped: dict[tuple[str, str], Skip] = {}

    def __call__(self, request: Request) -> Request | None:
        phase = request.header(PHASE_HEADER)
        if _is_unneeded(request):
            return None
        if reason := self._refusal(request, phase):
            self.skipped[request.method, request.path] = reason
            self.has_blocked_login |= phase == WalkPhase.LOGGING_IN and (
                request.is_navigation or self._login_page is None
            )
            return None
        kept = request.headers if phase == WalkPhase.GUESSING else without(request.headers, [PHASE_HEADER])
        return dataclasses.replace(request, headers=kept)

    def _refusal(self, request: Request, phase: str) -> Skip | None:
        scope = self._scope
        if scope.excludes(request.target):
            return Skip.EXCLUDED
        is_script = request.method == "GET" and request.path.endswith((".js", ".mjs", ".css"))  # such as delete.js
        if is_destructive(request) and not is_script and (request.method, request.target) != ("GET", self._start):
            return Skip.DANGEROUS
        if request.is_write and phase == WalkPhase.LOGGING_IN and self._is_login(request):
            return None
        if scope.allow_writes:
            return Skip.DANGEROUS if request.is_write and is_dangerous_request(request) else None
        # A login with GET would be repeated as a read.
        values = (field.value for field in fields_of(request) if not field.is_in_path)
        has_password = phase == WalkPhase.LOGGING_IN and self._login is not None and self._login.password in values
        if request.is_write or has_password or request.header("upgrade"):
            return Skip.WRITE
        is_allowed = not request.is_navigation or scope.allows(request.target) or self._leads_in(request, phase)
        return None if is_allowed else Skip.NOT_PLAIN

    def _leads_in(self, request: Request, phase: str) -> bool:
        """Whether a page is the start or one of its redirects, the login form, or where the login leads."""
        is_start = phase == WalkPhase.ENTERING and request.header("sec-fetch-site") == "none"  # no script caused it
        is_landing = phase == WalkPhase.LOGGING_IN and request.header("referer") == self._login_page
        return is_start or is_landing or names_login(request.path)

    def _is_login(self, request: Request) -> bool:
        login = self._login
        body = request.body.decode(errors="replace")
        if login is not None and self._scope.allow_writes:  # a login may take two steps
            return carries(body, login.password) or carries(body, login.user)
        if login is None or not carries(body, login.password) or next(self._logins):
            return False
        self._login_page = request.header("referer")
        self.has_blocked_login = False
        return True


def _is_unneeded(request: Request) -> bool:
    """Whether a page works without the request. A prefetch is for a link that the explorer has not chosen."""
    purposes = (f"{name} {value}" if "purpose" in name.lower() else name for name, value in request.headers)
    is_prefetch = any("prefetch" in purpose.lower() for purpose in purposes)
    is_ping = request.header("ping-to") or request.header("accept") == "text/event-stream"
    return is_prefetch or bool(is_ping) or request.header("sec-fetch-dest") in _MEDIA
