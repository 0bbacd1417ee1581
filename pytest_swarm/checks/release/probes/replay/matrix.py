"""Collects the attempts of each combination into the matrix of routes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome, worst
from pytest_swarm.analysis.audits.release.replay import ExcludedRoute, Notice, ReplayCode, RouteResult
from pytest_swarm.checks.release.probes.replay.comparison import asks_for_login, record_of
from pytest_swarm.checks.release.probes.replay.control import ReplayControl
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Send
from pytest_swarm.checks.release.probes.replay.statuses import is_login
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep, secrets_of
from swarm_loadgen.masking import Mask, request_values

Name = tuple[str, str]


def notice(code: ReplayCode, **params: str | int) -> Notice:
    return Notice(code.name, params)


class Matrix:
    def __init__(self, control: ReplayControl, mask: Mask, *, is_disposable: bool = False) -> None:
        # What is typed into a real site may be personal data. In a disposable stack, only secrets are masked.
        self._is_disposable = is_disposable
        self._control = control
        self._mask = mask
        self._cells: dict[Name, dict[Combination, Outcome]] = {step.name: {} for step in control.steps}
        self._changes: dict[Name, str] = {}
        self._skips: dict[Name, str] = {}
        self._sent: set[str] = set()
        """The values to mask from all requests so far. What one version wrote may appear in the other's errors."""
        self.remember(control.attempts)
        self._signed_out: set[Name] = set()
        self._unproven: set[Name] = set()
        self.combinations: list[Combination] = []

    def add(self, combination: Combination, attempts: Sequence[Attempt], names: Mapping[Send, str]) -> None:
        """Add one pass. `names` has the name of each version."""
        self.combinations.append(combination)
        self.remember(attempts)
        for attempt in attempts:
            step = attempt.step
            judgement = attempt.judgement
            cells = self._cells[step.name]
            cells[combination] = worst(cells.get(combination, Outcome.SKIPPED), judgement.outcome)
            if judgement.outcome is Outcome.CHANGED and attempt.receiver:
                self._changes.setdefault(step.name, f"{self.masked(judgement.detail)} on {names[attempt.receiver]}")
            elif judgement.outcome is Outcome.SKIPPED and judgement.detail:
                self._skips.setdefault(step.name, self.masked(judgement.detail))
                self._signed_out |= {step.name} if judgement.is_signed_out else set()
                self._unproven |= {step.name} if judgement.is_unproven else set()

    def routes(self) -> list[RouteResult]:
        queries = {step.name for step in self._control.steps if step.request.graphql().kind == "query"}
        return [
            RouteResult(
                method=method,
                route=route,
                cells=cells,
                change=self._changes.get((method, route), ""),
                skipped=self._skips.get((method, route), ""),
                is_unproven=(method, route) in self._unproven,
                is_query=(method, route) in queries,
            )
            for (method, route), cells in self._cells.items()
        ]

    def excluded(self) -> list[ExcludedRoute]:
        """Return the routes none of whose steps repeats."""
        reasons = {
            step.name: why.detail for step, why in self._control.excluded.items() if step.name not in self._cells
        }
        return [ExcludedRoute(method=method, route=route, reason=why) for (method, route), why in reasons.items()]

    def notices(self) -> Iterator[Notice]:
        """Yield the reasons why the matrix proves nothing, even if no cell has failed."""
        if not self.combinations:
            yield notice(ReplayCode.NOT_REPLAYED)
        for combination in self.combinations:
            sent = {name: cells[combination] for name, cells in self._cells.items() if combination in cells}
            skipped = {name for name, outcome in sent.items() if outcome is Outcome.SKIPPED}
            if 2 * len(skipped) > len(sent):
                is_expired = 2 * len(skipped & self._signed_out) > len(skipped)
                code = ReplayCode.SESSION_EXPIRED if is_expired else ReplayCode.MOSTLY_SKIPPED
                yield notice(code, count=len(skipped), total=len(sent), combination=combination.value)
                return

    def remember(self, attempts: Sequence[Attempt]) -> None:
        for request in (request for attempt in attempts for request in (attempt.request, attempt.step.request)):
            self._sent |= secrets_of(request)
            if not self._is_disposable:
                self._sent.update(request_values({}, request.body, request.target))
        self.masked = Mask.of(self._sent.difference(*{attempt.step.public for attempt in attempts}))

    def redact(self, text: str) -> str:
        """Mask the remembered values of the requests, and the recording's secrets."""
        return self._mask(self.masked(text))


def control_problem(control: ReplayControl, mask: Mask) -> Notice | None:
    """Return why the steps that repeat cannot test a release."""

    def names(steps: Sequence[ReplayStep]) -> set[Name]:
        return {step.name for step in steps}

    records = {step: record_of(step.response, mask) for step in control.steps}
    # The login itself says nothing about what is behind it.
    others = {step: record for step, record in records.items() if not is_login(step.route)} or records
    served = [step for step, record in others.items() if (record.status or 0) < 400 and not asks_for_login(record)]
    working = names(served)
    refused = names([step for step, record in others.items() if asks_for_login(record)]) - working
    excluded = {step.name: why for step, why in control.excluded.items() if step.name not in names(control.steps)}
    total = len(names(control.steps)) + len(excluded)
    if (expired := sum(why.is_signed_out for why in excluded.values())) > len(working):
        return notice(ReplayCode.SESSION_EXPIRED, count=expired)
    if len(refused) > len(working):
        return notice(ReplayCode.ONLY_LOGIN, refused=len(refused), total=total)
    if len(excluded) > len(working):
        (method, route), why = next(iter(excluded.items()))
        example = f"{method} {route}, which {why.detail}"
        return notice(ReplayCode.MOSTLY_EXCLUDED, count=len(excluded), total=total, example=example)
    return None if working else notice(ReplayCode.NOTHING_REPEATS)
