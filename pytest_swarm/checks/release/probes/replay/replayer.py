"""Replays the steps of a recording, each against the version that a routing chooses for it."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import TypeVar
from urllib.parse import unquote

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.addresses import LOCATION
from pytest_swarm.checks.release.probes.replay.bindings import (
    ANYWHERE,
    IDEMPOTENCY,
    Bindings,
    Key,
    key_of,
    key_of_name,
    keys_in,
)
from pytest_swarm.checks.release.probes.replay.comparison import (
    ReplayResult,
    judge,
    record_of,
    redirects_elsewhere,
    without_reference,
)
from pytest_swarm.checks.release.probes.replay.effects import judge_effect, judge_redirect
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.fields import fields_of
from pytest_swarm.checks.release.probes.replay.issued import issued_by
from pytest_swarm.checks.release.probes.replay.markers import fresh
from pytest_swarm.checks.release.probes.replay.new_fields import Forms, with_fields
from pytest_swarm.checks.release.probes.replay.redirects import Pages
from pytest_swarm.checks.release.probes.replay.statuses import UNKNOWN_ADDRESS
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.checks.release.probes.replay.values import Ownership, Values, compare, values_of
from pytest_swarm.stack.client.messages import Request, Response
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.server_text import safe_location

MAX_PASS_SECONDS = 120.0
"""The time limit of one pass. Any remaining steps are skipped."""
_VALUE_CONFIRMATIONS = 2
_REFUSALS = (HTTPStatus.FOUND, HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY)
"""The statuses with which frameworks reject a stale session or CSRF token."""

T = TypeVar("T")
Send = Callable[[Request], Response]


@dataclasses.dataclass(frozen=True)
class ReplayRouting:
    """Where writes and reads go. `other` maps a version to the one that serves beside it."""

    writes: Send
    reads: Send
    other: Mapping[Send, Send] = dataclasses.field(default_factory=dict)
    alternates: bool = False
    """Whether the two versions take turns instead, beginning with `writes`."""

    def choose(self, step: ReplayStep, position: int) -> Send:
        is_first = position % 2 == 0 if self.alternates else step.is_write
        return self.writes if is_first else self.reads


@dataclasses.dataclass(frozen=True)
class Strategy:
    """How a replay departs from the recording. The control finds the strategy under which most steps repeat."""

    keeps_session: bool = False
    """Whether to send the recorded cookies and tokens, instead of the ones from the replay's own login."""
    unique: Mapping[ReplayStep, Sequence[str]] = dataclasses.field(default_factory=dict, repr=False)
    """The values that a step must not send twice, such as the name of a user that it creates."""
    needs_session: frozenset[ReplayStep] = dataclasses.field(default=frozenset(), repr=False)
    """The steps that did not repeat without the recorded session."""


@dataclasses.dataclass(frozen=True, repr=False)
class Attempt:
    step: ReplayStep
    request: Request
    response: Response
    judgement: ReplayResult
    receiver: Send | None = None
    """The version that received the request; None if it was not sent."""
    values: Values = dataclasses.field(default_factory=Values)

    @property
    def is_good(self) -> bool:
        return self.judgement.outcome in (Outcome.PASSED, Outcome.CHANGED)

    @property
    def is_refused(self) -> bool:
        """Whether the response may be due to a stale session, unless it is the expected one."""
        return self.judgement.is_signed_out or self.response.status in _REFUSALS


