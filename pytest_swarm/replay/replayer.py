"""Replays the steps of a recording, each against the version that a routing chooses for it."""

from __future__ import annotations

import dataclasses
import itertools
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import TypeVar

from pytest_swarm.audits.replay import Outcome
from pytest_swarm.replay.bindings import ANYWHERE, WHOLE_FIELD, Bindings, key_of, keys_in
from pytest_swarm.replay.comparison import Judgement, judge, record_of, redirects_elsewhere, without_reference
from pytest_swarm.replay.explorer import Scope
from pytest_swarm.replay.issued import Issued, issued_by
from pytest_swarm.replay.markers import fresh
from pytest_swarm.replay.messages import Request, Response
from pytest_swarm.replay.redirects import Pages
from pytest_swarm.replay.steps import Step
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord

MAX_PASS_SECONDS = 120.0
"""The remaining steps of a slower pass are skipped."""

T = TypeVar("T")
Send = Callable[[Request], Response]


@dataclasses.dataclass(frozen=True)
class Routing:
    """Where writes and reads go. `other` maps a version to the one that serves beside it."""

    writes: Send
    reads: Send
    other: Mapping[Send, Send] = dataclasses.field(default_factory=dict)
    alternates: bool = False
    """Whether the two take turns instead, beginning with `writes`."""

    def choose(self, step: Step, position: int) -> Send:
        is_first = position % 2 == 0 if self.alternates else step.is_write
        return self.writes if is_first else self.reads


@dataclasses.dataclass(frozen=True)
class Strategy:
    """How a replay departs from the recording. The control finds the strategy under which most steps repeat."""

    keeps_session: bool = False
    """Whether the recorded cookies and tokens are sent, instead of those that the replay's own login receives."""
    unique: Mapping[Step, Sequence[str]] = dataclasses.field(default_factory=dict, repr=False)
    """The values that a step must not send twice, such as the name of a user that it creates."""


@dataclasses.dataclass(frozen=True, repr=False)
class Attempt:
    step: Step
    request: Request
    response: Response
    judgement: Judgement
    receiver: Send | None = None
    """The version that received the request; None if it was not sent."""

    @property
    def is_good(self) -> bool:
        return self.judgement.outcome in (Outcome.PASSED, Outcome.CHANGED)


class Replayer:
    """`expected` has the responses of each step on the old version, beginning with the recorded one."""

    def __init__(
        self, steps: Sequence[Step], mask: Mask, origin: str = "http://localhost", scope: Scope = Scope()
    ) -> None:
        self.mask = mask
        self._pages = Pages(steps, origin, scope)
        self.strategy = Strategy()
        self.status_only = False
        self.expected: dict[Step, list[ClientRecord]] = {each: [record_of(each.response, mask)] for each in steps}

    def replay(self, steps: Sequence[Step], routing: Routing) -> list[Attempt]:
        """Send these steps of the recording, in their recorded order."""
        attempts: list[Attempt] = []
        bindings, deadline = Bindings(), time.monotonic() + MAX_PASS_SECONDS
        wanted, is_logged_in = set(steps), False
        for step in self.expected:
            if step not in wanted:
                attempt = _skipped(step, "")
            elif time.monotonic() > deadline:
                attempt = _skipped(step, f"was not reached within {MAX_PASS_SECONDS:g} s")
            elif not bindings.can_render(step.request):
                attempt = _skipped(step, "")  # the step that it depends on is reported
            else:
                has_own_session = (is_logged_in or step.is_login) and not self.strategy.keeps_session
                send = routing.choose(step, len(attempts))
                attempt = self._confirmed(step, bindings, send, routing, has_own_session=has_own_session)
            if step in wanted:
                self._learn(attempt, bindings)
                attempts.append(attempt)
            # Without a login of its own, a replay falls back to the recorded session.
            if step.is_login:
                is_logged_in = attempt.is_good or (is_logged_in and step not in wanted)
            elif is_logged_in and not attempt.is_good:
                bindings.keep_cookies(step.request, step.issued)
        return attempts

    def judged(self, step: Step, request: Request, send: Send) -> Attempt:
        expected = self.expected[step]

        def fetch(request: Request) -> tuple[Response, Judgement]:
            response = send(request)
            return response, judge(response, expected, self.mask, is_write=step.is_write, status_only=self.status_only)

        response, judgement = fetch(request)
        # The first replay of the control shows whether the place of a redirect is constant.
        is_changed_page = judgement.outcome is Outcome.CHANGED and request.method in ("GET", "HEAD") and expected[1:]
        if is_changed_page and redirects_elsewhere(response, expected, self.mask):
            try:
                followed = self._pages.follow(step, request, response, fetch, status_only=self.status_only)
                judgement = judgement.adding(*followed)
            except ValueError:
                judgement = judgement.adding(Outcome.FAILED, ", which is not a valid URL")
        return Attempt(step, request, response, judgement, send)

    def _confirmed(
        self, step: Step, bindings: Bindings, send: Send, routing: Routing, *, has_own_session: bool
    ) -> Attempt:
        """Send a step. A failure counts only if it recurs, and a rejection only if the other version accepts the step.

        Otherwise a locked database, a quota that earlier replays used up, or a slow job would be taken for skew.
        """
        first = self._attempt(step, bindings, send)
        if first.judgement.outcome is not Outcome.FAILED or not routing.other or not first.response.status:
            return first
        other, judgement = routing.other.get(send, send), first.judgement
        is_rejection = first.response.status < HTTPStatus.INTERNAL_SERVER_ERROR
        if is_rejection and other == send:
            judgement = without_reference(step, first.response, judgement, has_own_session=has_own_session)
        elif is_rejection:
            reference = self._attempt(step, bindings, other)
            if not reference.is_good and reference.response.status == first.response.status:
                judgement = judgement.adding(Outcome.SKIPPED, " on both versions")
        if judgement.outcome is Outcome.SKIPPED:
            return dataclasses.replace(first, judgement=judgement)
        second = self._attempt(step, bindings, send)
        return second if second.is_good else first

    def _attempt(self, step: Step, bindings: Bindings, send: Send) -> Attempt:
        for marker in step.markers:
            bindings.bind((ANYWHERE, marker), fresh(marker))
        for value in self.strategy.unique.get(step, ()):
            bindings.bind((WHOLE_FIELD, value), fresh(value))
        request = bindings.render(step.request)
        # A login would end the session of a user whose logout was left out.
        return self.judged(step, request if step.is_login else bindings.with_kept_cookies(request), send)

    def _learn(self, attempt: Attempt, bindings: Bindings) -> None:
        step = attempt.step
        if attempt.is_good:
            if followed := self._followed(step):
                bindings.learn(followed, issued_by(attempt.request, attempt.response))
        elif step.is_write:
            # A write that only echoes an id, such as an update, has not created it.
            ids = {key_of(each) for each in step.issued if each.resource}
            created = ids.difference(keys_in(step.request, ids))
            bindings.lose([*created, *((ANYWHERE, each) for each in step.markers)])
            bindings.lose((WHOLE_FIELD, each) for each in self.strategy.unique.get(step, ()))

    def _followed(self, step: Step) -> list[Issued]:
        return [each for each in step.issued if each.resource or not self.strategy.keeps_session]


def in_time(items: Iterable[T]) -> Iterator[T]:
    """Yield the items until the time for one pass is up."""
    deadline = time.monotonic() + MAX_PASS_SECONDS
    return itertools.takewhile(lambda _: time.monotonic() < deadline, items)


def _skipped(step: Step, reason: str) -> Attempt:
    return Attempt(step, step.request, Response(0), Judgement(Outcome.SKIPPED, reason))
