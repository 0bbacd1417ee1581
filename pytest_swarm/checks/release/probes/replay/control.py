"""The control: replays a recording on the old version alone, to find the steps that repeat and how to send them."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.replay import Outcome
from pytest_swarm.checks.release.probes.replay.bindings import Bindings, key_of_name, keys_in
from pytest_swarm.checks.release.probes.replay.client_values import is_reference, made_up, names_in
from pytest_swarm.checks.release.probes.replay.comparison import ReplayResult, record_of
from pytest_swarm.checks.release.probes.replay.fields import Field
from pytest_swarm.checks.release.probes.replay.issued import Issued
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting, Send, Strategy
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep, with_dependencies
from pytest_swarm.checks.release.probes.replay.values import Ownership, values_of

MAX_STEP_SECONDS = 10.0
"""The latency above which a step is excluded, because every pass would wait for it."""
_MAX_ROUNDS = 3


@dataclasses.dataclass(frozen=True)
class ReplayControl:
    attempts: list[Attempt]
    """The last replay of the steps that repeat."""
    excluded: dict[ReplayStep, ReplayResult] = dataclasses.field(repr=False)

    @property
    def steps(self) -> list[ReplayStep]:
        return [attempt.step for attempt in self.attempts]


def establish_control(replayer: Replayer, steps: Sequence[ReplayStep], old: Send, *, can_log_in: bool) -> ReplayControl:
    """Choose the replayer's strategy, and drop steps until all that remain repeat."""
    seconds = {step: step.response.finished - step.response.started for step in steps}
    excluded = {
        step: ReplayResult(Outcome.SKIPPED, f"takes {duration:.0f} s, as when it waits for a host outside the stack")
        for step, duration in seconds.items()
        if duration > MAX_STEP_SECONDS
    }
    steps = [step for step in steps if step not in excluded]
    routing = ReplayRouting(old, old)
    replayer.strategy = Strategy(keeps_session=not can_log_in)
    attempts = replayer.replay(steps, routing)
    for improve in (_with_unique_values, _with_recorded_session):
        previous = replayer.strategy
        replayer.strategy = improve(previous, attempts)
        trial = replayer.replay(steps, routing) if replayer.strategy != previous else attempts
        if _count_good(trial) > _count_good(attempts):
            attempts = trial
        else:
            replayer.strategy = previous
    attempts = _renew(replayer, attempts, routing)
    stable = {step: values_of(step.response, Ownership()) for step in steps}
    for rounds in range(_MAX_ROUNDS + 1):
        excluded |= {attempt.step: _why_excluded(attempt) for attempt in attempts if not _repeats(attempt)}
        good = list(filter(_repeats, attempts))
        for attempt in good:
            replayer.expected[attempt.step].append(record_of(attempt.response, replayer.mask))
            stable[attempt.step] = stable[attempt.step].shared_with(attempt.values)
        if rounds == _MAX_ROUNDS or (rounds and len(good) == len(attempts)):
            break
        attempts = replayer.replay([attempt.step for attempt in good], routing)
    replayer.stable = {attempt.step: stable[attempt.step] for attempt in good}
    return ReplayControl(good, excluded)


def around_writes(steps: Sequence[ReplayStep]) -> list[ReplayStep]:
    """Return the writes, the step after each, the reads of what they created, and all that these depend on."""
    created = Bindings()
    named = Bindings()
    kept = set()
    names = made_up(steps)
    for previous, step in zip([None, *steps], steps, strict=False):
        for field in names.get(step, ()):
            named.bind(key_of_name(field.value), field.value)
        if named.used_by(step.request):  # this includes whatever a new user does in its session
            kept.add(step)
            named.learn(step.issued, step.issued)
        if step.is_write or (previous and previous.is_write) or created.used_by(step.request):
            kept.add(step)
        ids = [*(issued for issued in step.issued if issued.resource), *(Issued((), marker) for marker in step.markers)]
        created.learn(ids, ids)
    return with_dependencies(steps, kept)


