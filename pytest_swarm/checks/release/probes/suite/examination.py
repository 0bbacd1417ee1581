"""Collects everything that failed in one run of the tests."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.analysis.log_errors import shortened, shows_wrong_schema
from pytest_swarm.checks.release.judging.symptoms import Occurrence, SkewSymptom
from pytest_swarm.checks.release.observers.logged_errors import logged_during, logged_errors
from pytest_swarm.checks.release.probes.replay.steps import has_password
from pytest_swarm.checks.release.probes.suite.traffic import RouteBaseline, ServedExchange
from pytest_swarm.checks.release.probes.suite.trials import Trial
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from swarm_loadgen.masking import Mask, printable

_SHOWN_REQUESTS = 3


class Examination:
    """Compares a trial with a `control` run of the same tests. The mask is built only if something has failed."""

    def __init__(self, trial: Trial, control: Trial, baseline: RouteBaseline, mask: Callable[[], Mask]) -> None:
        self._trial = trial
        self._control = control
        self._baseline = baseline
        self._mask = functools.cache(mask)

    def symptoms(self, expected: Collection[str]) -> dict[SkewSymptom, Occurrence]:
        """Return the run's symptoms. An `expected` test fails if it is skipped, as it may be if the site is down."""
        trial = self._trial
        failed = [case for case in trial.cases.values() if case.outcome is Outcome.FAILED]
        if not any(case.name in expected or case.name == WHOLE_COMMAND for case in failed):  # a failure may end the run
            missing = set(expected).intersection(trial.only or expected) - trial.having(Outcome.PASSED)
            failed += [Case(name, Outcome.FAILED, "it was skipped or did not run") for name in sorted(missing)]
        tests = {SkewSymptom.test(case.name): self._of_test(case) for case in failed}
        return {**tests, **self._routes(), **logged_errors(trial.logs, self._redact)}

    def setbacks(self, test: str) -> list[ServedExchange]:
        """Return the requests of a test that succeeded in the control, and do not now."""
        own = self._trial.requests.get(test, [])
        baseline = self._baseline
        if own and not (self._trial.is_exact and self._control.is_exact):
            return list(filter(baseline.surplus_errors(self._trial.served, self._control.served), own))
        return baseline.setbacks(own, self._control.requests.get(test, []))

    def of_request(self, failed: ServedExchange) -> Occurrence:
        return replace(self._evidence(self._trial.served, failed), tests=self._trial.senders_of(failed))

    def _routes(self) -> dict[SkewSymptom, Occurrence]:
        found: dict[SkewSymptom, Occurrence] = {}
        failing = self._control.having(Outcome.FAILED)
        for served in filter(self._baseline.has_failed, self._trial.served):
            # A test that failed in the control may have waited for this very rejection.
            may_be_fix = not served.result.is_server_error and self._trial.senders_of(served) & failing
            if not may_be_fix and (symptom := SkewSymptom.route(self._baseline.name_of(served))) not in found:
                found[symptom] = self.of_request(served)
        return found

    def _of_test(self, case: Case) -> Occurrence:
        own = self._trial.requests.get(case.name, [])
        setbacks = self.setbacks(case.name)
        error = next((served for served in own if self._baseline.is_unusual(served) or served in setbacks), None)
        if not self._trial.is_exact and error is None:
            own = []  # ordinary requests of another test would mislead
        line = printable(case.message).strip().partition("\n")[0]
        message = shortened(line, lambda text: Mask().quote(self._redact(text)))
        return replace(self._evidence(own, error), text=message, tests=frozenset([case.name]))

    def _evidence(self, served: Sequence[ServedExchange], failed: ServedExchange | None) -> Occurrence:
        """Explain a failure by the requests up to the `failed` one, or else by the last ones."""
        baseline = self._baseline
        index = served.index(failed) if failed else len(served)
        requests = tuple(exchange.describe(self._mask()) for exchange in served[: index + 1][-_SHOWN_REQUESTS:])
        if failed is None:
            return Occurrence(requests=requests)
        write = next((earlier for earlier in reversed(served[:index]) if earlier.request.is_write), failed)
        expected = baseline.results.get(baseline.name_of(failed), set()) - {failed.result}
        instead = f" instead of {min(expected)}" if expected else ""
        line = logged_during(self._trial.logs, failed.response, failed.age, self._redact)
        return Occurrence(
            text=failed.response.error or f"returns {failed.result}{instead}",
            requests=requests,
            route=baseline.name_of(failed),
            version=failed.age.version,
            status=failed.result.code,
            exception=line,
            after="" if write.age is failed.age else baseline.name_of(write),
            is_unknown_address=baseline.is_unknown_address(failed),
            is_foreign=baseline.is_foreign(failed),
            is_denied=failed.result.is_signed_out,
            is_login=has_password(failed.request),
            is_certain=baseline.has_failed(failed) and failed.result.is_server_error and shows_wrong_schema(line),
        )

    def _redact(self, text: str) -> str:
        return self._mask()(text)
