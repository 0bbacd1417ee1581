"""Takes a release through its combinations of versions, and lets each method judge them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import OF_A_RELEASE, Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import (
    CANNOT_START,
    FAILS,
    NO_MIGRATION,
    Aspect,
    Example,
    Row,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.symptoms import VersionAge, without
from pytest_swarm.checks.release.observers.logged_errors import logged_errors
from pytest_swarm.checks.release.plan import Choices, ReleaseStage, needs_copy, stage_of
from pytest_swarm.checks.release.probes.replay import asset_check
from pytest_swarm.checks.release.probes.replay.stable_reads import Read
from pytest_swarm.checks.release.probes.suite.clients import OtherClients
from pytest_swarm.checks.release.probes.suite.intent import Intent
from pytest_swarm.checks.release.probes.suite.router import BeforeDeletion
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.checks.release.schedules.side_by_side.control import SkewControl
from pytest_swarm.checks.release.schedules.side_by_side.explainers.known_problems import accept
from pytest_swarm.checks.release.schedules.side_by_side.results import Coverage, audits_of
from pytest_swarm.checks.release.stages.stages import Pair, Stages
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.verdict.outcome import ChangeOutcome

_STARTED_AFTER = {
    Combination.OLD: (Combination.NEW, Combination.NEW_WEB),
    # The new version has now written whatever may keep the old one from starting.
    Combination.NEW: (Combination.OLD_RESTARTED, Combination.OLD_WEB),
}
"""The copies that may start once a combination is over, so that they are ready when their turn comes."""
_WRITERS = {Combination.NEW_WRITES: VersionAge.NEW, Combination.OLD_WRITES: VersionAge.OLD}


class StartOver(Exception):
    """Restarts the check on a new stack, because some tests pass only once and their requests must be replayed."""

    def __init__(self, tests: frozenset[str]) -> None:
        self.tests = tests


class SkewRun:
    """One run of the check. `audits` returns the results so far, even after a step of the release has failed."""

    def __init__(self, stages: Stages, control: SkewControl, choices: Choices, progress: Progress) -> None:
        self.on_failure: Callable[[Audits], bool] = lambda _: False
        """A callback that gets the results after each combination of a failing release, and returns whether to stop."""
        self._is_stopped = False
        self._stages = stages
        self._control = control
        self._table = control.rows.table
        self._choices = choices
        self._progress = progress
        self._coverage = Coverage(why_no_copy=stages.why_no_copy)

    def run(self) -> None:
        """Run all combinations. Raises OperationFailed, DeadlineExceeded and, given a fresh stack, StartOver."""
        stages = self._stages
        control = self._control
        started = clock.now()
        if control.intent and self._is_due(Combination.UPDATED):
            control.intent.all_new = Combination.UPDATED
        if not stages.backend.layout.has_migration:
            self._table.append(gap(State.MIGRATION, Subject(Aspect.STATE), NO_MIGRATION))
        # A fresh stack would not have what a load or a replay has written.
        if control.reruns and (control.replays or not control.reruns.reference.fresh):
            self._progress("running the tests on the old version, just before the release")
            control.reruns.reference.repeat(stages.live())
        if stages.backend.layout.is_disposable:
            control.rows.add_control(failed=logged_errors(stages.backend.logs(started - control.seconds)))
        self._coverage.seconds += clock.now() - started
        stages.advance(ReleaseStage.MIGRATED, self._remember_reads)
        for combination in OF_A_RELEASE:
            self._visit(combination)
            if combination is Combination.OLD:
                self._require_repeatable_tests()
            if combination is Combination.OLD_RESTARTED and control.intent and not self._is_stopped:
                self._test_clients(control.intent)
            if control.rows.has_failed:
                self._is_stopped = self._is_stopped or self.on_failure(self.audits())
            if self._is_stopped:
                continue
            following = () if self._coverage.why_no_copy else _STARTED_AFTER.get(combination, ())
            for later in filter(self._is_due, following):
                stages.start_early(later)
        if not self._is_stopped:
            stages.advance(ReleaseStage.ROLLED_BACK if self._choices.rollback else ReleaseStage.UPDATED)
        stages.close()

    def run_once(self, *, is_rolled_back: bool) -> None:
        """Judge the version that runs after a deploy that the check does not control."""
        name = Combination.ROLLED_BACK if is_rolled_back else Combination.NEW
        self._judge(name, self._stages.select(name if is_rolled_back else Combination.UPDATED))

    def audits(self) -> Audits:
        return accept(audits_of(self._control, self._coverage, self._stages.backend.layout), self._choices.accept)

    def outcome(self) -> ChangeOutcome:
        return ChangeOutcome(audits=self.audits(), rows=tuple(self._table.rows))

    def _require_repeatable_tests(self) -> None:
        control = self._control
        reference = self._control.reference
        can_replay = not control.has_tried_replay and self._choices.method is None and not control.rows.has_failed
        if can_replay and reference and reference.fresh and reference.not_repeating:
            raise StartOver(frozenset(reference.not_repeating))

    def _remember_reads(self) -> None:
        if stored := self._control.stored:
            stored.remember([read for method in self._control.methods for read in method.reads()], self._stages.live())

    def _is_due(self, combination: Combination) -> bool:
        is_limited = combination is Combination.UPDATED and any(
            method.is_limited_on_copies for method in self._control.methods
        )
        return (combination in self._control.combinations or is_limited) and combination in self._choices.combinations

    def _visit(self, combination: Combination) -> None:
        coverage = self._coverage
        name = combination
        if combination is Combination.UPDATED and coverage.why_no_copy and Combination.NEW not in coverage.ran:
            name = Combination.NEW  # it runs only now
            if self._control.intent:
                self._control.intent.all_new = name
        if not self._is_due(name):
            if name in self._control.combinations:
                coverage.untested[name] = "--combinations leaves it out"
            elif name in self._choices.combinations != OF_A_RELEASE:
                coverage.untested[name] = "the release has no such services, or the recording no write"
                coverage.inapplicable.add(name)
            return
        if self._is_stopped:
            coverage.untested[name] = "-x ended the check at its first problem"
            return
        self._stages.advance(stage_of(combination))
        started = time.monotonic()
        if pair := self._select(combination):
            coverage.untested.pop(name, None)
            is_old_alone = combination is Combination.OLD
            with self._stages.backend.counting_table_use() if is_old_alone else contextlib.nullcontext():
                self._judge(name, pair)
            if not (self._control.reruns and self._control.reruns.repeats_restart(name)):
                coverage.reached[name] = self._stages.was_reached(combination)
        coverage.seconds += time.monotonic() - started

    def _select(self, combination: Combination) -> Pair | None:
        """Return the versions, or note why the combination is not tested."""
        coverage = self._coverage
        if self._is_late() and self._control.rows.has_failed and not self._choices.accept:
            coverage.untested[combination] = "the release had failed, and --rerun-time was used up"
        elif coverage.cannot_restart and combination is Combination.ROLLED_BACK:
            coverage.untested[combination] = "the old version cannot start again"
        elif coverage.why_no_copy and needs_copy(combination):
            coverage.untested[combination] = "the versions did not run side by side"
        else:
            try:
                return self._stages.select(combination)
            except CopyFailed as error:
                coverage.note_failed_copy(combination, error, self._stages.backend.layout)
                if combination is Combination.OLD_RESTARTED and error.has_exited:
                    example = Example(self._control.mask(str(error)), version="old")
                    self._table.append(
                        failure(combination.state, Subject(Aspect.EXIT), CANNOT_START, example, Weight.PROOF)
                    )
        return None

    def _judge(self, name: Combination, pair: Pair) -> None:
        control = self._control
        action = "running the tests" if control.reruns else "replaying the recording"
        step = f"{action} {name.describe('old', 'new')}"
        due = [*filter(self._is_due, OF_A_RELEASE)]
        self._progress(f"{step} ({due.index(name) + 1} of {len(due)})" if control.reruns else step)
        with self._progress.durations.of(step):
            if name is Combination.NEW:
                self._learn_intent(pair)
            self._run_methods(name, pair)
            if name is Combination.NEW:
                self._request_assets(pair)
        if name is Combination.BOTH_WORKERS:
            workers = self._stages.backend.layout.overlapping_workers
            self._table.extend(Row(name.state, Subject(Aspect.MIX, worker), attempts=1) for worker in workers)
        self._coverage.ran.append(name)

    def _request_assets(self, pair: Pair) -> None:
        old = None if pair.old is pair.new else pair.old.send
        for asset in asset_check.missing(self._control.assets, pair.new.send, old, self._control.mask):
            subject = Subject(Aspect.ASSET, asset.path)
            self._table.append(
                failure(Combination.NEW.state, subject, FAILS, Example(status=asset.status), Weight.PROOF)
            )

    def _with_restarted_task(self, pair: Pair) -> Pair:
        """Use the restarted old task in an alternation. The two alternations then spare a run in `old-restarted`."""
        if self._is_due(Combination.OLD_RESTARTED):
            with contextlib.suppress(CopyFailed):  # that combination reports it
                return self._stages.select(Combination.OLD_RESTARTED)._replace(new=pair.new)
        return pair

    def _run_methods(self, name: Combination, pair: Pair) -> None:
        control = self._control
        stored = self._control.stored
        writer = _WRITERS.get(name)
        found = stored.read_old(name, pair) if stored else {}
        if writer and control.reruns:
            control.reruns.trials.before_deletion[name] = self._before_deletion(writer, pair)
        if control.reruns:
            own = self._with_restarted_task(pair) if name.alternates else pair
            control.reruns.run(name, own, is_late=self._is_late())
        if control.replays:
            control.replays.run(name, pair)
        if writer and stored:
            found = stored.hidden_by_deletion(writer)
        if control.reruns and not control.replays:
            current_name = control.reruns.baseline.current_name
            found = {symptom._replace(name=current_name(symptom.name)): found[symptom] for symptom in found}
        corrected = control.replays.corrected_routes if control.replays else set()
        control.rows.add(name, without(found, corrected), Weight.PROOF)

    def _before_deletion(self, writer: VersionAge, pair: Pair) -> BeforeDeletion:
        control = self._control

        def name_of(served: ServedExchange) -> str:
            return control.reruns.baseline.name_of(served) if control.reruns else served.name(control.mask)

        def read(deletion: Request, recent: Sequence[ServedExchange]) -> None:
            own = (served for served in recent if served.age is writer)
            included = (served for served in own if not control.visit.sources.scope.excludes(served.request.target))
            reads = [Read.of(name_of(served), served.request, served.response) for served in included]
            if control.stored:
                control.stored.before_deletion(deletion, reads, writer, pair)

        return read

    def _learn_intent(self, pair: Pair) -> None:
        intent = self._control.intent
        reference = self._control.reference
        replays = self._control.replays
        if intent:
            intent.trials.before_deletion[Combination.NEW] = self._before_deletion(VersionAge.NEW, pair)
            intent.run_on_new(pair)
        if reference and replays and (failing := reference.recorded.having(Outcome.FAILED)):
            fixed = failing & reference.trials.run(Combination.NEW, pair, failing).having(Outcome.PASSED)
            replays.of_fixed_tests = {served.request for name in fixed for served in reference.recorded.requests[name]}
            self._coverage.fixed_tests = len(fixed)

    def _test_clients(self, intent: Intent) -> None:
        control = self._control
        coverage = self._coverage
        started = time.monotonic()
        assert control.reference is not None
        has_changes = Combination.NEW in coverage.ran and (intent.outdated or intent.changed())
        if not has_changes:
            return
        if coverage.why_no_copy or intent.trials.effort.seconds > self._choices.rerun_seconds:
            reason = "the versions did not run side by side" if coverage.why_no_copy else "--rerun-time was used up"
            coverage.untested[Combination.NEW_TESTS] = reason
            return
        self._progress(step := "sending the requests of changed tests to the other version")
        coverage.clients = OtherClients(intent, control.reference, self._stages.select(Combination.NEW))
        with self._progress.durations.of(step):
            coverage.clients.replay_outdated()
            coverage.clients.run_new_tests()
        coverage.seconds += time.monotonic() - started

    def _is_late(self) -> bool:
        reruns = self._control.reruns
        return reruns is not None and reruns.trials.effort.seconds > self._choices.rerun_seconds