def _renew(replayer: Replayer, attempts: list[Attempt], routing: ReplayRouting) -> list[Attempt]:
    """Renew client-generated values, so that each pass creates its own rows, unless a step then stops repeating."""
    steps = [attempt.step for attempt in attempts]
    previous = replayer.strategy
    repeating = {attempt.step for attempt in attempts if _repeats(attempt)}
    candidates = {step: fields for step, fields in made_up(steps).items() if step not in previous.unique}
    for _ in range(_MAX_ROUNDS):
        if not candidates:
            break
        renewed = {step: [*{field.value for field in fields}] for step, fields in candidates.items()}
        replayer.strategy = dataclasses.replace(previous, unique={**previous.unique, **renewed})
        trial = replayer.replay(steps, routing)
        broken = [attempt for attempt in trial if attempt.step in repeating and not _repeats(attempt)]
        if not broken:
            return trial
        fewer = _without_culprits(candidates, broken)
        candidates = fewer if fewer != candidates else {}
    replayer.strategy = previous
    return attempts


def _without_culprits(
    candidates: Mapping[ReplayStep, list[Field]], broken: Sequence[Attempt]
) -> dict[ReplayStep, list[Field]]:
    """Drop the values that name existing rows. They are found in the steps that were sent and no longer repeat."""
    keys = {key_of_name(field.value) for fields in candidates.values() for field in fields}
    culprits: set[str] = set()
    for step in (attempt.step for attempt in broken if attempt.response.status):
        if own := candidates.get(step):
            culprits.update(field.value for field in [*filter(is_reference, own)] or own)
        else:
            culprits.update(value for _, value in keys_in(step.request, keys))
        if step.is_login:
            break  # later steps may have failed only because they had no session
    kept = {step: [field for field in fields if field.value not in culprits] for step, fields in candidates.items()}
    return {step: fields for step, fields in kept.items() if fields}


def _count_good(attempts: Sequence[Attempt]) -> int:
    return sum(map(_repeats, attempts))


def _repeats(attempt: Attempt) -> bool:
    """Whether a step succeeded with its recorded status class. A page that now redirects has lost its session."""
    now = attempt.response.status
    recorded = attempt.step.response.status
    return attempt.is_good and now // 100 == recorded // 100 and now < HTTPStatus.INTERNAL_SERVER_ERROR


def _why_excluded(attempt: Attempt) -> ReplayResult:
    status = attempt.response.status
    detail = attempt.judgement.detail or (f"returns {status}" if status else "depends on a step that does not repeat")
    return dataclasses.replace(attempt.judgement, detail=detail)


def _with_unique_values(strategy: Strategy, attempts: Sequence[Attempt]) -> Strategy:
    """Return a strategy that renews the names in rejected writes, because they may have to be unique."""
    unique: dict[ReplayStep, Sequence[str]] = {}
    claimed: set[str] = set()
    for attempt in attempts:
        is_rejected = attempt.response.status and not attempt.is_good and not attempt.judgement.is_signed_out
        # A value that an earlier write was accepted with, such as the user of a login, must stay as it is.
        values = [value for value in names_in(attempt.step) if value not in claimed] if attempt.step.is_write else []
        claimed.update(values)
        if is_rejected and values and not attempt.step.markers:
            unique[attempt.step] = values
    return dataclasses.replace(strategy, unique=unique)


def _with_recorded_session(strategy: Strategy, attempts: Sequence[Attempt]) -> Strategy:
    """Return a strategy that keeps the recorded session if a step was refused.

    A login may not repeat, or a token may reach the client in a way that is not recognised.
    """
    failed = [attempt for attempt in attempts if not _repeats(attempt)]
    is_refused = any(attempt.is_refused for attempt in failed)
    needing = frozenset(attempt.step for attempt in failed)
    return dataclasses.replace(strategy, keeps_session=True, needs_session=needing) if is_refused else strategy
