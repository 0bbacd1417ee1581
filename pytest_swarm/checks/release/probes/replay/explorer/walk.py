"""Carries out the frontier's steps in a tab, until none is left."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from datetime import date

import msgspec
from playwright.async_api import BrowserContext, Error

from pytest_swarm.checks.release.probes.replay.explorer.frontier import Frontier, WalkStep, identity
from pytest_swarm.checks.release.probes.replay.explorer.gate import WalkPhase
from pytest_swarm.checks.release.probes.replay.explorer.model import BrowserJob, Exploration, Skip, Survey, Update
from pytest_swarm.checks.release.probes.replay.explorer.session import LoginSession
from pytest_swarm.checks.release.probes.replay.explorer.tab import Tab
from pytest_swarm.checks.release.probes.replay.markers import new_marker
from swarm_loadgen.crawl.addresses import route_of
from swarm_loadgen.crawl.danger import is_dangerous_control
from swarm_loadgen.crawl.elements import PageControl, PageLink
from swarm_loadgen.crawl.values import entries

STEP_SECONDS = 35.0
LOGIN_SECONDS = 60.0
MAX_FAILURES = 10
"""How many steps in a row may fail before the browser or the application is considered gone."""
_STEP_ERRORS = (Error, TimeoutError, msgspec.DecodeError)


class Walk:
    def __init__(self, job: BrowserJob, context: BrowserContext, report: Callable[[Update], None]) -> None:
        self._job = job
        self._report = report
        self._start = f"{job.base_url}/{job.start.removeprefix('/')}"
        self._tab = Tab(context, job)
        self._session = LoginSession(self._tab, job, job.login) if job.login else None
        self._frontier = Frontier(job.base_url, job.scope)
        self._written: set[str] = set()
        self._actions = self._failures = 0
        self._login_failure = ""

    async def run(self) -> None:
        await self._log_in()
        self._frontier.add(PageLink(self._start), is_start=True)
        if self._job.scope.allow_writes:
            self._frontier.add(PageLink(f"{self._job.base_url}/"))
        failures = 0
        while failures < MAX_FAILURES and (step := self._frontier.next()):
            self._publish(route_of(step.url))
            began = time.monotonic()
            saw_new = False
            try:
                async with asyncio.timeout(STEP_SECONDS):
                    saw_new = await (self._act(step) if step.clicks else self._visit(step))
                failures = 0
            except _STEP_ERRORS:
                failures += 1
                self._failures += 1
                self._frontier.fail(step)
                await self._tab.discard()
            requests = [f"{exchange.method} {exchange.route}" for exchange in self._tab.exchanges]
            self._frontier.finish(step, time.monotonic() - began, requests, saw_new=saw_new)
        self._publish("", is_complete=self._frontier.is_empty and self._frontier.pages > 0)

    def _publish(self, route: str, *, is_complete: bool = False) -> None:
        skipped = Counter([*self._frontier.skipped.values(), *(Skip.OTHER_ORIGIN for _ in self._tab.other_origins)])
        pages = self._frontier.pages
        failure = self._login_failure
        self._report(Update(Exploration(pages, self._actions, is_complete, failure, self._failures, skipped), route))

    async def _log_in(self) -> None:
        if self._session is None:
            return
        try:
            async with asyncio.timeout(LOGIN_SECONDS):
                self._login_failure = await self._session.log_in(self._start)
        except _STEP_ERRORS:
            self._login_failure = "a page did not load during the login"
            await self._tab.discard()
        if self._login_failure:
            self._session = None  # further attempts could lock the account; the public pages remain
        else:
            self._frontier.see(self._tab.survey, WalkStep(self._start))

    async def _open(self, url: str) -> Survey:
        phase = WalkPhase.ENTERING if url == self._start else WalkPhase.BROWSING
        if self._session is None:
            return await self._tab.open(url, phase)
        survey = await self._session.open(url, phase)
        if not self._session.is_signed_out(survey, url):
            return survey
        if failure := await self._session.renew(url):
            self._login_failure = f"the session ended, and at the next login {failure}"
            self._session = None
        return self._tab.survey

    async def _visit(self, step: WalkStep) -> bool:
        return self._frontier.see(await self._open(step.url), step)

    async def _act(self, step: WalkStep) -> bool:
        control = await self._reach(step)
        if control is None:
            return False
        before = self._tab.survey
        user = self._job.login.user if self._job.login else ""
        values = entries(control.fields, new_marker(), date.today(), user, only_required=step.only_required)
        has_optional = any(field.index in values and not field.is_required for field in control.fields)
        # An uploader sends a file as soon as it is chosen. Its button would then submit an empty form.
        may_upload = [field.type for field in control.fields if field.index in values] == ["file"]
        after = await self._tab.fill(values, may_upload=may_upload) if values else before
        if not (may_upload and any(exchange.is_write for exchange in self._tab.exchanges)):
            if (control := _find(after, control)) is None:
                return False
            after = await self._tab.click(control)
        self._actions += 1
        writes = [exchange for exchange in self._tab.exchanges if exchange.is_write]
        has_loaded = any(exchange.is_page for exchange in self._tab.exchanges)
        # A page that rejects a form usually shows it again, with status 200.
        is_back = _find(after, control) is not None
        accepted = {e.route for e in writes if e.status < 400 and not (e.is_page and e.status == 200 and is_back)}
        if not accepted <= self._written:
            self._written |= accepted
            self._frontier.wrote(step, self._start)
        elif not accepted and has_optional and (writes or control.method == "POST"):
            self._frontier.retry(step)
        return self._frontier.see(after, step, None if has_loaded else before)

    async def _reach(self, step: WalkStep) -> PageControl | None:
        """Bring the step's last control into view. The page is loaded only if the control is not there already."""
        survey = self._tab.survey
        is_there = survey.url == step.url and not step.only_required
        if not is_there or not any(_find(survey, click) for click in step.clicks):
            survey = await self._open(step.url)
        for position, wanted in enumerate(step.clicks[:-1]):
            if any(_find(survey, later) for later in step.clicks[position + 1 :]):
                continue
            if (control := _find(survey, wanted)) is None:
                return None
            survey = await self._tab.click(control)
        return _find(survey, step.clicks[-1])


def _find(survey: Survey, wanted: PageControl) -> PageControl | None:
    name = identity(wanted)
    found = (control for control in survey.controls if identity(control) == name)
    return next((control for control in found if not is_dangerous_control(control, survey.url)), None)