class Replayer:
    """Replays and judges steps. `expected` has each step's responses on the old version, the recorded one first."""

    def __init__(
        self, steps: Sequence[ReplayStep], mask: Mask, origin: str = "http://localhost", scope: Scope = Scope()
    ) -> None:
        self.mask = mask
        self._pages = Pages(steps, origin, scope)
        self._forms = Forms(steps)
        self.strategy = Strategy()
        self.status_only = False
        self.expected: dict[ReplayStep, list[ClientRecord]] = {step: [record_of(step.response, mask)] for step in steps}
        self.stable: Mapping[ReplayStep, Values] = {}
        """The values that never changed in the control; empty until that has ended."""

    def replay(self, steps: Sequence[ReplayStep], routing: ReplayRouting) -> list[Attempt]:
        """Send these steps of the recording, in their recorded order."""
        attempts = self._in_live_session(steps, routing)
        # A value may be random, or depend on timing. It is wrong only if it recurs in new rows.
        wrong = self._wrong_values(attempts)
        for _ in range(_VALUE_CONFIRMATIONS):
            wrong = wrong and wrong & self._wrong_values(self._in_live_session(steps, routing))
        return [_failed(attempt) if attempt.step in wrong else attempt for attempt in attempts]

    def _wrong_values(self, attempts: Sequence[Attempt]) -> set[ReplayStep]:
        """Return the steps with a wrong value, up to the first missing write, which may explain any later one."""
        good = {attempt.step: attempt.judgement for attempt in attempts if attempt.is_good}
        complete = itertools.takewhile(lambda step: step in good or not step.is_write, self.stable)
        return {step for step in complete if step in good and good[step].is_wrong_value}

    def _in_live_session(self, steps: Sequence[ReplayStep], routing: ReplayRouting) -> list[Attempt]:
        attempts = self._pass(steps, routing, keeps_session=self.strategy.keeps_session)
        if not (self.stable and self.strategy.keeps_session):
            return attempts
        # A login, such as the replay's own, may have ended the recorded session. Neither version is at fault.
        after_login = itertools.dropwhile(lambda attempt: not (attempt.step.is_login and attempt.is_good), attempts)
        if not any(attempt.is_refused and not attempt.is_good for attempt in after_login):
            return attempts
        own = self._pass([step for step in steps if step not in self.strategy.needs_session], routing)
        refused = {attempt.step for attempt in attempts if attempt.is_refused and not attempt.is_good}
        if not any(attempt.is_good and attempt.step in refused for attempt in own):
            return attempts
        replaced = {step: _skipped(step, "needs the recorded session, which has ended") for step in refused}
        replaced |= {attempt.step: attempt for attempt in own}
        return [replaced.get(attempt.step, attempt) for attempt in attempts]

    def _pass(
        self, steps: Sequence[ReplayStep], routing: ReplayRouting, *, keeps_session: bool = False
    ) -> list[Attempt]:
        bindings = Bindings()
        attempts = dict[ReplayStep, Attempt]()
        deadline = time.monotonic() + MAX_PASS_SECONDS
        wanted = set(steps)
        is_logged_in = False
        tokens = set[Key]()
        for step in self.expected:
            if step not in wanted:
                attempt = _skipped(step, "")
            elif time.monotonic() > deadline:
                attempt = _skipped(step, f"was not reached within {MAX_PASS_SECONDS:g} s")
            elif not bindings.can_render(step.request):
                attempt = _skipped(step, "")  # the step that it depends on is reported
            else:
                # A recording may also use a session that none of its logins has started.
                uses_login = is_logged_in and (not tokens or any(keys_in(step.request, tokens)))
                has_own_session = (uses_login or step.is_login) and not keeps_session
                send = routing.choose(step, len(attempts))
                page = attempts.get(self._forms.page_of(step) or step)
                bindings.gained = self._forms.gained(step, page.request, page.response) if page else {}
                attempt = self._confirmed(step, bindings, send, routing, has_own_session=has_own_session)
            if step in wanted:
                self._learn(attempt, bindings, keeps_session=keeps_session)
                attempts[step] = self._at_new_address(attempt, attempts, routing) or attempt
            # Without a login of its own, a replay falls back to the recorded session.
            if step.is_login:
                is_logged_in = attempt.is_good or (is_logged_in and step not in wanted)
            elif is_logged_in and not attempt.is_good:
                bindings.keep_cookies(step.request, step.issued)
            if is_logged_in:
                tokens.update(key_of(issued) for issued in step.issued if not issued.resource)
        return list(attempts.values())

    def judged(self, step: ReplayStep, request: Request, send: Send) -> Attempt:
        expected = self.expected[step]

        def fetch(request: Request) -> tuple[Response, ReplayResult]:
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
        is_accepted = judgement.outcome in (Outcome.PASSED, Outcome.CHANGED) and step.response.status < 400
        if step.is_write and is_accepted:
            pages = self._pages.before(step) if response.redirect else ()
            is_control = not self.stable
            found = judge_redirect(step, request, response, pages, self.mask, is_control=is_control)
            if not (found or step.is_login or self.status_only):
                found = judge_effect(step, request, response, self.mask, is_control=is_control)
            judgement = found or judgement
        return Attempt(step, request, response, judgement, send)

    def _at_new_address(
        self, attempt: Attempt, earlier: Mapping[ReplayStep, Attempt], routing: ReplayRouting
    ) -> Attempt | None:
        """Request a page from one version at the new address that the other gives it. Return any failure."""
        step = attempt.step
        if routing.writes == routing.reads or not attempt.is_good or attempt.request.method != "GET":
            return None
        sources = [] if step.response.redirect else [(attempt, LOCATION)]
        if (source := self._pages.sources.get(step)) and source.step in earlier:
            sources.append((earlier[source.step], source.label))
        for issuer, label in sources:
            target = self._pages.new_address(attempt.request, issuer.request, issuer.response, label)
            if not target or issuer.receiver is None:
                continue
            request = dataclasses.replace(attempt.request, target=target)
            other = routing.reads if issuer.receiver == routing.writes else routing.writes
            if _lacks(other(request)) and 0 < issuer.receiver(request).status < 400 and _lacks(last := other(request)):
                detail = f"returns {last.status} at {safe_location(target, self.mask)}, where the other version leads"
                return Attempt(
                    step, request, last, ReplayResult(Outcome.FAILED, detail, is_unknown_address=True), other
                )
        return None

    def _confirmed(
        self, step: ReplayStep, bindings: Bindings, send: Send, routing: ReplayRouting, *, has_own_session: bool
    ) -> Attempt:
        """Send a step. A failure counts only if it recurs, and a rejection only if the other version accepts the step.

        Otherwise a locked database, a quota that earlier replays used up, or a slow job would be taken for skew.
        """
        first = self._attempt(step, bindings, send)
        if first.judgement.outcome is not Outcome.FAILED or not routing.other or not first.response.status:
            return first
        other = routing.other.get(send, send)
        judgement = first.judgement
        is_rejection = first.response.status < HTTPStatus.INTERNAL_SERVER_ERROR
        if is_rejection and other == send:
            judgement = without_reference(step, first.response, judgement, has_own_session=has_own_session)
        elif is_rejection:
            reference = self._attempt(step, bindings, other)
            if not reference.is_good and reference.response.status == first.response.status:
                judgement = judgement.adding(Outcome.SKIPPED, " on both versions")
            elif not reference.is_good and judgement.is_signed_out:
                judgement = without_reference(step, first.response, judgement, has_own_session=has_own_session)
        if judgement.outcome is Outcome.SKIPPED:
            return dataclasses.replace(first, judgement=judgement)
        second = self._attempt(step, bindings, send)
        return second if second.is_good else first

    def _attempt(self, step: ReplayStep, bindings: Bindings, send: Send) -> Attempt:
        for key in self._names_of(step):
            bindings.renew(key, fresh(key.recorded))
        for value in step.idempotency_keys:
            bindings.bind(Key(IDEMPOTENCY, value), fresh(value))
        request = with_fields(bindings.render(step.request), bindings.gained)
        # A login would end the session of a user whose logout was left out.
        attempt = self.judged(step, request if step.is_login else bindings.with_kept_cookies(request), send)
        is_comparable = attempt.is_good and attempt.response.status < 400 and attempt.response.document is not None
        return self._by_values(attempt, bindings) if is_comparable and not self.status_only else attempt

    def _by_values(self, attempt: Attempt, bindings: Bindings) -> Attempt:
        step = attempt.step
        request = attempt.request
        judgement = attempt.judgement
        ids = bindings.own_ids(self._created.intersection(bindings.used_by(step.request)))
        if step.created:
            ids |= {issued.value for issued in issued_by(request, attempt.response) if issued.resource}
            ids -= {issued.value for issued in step.issued}
        last = unquote(request.path.rstrip("/").rpartition("/")[2])
        is_addressed = last in ids or bindings.restore(last) != last
        values = values_of(attempt.response, Ownership(ids, bindings.restore, is_addressed))
        detail, is_wrong = compare(values, self.stable.get(step, Values()), self._written, self.mask)
        if is_wrong or (detail and judgement.outcome is Outcome.PASSED):
            judgement = ReplayResult(Outcome.CHANGED, detail, is_wrong_value=is_wrong)
        return dataclasses.replace(attempt, judgement=judgement, values=values)

    def _learn(self, attempt: Attempt, bindings: Bindings, *, keeps_session: bool) -> None:
        step = attempt.step
        judgement = attempt.judgement
        followed = [issued for issued in step.issued if issued.resource or not keeps_session]
        if followed and (attempt.is_good or judgement.has_no_effect):
            bindings.learn(followed, issued_by(attempt.request, attempt.response))
        # In the control, later steps can use the row that the recording created, as they will without this step.
        uses_recorded_row = judgement.has_no_effect and not self.stable
        if step.is_write and not attempt.is_good:
            ids = [] if uses_recorded_row else map(key_of, step.created)
            bindings.lose([*ids, *self._names_of(step)])

    def _names_of(self, step: ReplayStep) -> list[Key]:
        """Return the keys of the values that are generated anew whenever the step is sent."""
        markers = [Key(ANYWHERE, marker) for marker in step.markers]
        return [*markers, *map(key_of_name, self.strategy.unique.get(step, ()))]

    @functools.cached_property
    def _created(self) -> set[Key]:
        return {key_of(issued) for step in self.expected for issued in step.created}

    @functools.cached_property
    def _written(self) -> set[str]:
        fields = (field for step in self.expected if step.is_write for field in fields_of(step.request))
        return {field.value for field in fields if not field.is_in_path}


def _lacks(response: Response) -> bool:
    return response.status in UNKNOWN_ADDRESS or response.status >= HTTPStatus.INTERNAL_SERVER_ERROR


def in_time(items: Iterable[T], seconds: float = MAX_PASS_SECONDS) -> Iterator[T]:
    """Yield the items until the time is up."""
    deadline = time.monotonic() + seconds
    return itertools.takewhile(lambda _: time.monotonic() < deadline, items)


def _failed(attempt: Attempt) -> Attempt:
    return dataclasses.replace(attempt, judgement=attempt.judgement.adding(Outcome.FAILED, ""))


def _skipped(step: ReplayStep, reason: str) -> Attempt:
    return Attempt(step, step.request, Response(0), ReplayResult(Outcome.SKIPPED, reason))
