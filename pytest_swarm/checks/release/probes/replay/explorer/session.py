"""Logs in, and notices when the application has signed the explorer out."""

from __future__ import annotations

import asyncio
import base64
import time

from playwright.async_api import Error

from pytest_swarm.checks.release.probes.replay.explorer import login_form
from pytest_swarm.checks.release.probes.replay.explorer.frontier import identity, refusal
from pytest_swarm.checks.release.probes.replay.explorer.gate import WalkPhase
from pytest_swarm.checks.release.probes.replay.explorer.model import BrowserJob, Login, Survey
from pytest_swarm.checks.release.probes.replay.explorer.tab import Tab
from swarm_loadgen.crawl.addresses import page_address, route_of
from swarm_loadgen.crawl.elements import PageControl
from swarm_loadgen.masking import Mask
from swarm_loadgen.server_text import safe_text

MAX_LOGIN_LINKS = 4
MAX_LOGINS = 8
OUTCOME_SECONDS = 2.0
"""How long a login form may stay after its submission, as while a script prepares the next page."""


class LoginSession:
    """Keeps the explorer logged in. Without `allow_writes`, it guesses no path, and only submits one form once."""

    def __init__(self, tab: Tab, job: BrowserJob, login: Login) -> None:
        self._tab = tab
        self._base_url = job.base_url
        self._scope = job.scope
        self._login = login
        self._form: PageControl | None = None
        self._form_url = ""
        self._logins = 0
        self._public_routes: set[str] = set()
        """Routes that look signed out even with a session."""
        self._shows_login_link = False
        """Whether pages link to the login form even with a session."""

    async def log_in(self, start: str) -> str:
        """Find the login form and submit it once. Return why that failed, or an empty string."""
        self._logins += 1
        first = await self.open(start, WalkPhase.ENTERING)
        links, others = (
            [link.url for link in found if page_address(link.url, self._base_url) and not refusal(link, self._scope)]
            for found in (login_form.login_links(first), first.links)
        )
        guesses = [self._base_url + path for path in login_form.COMMON_PATHS if self._scope.includes(path)]
        # A page for members, such as the account, redirects to the form.
        for url in dict.fromkeys([start, *links[:MAX_LOGIN_LINKS], *guesses, *others[:MAX_LOGIN_LINKS]]):
            if url in guesses and url not in (start, *links):
                survey = await self.open(url, WalkPhase.GUESSING)
                finders = (login_form.password_form, login_form.user_form, login_form.opener)
                if not self._tab.headers and not any(find(survey) for find in finders):
                    continue
                await self._tab.context.clear_cookies()  # the recording must see them being set
            if url != start:
                await self.open(url, WalkPhase.BROWSING)
            if self._tab.wants_basic_auth:
                return "the application rejected the user and password of HTTP basic authentication"
            form_url = self._tab.survey.url
            if (failure := await self._submit()) is not None:
                self._form_url = form_url
                return failure
            if self._tab.headers:
                return ""
        seen = f'{route_of(first.url or start)}, which shows "{safe_text(first.text, Mask.of([self._login.password]))}"'
        advice = "start at the form" if self._scope.allow_writes else f"start at the form; {login_form.ON_REAL_SITES}"
        return f"no login form was found, starting from {seen}: {advice}"

    async def open(self, url: str, phase: WalkPhase) -> Survey:
        """Open a page, with HTTP basic authentication if the application asks for it."""
        try:
            await self._tab.open(url, phase)
        except Error:
            if not self._tab.wants_basic_auth:
                raise
        if self._tab.wants_basic_auth and not self._tab.headers:
            token = base64.b64encode(f"{self._login.user}:{self._login.password}".encode()).decode()
            self._tab.headers["Authorization"] = f"Basic {token}"
            return await self.open(url, phase)
        return self._tab.survey

    def is_signed_out(self, survey: Survey, requested: str) -> bool:
        if self._form is None or self._logins >= MAX_LOGINS or not self._scope.allow_writes:
            return False
        if route_of(requested) in (route_of(self._form_url), *self._public_routes):
            return False
        form = login_form.password_form(survey)
        if form is not None and identity(form) == identity(self._form):
            return True
        links = [link.url for link in login_form.login_links(survey)]
        return self._is_login_page(survey.url) or (not self._shows_login_link and any(map(self._is_login_page, links)))

    def _is_login_page(self, url: str) -> bool:
        route = route_of(self._form_url)
        return bool(self._form_url and url) and route != "/" and route_of(url) == route

    async def renew(self, url: str) -> str:
        """Log in again if the login form is offered, and open `url`. Return why that failed, or an empty string."""
        self._logins += 1
        await self.open(self._form_url, WalkPhase.BROWSING)
        failure = await self._submit()
        self._shows_login_link |= failure is None
        if self.is_signed_out(await self.open(url, WalkPhase.BROWSING), url):
            self._public_routes.add(route_of(url))
        return failure or ""

    async def _submit(self) -> str | None:
        """Submit the current page's login form. Return None if there is none, or else what `log_in` returns."""
        survey = self._tab.survey
        may_press = self._scope.allow_writes
        if may_press and login_form.password_form(survey) is None and (button := login_form.opener(survey)):
            survey = await self._tab.click(button)
        if may_press and login_form.password_form(survey) is None and (first := login_form.user_form(survey)):
            survey = await self._send(first)
            if login_form.password_form(survey) is None:
                return "the login form asked for the user, but not for a password"
        if (form := login_form.password_form(survey)) is None:
            return None
        self._form = form
        after = await self._send(form)
        deadline = time.monotonic() + OUTCOME_SECONDS
        while True:
            status = next((exchange.status for exchange in self._tab.exchanges if exchange.is_write), None)
            failure = login_form.failure(survey, after, status, self._login)
            if not failure or time.monotonic() > deadline:
                self._shows_login_link |= not failure and bool(login_form.login_links(after))
                return failure
            await asyncio.sleep(0.1)
            after = await self._tab.settle()

    async def _send(self, form: PageControl) -> Survey:
        filled = await self._tab.fill(login_form.credentials(form, self._login))
        # The button may have been disabled while the fields were empty.
        find = login_form.password_form if form is self._form else login_form.user_form
        return await self._tab.click(button, WalkPhase.LOGGING_IN) if (button := find(filled)) else filled
