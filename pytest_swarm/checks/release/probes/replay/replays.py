"""The method `replay`: the recorded requests are sent to each combination of versions, and compared with a control."""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator, Sequence
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Visitor
from pytest_swarm.analysis.audits.release.replay import Notice, ReplayCode
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom, Symptoms, VersionAge
from pytest_swarm.checks.release.observers.logged_errors import log_delay, logged_during, logged_errors, with_effects
from pytest_swarm.checks.release.plan import needs_copy
from pytest_swarm.checks.release.probes.replay.control import around_writes, establish_control
from pytest_swarm.checks.release.probes.replay.matrix import Matrix, control_problem, notice
from pytest_swarm.checks.release.probes.replay.recording import NothingRecorded
from pytest_swarm.checks.release.probes.replay.replayer import Attempt, Replayer, ReplayRouting, Send, in_time
from pytest_swarm.checks.release.probes.replay.stable_reads import Read
from pytest_swarm.checks.release.probes.replay.statuses import UNKNOWN_ADDRESS
from pytest_swarm.checks.release.probes.replay.steps import ReplayStep
from pytest_swarm.checks.release.probes.symptom_rows import SymptomRows
from pytest_swarm.checks.release.stages.stages import Pair, Stages
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.client.versions import CopyFailed, ServiceLine, Version

_NAMES_SHOWN = 3


