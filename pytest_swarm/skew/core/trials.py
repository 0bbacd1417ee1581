"""Runs the team's tests once against a combination of versions, and collects everything that failed."""

from __future__ import annotations

import dataclasses
import functools
import time
from collections.abc import Callable, Collection, Sequence

from pytest_swarm.analysis.exceptions import shortened
from pytest_swarm.audits.combinations import Combination, Outcome
from pytest_swarm.skew.core.backend import Backend
from pytest_swarm.skew.core.evidence import Age, Evidence, Kind, Symptom, Symptoms
from pytest_swarm.skew.core.logged_errors import log_delay, logged_during, logged_errors
from pytest_swarm.skew.core.router import BeforeDeletion, Router
from pytest_swarm.skew.core.stages import Pair
from pytest_swarm.skew.core.traffic import Served, Usual
from pytest_swarm.skew.replay.junit_results import Case
from pytest_swarm.skew.replay.messages import Headers, Request, Response
from pytest_swarm.skew.replay.proxy import serving
from pytest_swarm.skew.replay.recording import Sources
from pytest_swarm.skew.replay.steps import secrets_of
from pytest_swarm.skew.replay.suite import MAX_SECONDS, WHOLE, Suite, SuiteRun
from pytest_swarm.skew.replay.versions import LogLine
from swarm_loadgen.masking import Mask, printable, redact_text, request_values

_SPARE_SECONDS, _SLOWDOWN = 120.0, 4
"""A failing test often waits for its whole timeout."""


@dataclasses.dataclass(frozen=True, repr=False)
class Trial:
    """One run of the test command."""

    cases: Sequence[Case]
    served: Sequence[Served]
    logs: Sequence[LogLine] = ()

    @functools.cached_property
    def outcomes(self) -> dict[str, Outcome]:
        return {each.name: each.outcome for each in self.cases}


class Trials:
    """`first` is the run that was recorded. `public` are the values in its requests that need no masking."""

    def __init__(self, sources: Sources, backend: Backend, headers: Headers, first: SuiteRun, public: Collection[str]):
        self._sources = sources
        self._backend = backend
        self._headers = headers
        self._public = public
        self._timeout = min(MAX_SECONDS, _SPARE_SECONDS + _SLOWDOWN * first.seconds)
        self._served: list[Served] = []
        self.durations = [first.seconds]
        self.before_deletion: dict[Combination, BeforeDeletion] = {}

    def run(self, combination: Combination, pair: Pair, *, with_logs: bool = False) -> Trial:
        router, started = Router(combination, pair, self.before_deletion.get(combination)), time.time()
        with serving(router.choose, self._backend.origin, self._headers, router.observe) as base_url:
            suite = self._backend.run_tests(
                Suite(self._sources.command, self._sources.old_folder, timeout=self._timeout, is_quiet=True), base_url
            )
        self.durations.append(suite.seconds)
        included = (each for each in router.served if not self._sources.scope.excludes(each.request.target))
        served = sorted(included, key=lambda each: each.response.started)
        self._served += served
        # The proxy's port differs in every run, and means nothing to the user.
        cases = [dataclasses.replace(each, message=each.message.replace(f"{base_url}/", "/")) for each in suite.cases]
        if not router.requests:  # a build tool may have returned a cached result
            cases = [Case(WHOLE, Outcome.FAILED, f"it sent no request, and exited with {suite.status}")]
        if not with_logs:
            return Trial(cases, served)
        last = max((each.response.finished for each in served), default=0.0)
        time.sleep(max(0.0, last + log_delay(combination, self._backend.layout) - time.time()))
        return Trial(cases, served, self._backend.logs(started))

    def symptoms(self, trial: Trial, usual: Usual, expected: Collection[str]) -> Symptoms:
        """Return what has failed. The `expected` tests must pass: a suite may skip them if the site is down."""
        masks = functools.cache(self._masks)

        def quote(served: Served) -> str:
            return logged_during(trial.logs, served.response, served.age, masks()[1])

        failed = [each for each in trial.cases if each.outcome is Outcome.FAILED]
        missing = (each for each in expected if trial.outcomes.get(each) is not Outcome.PASSED)
        found: dict[Symptom, Evidence] = {}
        if not any(each.name in expected or each.name == WHOLE for each in failed):  # a failure may end the run
            failed += [Case(each, Outcome.FAILED, "it was skipped or did not run") for each in missing]
        is_suspect = usual.suspects_in(trial.served)
        for case in failed:
            own = [each for each in trial.served if case.started <= each.response.started <= case.finished]
            error = next(
                (at for test in (usual.is_unusual, is_suspect) for at, each in enumerate(own) if test(each)), None
            )
            if case.is_estimated and error is None:
                own = []  # ordinary requests of another test would mislead
            message = shortened(
                printable(case.message).strip().partition("\n")[0], lambda text: redact_text(masks()[1](text))
            )
            found[Symptom(Kind.TEST, case.name)] = dataclasses.replace(
                usual.evidence(own, masks()[0], quote, error), message=message
            )
        for index, each in enumerate(trial.served):
            if usual.has_failed(each) and (symptom := Symptom(Kind.ROUTE, usual.name_of(each))) not in found:
                found[symptom] = usual.evidence(trial.served, masks()[0], quote, index)
        usual.note_served(trial.served)
        return {**found, **logged_errors(trial.logs, lambda text: masks()[1](text))}

    def _masks(self) -> tuple[Mask, Callable[[str], str]]:
        """Return the masks of the secrets, and of all values that were sent. A mask holds only the latest ones."""
        requests = [each.request for each in reversed(self._served)]
        secrets = [value for each in requests for value in secrets_of([(each, Response(0))])]
        values = (value for each in requests for value in request_values({}, each.body, each.target))
        of_secrets = Mask.of([*self._backend.confidential, *secrets])
        of_values = Mask.of(each for each in values if each not in self._public)
        return of_secrets, lambda text: of_values(of_secrets(text))


def recorded_trial(first: SuiteRun, exchanges: Sequence[tuple[Request, Response]]) -> Trial:
    return Trial(first.cases, [Served(Age.OLD, *each) for each in exchanges])
