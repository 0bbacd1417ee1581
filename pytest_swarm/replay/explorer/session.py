"""Logs in, and notices when the application has signed the explorer out."""

from __future__ import annotations

import asyncio
import base64
import time

from playwright.async_api import BrowserContext, Error

from pytest_swarm.replay.explorer import login_form
from pytest_swarm.replay.explorer.browser import Guard
from pytest_swarm.replay.explorer.frontier import identity
from pytest_swarm.replay.explorer.model import Control, Login, Survey
from pytest_swarm.replay.explorer.routes import is_same_origin, route_of
from pytest_swarm.replay.explorer.tab import Tab

MAX_LOGIN_LINKS = 3
MAX_LOGINS = 8
OUTCOME_SECONDS = 2.0
"""How long a login form may stay after its submission, as while a script prepares the next page."""


class Session:
    def __init__(self, context: BrowserContext, tab: Tab, guard: Guard, base_url: str, login: Login) -> None:
        self._context, self._tab, self._guard = context, tab, guard
        self._base_url, self._login = base_url, login
        self._form: Control | None = None
        self._form_url = ""
        self._logins = 0
        self._public_routes: set[str] = set()
        """Routes that look signed out even with a session."""
        self._has_basic_auth = False
        self._shows_login_link = False
        """Whether pages link to the login form even with a session."""

    async def log_in(self, start: str) -> str:
        """Find the login form and submit it once. Return why that failed, or an empty string."""
        self._logins += 1
        links = login_form.login_links(await self.open(start))[:MAX_LOGIN_LINKS]
        common = [self._base_url + path for path in login_form.COMMON_PATHS]
        for url in dict.fromkeys([start, *links, *common]):
            if url != start and is_same_origin(url, self._base_url):
                await self.open(url)
            if self._guard.wants_basic_auth:
                return "the application rejected the user and password of HTTP basic authentication"
            form_url = self._tab.survey.url
            if (failure := await self._submit()) is not None:
                self._form_url = form_url
                return failure
            if self._has_basic_auth:
                return ""
        return "no login form was found on the start page, behind its links or at the usual paths: start at the form"

    async def open(self, url: str) -> Survey:
        """Open a page, with HTTP basic authentication if the application asks for it."""
        self._guard.wants_basic_auth = False
        try:
            await self._tab.open(url)
        except Error:
            if not self._guard.wants_basic_auth:
                raise
        if self._guard.wants_basic_auth and not self._has_basic_auth:
            self._has_basic_auth = True
            token = base64.b64encode(f"{self._login.user}:{self._login.password}".encode()).decode()
            await self._context.set_extra_http_headers({"Authorization": f"Basic {token}"})
            return await self.open(url)
        return self._tab.survey

    def is_signed_out(self, survey: Survey, requested: str) -> bool:
        if self._form is None or self._logins >= MAX_LOGINS:
            return False
        if route_of(requested) in (route_of(self._form_url), *self._public_routes):
            return False
        form = login_form.password_form(survey)
        if form is not None and identity(form) == identity(self._form):
            return True
        links = login_form.login_links(survey)
        return self._is_login_page(survey.url) or (not self._shows_login_link and any(map(self._is_login_page, links)))

    def _is_login_page(self, url: str) -> bool:
        route = route_of(self._form_url)
        return bool(self._form_url and url) and route != "/" and route_of(url) == route

    async def renew(self, url: str) -> str:
        """Log in again if the login form is offered, and open `url`. Return why that failed, or an empty string."""
        self._logins += 1
        await self.open(self._form_url)
        failure = await self._submit()
        self._shows_login_link |= failure is None
        if self.is_signed_out(await self.open(url), url):
            self._public_routes.add(route_of(url))
        return failure or ""

    async def _submit(self) -> str | None:
        """Submit the login form of the current page. Return None if there is none, else as `log_in`."""
        survey = self._tab.survey
        if login_form.password_form(survey) is None and (button := login_form.opener(survey)):
            survey = await self._tab.click(button)
        if login_form.password_form(survey) is None and (first := login_form.user_form(survey)):
            survey = await self._send(first)
            if login_form.password_form(survey) is None:
                return "the login form asked for the user, but not for a password"
        if (form := login_form.password_form(survey)) is None:
            return None
        self._form = form
        after = await self._send(form)
        deadline = time.monotonic() + OUTCOME_SECONDS
        while True:
            status = next((each.status for each in self._tab.exchanges if each.is_write), None)
            failure = login_form.failure(survey, after, status, self._login)
            if not failure or time.monotonic() > deadline:
                self._shows_login_link |= not failure and bool(login_form.login_links(after))
                return failure
            await asyncio.sleep(0.1)
            after = await self._tab.settle()

    async def _send(self, form: Control) -> Survey:
        login, is_sent = self._login, False

        def is_login(body: str) -> bool:
            nonlocal is_sent
            if login_form.carries(body, login.password):
                is_sent = True
                return True
            return not is_sent and login_form.carries(body, login.user)

        filled = await self._tab.fill(login_form.credentials(form, login))
        # The button may have been disabled while the fields were empty.
        button = login_form.password_form(filled) or login_form.user_form(filled)
        if button is None:
            return filled
        self._guard.is_login = is_login
        try:
            return await self._tab.click(button)
        finally:
            self._guard.is_login = None