class Replays:
    """Replays a recording, beginning with a control. Raises NothingRecorded if too little of it repeats there."""

    def __init__(self, replayer: Replayer, stages: Stages, rows: SymptomRows, *, can_log_in: bool) -> None:
        self.control = establish_control(replayer, list(replayer.expected), stages.live().send, can_log_in=can_log_in)
        if problem := control_problem(self.control, replayer.mask):
            raise NothingRecorded(ReplayCode[problem.code](**problem.params).message)
        self.matrix = Matrix(self.control, replayer.mask, is_disposable=stages.backend.layout.is_disposable)
        self.notices: list[Notice] = []
        self.of_fixed_tests: set[Request] = set()
        """The recorded requests of the tests that fail on the old version, and pass on the new one."""
        self._corrected: set[tuple[ReplayStep, int]] = set()
        self._replayer = replayer
        self._stages = stages
        self._rows = rows
        self._on_copies = self._split = self.control.steps
        self._on_new: list[Attempt] = []

    @property
    def is_limited_on_copies(self) -> bool:
        return self._on_copies != self.control.steps

    @property
    def corrected_routes(self) -> set[SkewSymptom]:
        return {SkewSymptom.route(" ".join(step.name)) for step, _ in self._corrected}

    def reads(self) -> list[Read]:
        """Return the exchanges of the recording and of the control."""
        exchanges = [(step, step.request, step.response) for step in self.control.steps]
        exchanges += [(attempt.step, attempt.request, attempt.response) for attempt in self.control.attempts]
        return [Read.of(" ".join(step.name), request, response) for step, request, response in exchanges]

    def compare_tasks(self, pair: Pair) -> Symptoms:
        """Replay across two tasks of the old version, and return what fails on the second one alone."""
        steps = self.control.steps
        replay = self._replayer.replay
        (old, twin) = pair
        attempts = [
            *replay(steps, ReplayRouting(old.send, twin.send)),
            *replay(around_writes(steps), ReplayRouting(twin.send, old.send)),
        ]
        if not (local := {attempt.step for attempt in attempts if not attempt.is_good}):
            return {}
        self._split = [step for step in steps if step not in local]
        started = clock.now()
        alone = replay(steps, ReplayRouting(twin.send, twin.send, {twin.send: old.send}))
        self._on_copies = [attempt.step for attempt in alone if attempt.is_good]
        lost = {attempt.step for attempt in alone if not attempt.is_good}
        for code, own in ((ReplayCode.LOCAL_STATE, local - lost), (ReplayCode.NOT_ON_COPIES, lost)):
            if names := sorted({" ".join(step.name) for step in own}):
                self.notices.append(notice(code, count=len(names), routes=", ".join(names[:_NAMES_SHOWN])))
        # A step that now fails on the first task, too, has only stopped repeating.
        on_first = replay(steps, ReplayRouting(old.send, old.send)) if lost else []
        works = {attempt.step for attempt in on_first if attempt.is_good}
        self.matrix.remember(alone)
        confirmed = [attempt for attempt in alone if attempt.step in works]
        found = self._symptoms(confirmed, Combination.OLD, Pair(twin, twin), started)
        return {symptom: found[symptom] for symptom in found if not symptom.is_logged}

    def run(self, combination: Combination, pair: Pair) -> None:
        """Judge one combination. If only a log shows a failure, the replay is repeated."""
        started = clock.now()
        attempts = self._replay(combination, pair)
        rejected = {attempt.step for attempt in attempts if not attempt.is_good and 0 < attempt.response.status < 500}
        if combination is Combination.OLD and rejected and pair.old is pair.new:
            # Only the new version can confirm a rejection, so it has to start now.
            with contextlib.suppress(CopyFailed):
                pair = Pair(pair.old, self._stages.select(Combination.NEW).new)
                confirmed = {attempt.step: attempt for attempt in self._replay(combination, pair)}
                attempts = [confirmed[attempt.step] if attempt.step in rejected else attempt for attempt in attempts]
        if combination in (Combination.OLD_RESTARTED, Combination.ROLLED_BACK):
            attempts += self._read_new_data(pair.old)
        if combination is Combination.NEW:
            self._on_new = attempts
            fixed = {step for step in rejected if step.request in self.of_fixed_tests}
            self._corrected = {(attempt.step, attempt.response.status) for attempt in attempts if attempt.step in fixed}
        attempts = [
            _as_change(attempt) if (attempt.step, attempt.response.status) in self._corrected else attempt
            for attempt in attempts
        ]
        self.matrix.add(combination, attempts, {version.send: version.name for version in pair})

        def again(_: Symptoms) -> Symptoms:
            since = clock.now()
            self._replay(combination, pair)
            return self._symptoms((), combination, pair, since)

        found = self._symptoms(attempts, combination, pair, started)
        judged = (attempt.step for attempt in attempts if attempt.judgement.outcome is not Outcome.SKIPPED)
        seen = {SkewSymptom.route(" ".join(step.name)) for step in judged}
        self._rows.repeat(combination, found, again, Visitor.NEW, seen)
        self._rows.add_handled(combination, found)

    def _replay(self, combination: Combination, pair: Pair) -> list[Attempt]:
        steps = self._split if combination.is_split else self._on_copies
        if not needs_copy(combination) or pair.old is pair.new:
            steps = self.control.steps
        # Both versions have already read the lists that the other one wrote to.
        if combination.is_split and combination is not Combination.NEW_WRITES:
            steps = around_writes(steps) or steps
        first, second = combination.choose(pair.old.send, pair.new.send)
        other: dict[Send, Send] = {pair.old.send: pair.new.send, pair.new.send: pair.old.send}
        return self._replayer.replay(steps, ReplayRouting(first, second, other, combination.alternates))

    def _read_new_data(self, old: Version) -> Iterator[Attempt]:
        """Read what the new version created. It may have been deleted since, so only a server error counts."""
        for attempt in in_time(self._on_new):
            if attempt.is_good and not attempt.step.is_write and attempt.request.target != attempt.step.request.target:
                tries = (self._replayer.judged(attempt.step, attempt.request, old.send) for _ in range(2))
                if all((last := retry).response.status >= HTTPStatus.INTERNAL_SERVER_ERROR for retry in tries):
                    yield last

    def _symptoms(self, attempts: Sequence[Attempt], combination: Combination, pair: Pair, started: float) -> Symptoms:
        """Return the errors in the logs, and the failed routes, which the replayer has already confirmed."""
        is_judged = self._stages.backend.layout.is_disposable
        redact = self.matrix.redact
        logs: Sequence[ServiceLine] = ()
        if is_judged or any(attempt.judgement.outcome is Outcome.FAILED for attempt in attempts):
            time.sleep(log_delay(combination, self._stages.backend.layout))
            logs = self._stages.backend.logs(started)
        receivers = combination.choose(pair.old.send, pair.new.send)
        ages: dict[Send, VersionAge] = {pair.old.send: VersionAge.OLD, pair.new.send: VersionAge.NEW}
        ages.update(zip(receivers, combination.choose(VersionAge.OLD, VersionAge.NEW), strict=True))
        found = dict(logged_errors(logs, redact)) if is_judged else {}
        last_write: Attempt | None = None
        for attempt in attempts:
            symptom = SkewSymptom.route(" ".join(attempt.step.name))
            response = attempt.response
            if attempt.judgement.outcome is Outcome.FAILED and attempt.receiver and symptom not in found:
                is_other = last_write is not None and last_write.receiver != attempt.receiver
                is_gone = response.status in UNKNOWN_ADDRESS and combination is Combination.NEW
                found[symptom] = Occurrence(
                    text=self.matrix.masked(attempt.judgement.detail),
                    route=symptom.name,
                    version=ages[attempt.receiver].version,
                    status=response.status,
                    exception=logged_during(logs, response, ages[attempt.receiver], redact)
                    or redact(attempt.judgement.message),
                    after=" ".join(last_write.step.name) if last_write and is_other else "",
                    is_unknown_address=attempt.judgement.is_unknown_address or is_gone,
                    is_denied=attempt.judgement.is_signed_out,
                    is_login=attempt.step.is_login,
                    is_certain=True,
                )
            last_write = attempt if attempt.step.is_write else last_write
        return with_effects(found, self._stages.backend.layout)


def _as_change(attempt: Attempt) -> Attempt:
    return dataclasses.replace(attempt, judgement=attempt.judgement.adding(Outcome.CHANGED, ""))
