"""Sends the requests that only one version's clients make to the other version."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.observations import Visitor, Weight
from pytest_swarm.checks.release.judging.symptoms import (
    Occurrence,
    SkewSymptom,
    Symptoms,
    VersionAge,
    tests_of,
    without,
)
from pytest_swarm.checks.release.probes.replay.control import establish_control
from pytest_swarm.checks.release.probes.replay.replayer import Replayer, ReplayRouting
from pytest_swarm.checks.release.probes.replay.steps import steps_of
from pytest_swarm.checks.release.probes.suite.intent import Intent
from pytest_swarm.checks.release.probes.suite.reference import Reference
from pytest_swarm.checks.release.probes.suite.trials import Trial
from pytest_swarm.checks.release.stages.stages import Pair


class OtherClients:
    """Tests each version with the other one's clients. This follows the old tests, because it may leave data behind."""

    def __init__(self, intent: Intent, reference: Reference, pair: Pair) -> None:
        self.rejected: dict[str, str] = {}
        """How the old version rejects the new version's requests, by route."""
        self.unjudged: set[str] = set()
        """The tests and routes that do not repeat on their own version."""
        self._intent = intent
        self._reference = reference
        self._rows = reference.rows
        self._pair = pair

    def replay_outdated(self) -> None:
        """Replay the requests of outdated tests that the new version has not accepted yet. A rerun stops too early."""
        reference = self._reference
        baseline = self._reference.baseline
        (old, new) = self._pair
        recorded = reference.recorded
        outdated = self._intent.outdated
        own = [served for served in recorded.served if not recorded.senders_of(served).isdisjoint(outdated)]
        on_new = {symptom: own.get(Combination.NEW) for symptom, own in self._rows.failures().items()}
        failed = {symptom for symptom, failure in on_new.items() if failure and not failure.is_of_old_data}
        unsent = {
            served.request: served
            for name in self._intent.outdated
            for served in recorded.requests[name]
            if served.result.is_good and not baseline.has_accepted(VersionAge.NEW, name, served)
            if SkewSymptom.route(baseline.name_of(served)) not in failed
        }
        if not unsent:
            return
        mask = reference.trials.mask()
        steps = steps_of([(served.request, served.response) for served in own])[0]
        replayer = Replayer(steps, mask, reference.trials.backend.origin, reference.trials.scope)
        replayer.status_only = True
        control = establish_control(replayer, steps, old.send, can_log_in=True)
        self.unjudged |= {baseline.name_of(unsent[step.request]) for step in control.excluded if step.request in unsent}
        for attempt in replayer.replay(control.steps, ReplayRouting(new.send, new.send, {new.send: old.send})):
            if attempt.judgement.outcome is Outcome.FAILED and (served := unsent.get(attempt.step.request)):
                route = baseline.name_of(served)
                evidence = Occurrence(
                    text=mask(attempt.judgement.detail),
                    route=route,
                    version="new",
                    status=attempt.response.status,
                    tests=recorded.senders_of(served),
                    is_foreign=True,
                )
                self._rows.add(Combination.NEW, {SkewSymptom.route(route): evidence}, Weight.PROOF)

    def run_new_tests(self) -> None:
        """Run the new and changed tests on the old version. Only their requests and jobs count there."""
        trials = self._intent.trials
        names = self._intent.changed()
        if not names:
            return
        self._judge_jobs(names)
        on_old = trials.run(Combination.OLD, self._pair, names, with_logs=True)
        failing = on_old.having(Outcome.FAILED) & names
        if not failing and not any(map(self._reference.baseline.is_unusual, on_old.served)):
            return
        control = trials.run(Combination.NEW, self._pair, names)
        if (unjudged := names - control.having(Outcome.PASSED)) and control.only is not None:
            trials.is_ordered = True
            self.run_new_tests()
            return
        self.unjudged |= unjudged
        self._judge(Combination.OLD, on_old, control, names)
        # A page or a row of the new version gets these tests further.
        for routing in (Combination.OLD_WRITES, Combination.NEW_WRITES) if failing - unjudged else ():
            self._judge(routing, trials.run(routing, self._pair, failing, with_logs=True), control, failing)

    def _judge_jobs(self, names: Collection[str]) -> None:
        """Count the errors that old workers log during the new tests, which may queue jobs that they cannot run."""
        intent = self._intent
        workers = self._intent.trials.backend.layout.workers

        def errors(trial: Trial) -> Symptoms:
            found = intent.examine(trial, intent.on_new).symptoms(())
            of_workers = (symptom for symptom in found if symptom.is_logged and symptom.name in workers)
            return {symptom: found[symptom] for symptom in of_workers if found[symptom].version == "old"}

        def again(_: Symptoms) -> Symptoms:
            return errors(intent.trials.run(Combination.NEW, self._pair, names, with_logs=True))

        self._rows.repeat(Combination.NEW, errors(intent.on_new), again, Visitor.NEW_SUITE)

    def _judge(self, routing: Combination, trial: Trial, control: Trial, names: Collection[str]) -> None:
        def again(doubtful: Symptoms) -> Symptoms:
            repeated = self._intent.trials.run(routing, self._pair, trial.only and tests_of(doubtful))
            return self._setbacks(repeated, control, names)

        found = self._setbacks(trial, control, names)
        unjudged = self._reference.unjudged(routing)
        if routing is Combination.OLD or (routing is Combination.OLD_WRITES and not unjudged):
            self.rejected |= {symptom.name: found[symptom].text for symptom in found if found[symptom].is_rejection}
        errors = {symptom: occurrence for symptom, occurrence in found.items() if not occurrence.is_rejection}
        combination = routing if routing is Combination.NEW_WRITES else Combination.NEW_TESTS
        self._rows.repeat(combination, without(errors, unjudged), again, Visitor.NEW_SUITE)

    def _setbacks(self, trial: Trial, control: Trial, names: Collection[str]) -> Symptoms:
        """Return the first request of each test that the new version accepts, and an old route does not."""
        examination = self._intent.examine(trial, control)
        baseline = self._reference.baseline
        found = {}
        baseline.note_served(trial.served)
        for name in sorted(names):
            for served in examination.setbacks(name):
                evidence = examination.of_request(served)
                is_excused = evidence.is_unknown_address or baseline.has_errors(baseline.name_of(served))
                if served.age is VersionAge.OLD and not is_excused:
                    evidence = replace(evidence, text=f"returns {served.result}")
                    found[SkewSymptom.route(baseline.name_beside(served, control.served))] = evidence
                if served.request.is_write or not evidence.is_unknown_address:
                    break  # later failures may be consequences
        return found
