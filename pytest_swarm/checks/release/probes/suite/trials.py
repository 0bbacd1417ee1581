"""Runs the tests of one version, or some of them, against a combination of versions."""

from __future__ import annotations

import dataclasses
import functools
import itertools
import time
from collections.abc import Callable, Collection, Mapping, Sequence, Set

from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome
from pytest_swarm.analysis.audits.release.skew import WHOLE_COMMAND
from pytest_swarm.checks.release.observers.logged_errors import log_delay
from pytest_swarm.checks.release.probes.replay.explorer import Scope
from pytest_swarm.checks.release.probes.replay.replayer import in_time
from pytest_swarm.checks.release.probes.replay.steps import mask_of
from pytest_swarm.checks.release.probes.suite.leftovers import Leftovers
from pytest_swarm.checks.release.probes.suite.router import BeforeDeletion, Router
from pytest_swarm.checks.release.probes.suite.traffic import ServedExchange
from pytest_swarm.checks.release.stages.backend import Backend
from pytest_swarm.checks.release.stages.proxy import serving
from pytest_swarm.checks.release.stages.runner.junit_results import Case
from pytest_swarm.checks.release.stages.runner.suite import MAX_SECONDS, Suite, SuiteRun
from pytest_swarm.checks.release.stages.stages import Pair
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import Headers, Request
from pytest_swarm.stack.client.versions import ServiceLine
from swarm_loadgen.masking import Mask

_SPARE_SECONDS = 120.0
_SLOWDOWN = 4
"""How many times longer than the first a run may take. A failing test often waits for its whole timeout."""

Selection = Collection[str] | None
"""The names of some tests, or None for all."""


@dataclasses.dataclass(frozen=True, repr=False)
class Trial:
    """One run of the test command."""

    cases: dict[str, Case]
    served: Sequence[ServedExchange]
    logs: Sequence[ServiceLine] = ()
    only: Selection = None

    def having(self, outcome: Outcome) -> set[str]:
        return {name for name, case in self.cases.items() if case.outcome is outcome}

    @functools.cached_property
    def requests(self) -> dict[str, list[ServedExchange]]:
        """The exchanges during each test."""
        return {
            name: [served for served in self.served if case.started <= served.response.started <= case.finished]
            for name, case in self.cases.items()
        }

    @functools.cached_property
    def is_exact(self) -> bool:
        """Whether each request is known to belong to one test. Parallel tests overlap."""
        cases = sorted(
            (case for case in self.cases.values() if self.requests[case.name]), key=lambda case: case.started
        )
        overlaps = any(first.finished > second.started for first, second in itertools.pairwise(cases))
        return not (overlaps or any(case.is_estimated for case in cases))

    def renamed(self, names: Mapping[str, str]) -> Trial:
        cases = (dataclasses.replace(case, name=names.get(case.name, case.name)) for case in self.cases.values())
        return dataclasses.replace(self, cases={case.name: case for case in cases})

    def senders_of(self, served: ServedExchange) -> frozenset[str]:
        sent = served.response.started
        return frozenset(name for name, case in self.cases.items() if case.started <= sent <= case.finished)


@dataclasses.dataclass
class Effort:
    """What all runs of the test command have cost."""

    runs: int = 0
    tests: int = 0
    seconds: float = 0.0

    def add(self, run: SuiteRun) -> None:
        self.runs += 1
        self.tests += len(run.cases)
        self.seconds += run.seconds


@dataclasses.dataclass(repr=False)
class SuiteTrials:
    """Runs one suite on one back end. Copies for another suite or stack share `effort` and `sent`."""

    suite: Suite
    backend: Backend
    headers: Headers
    scope: Scope
    effort: Effort
    leftovers: Leftovers
    first: SuiteRun | None = None
    subset: Selection = None
    """The tests that represent a suite that is too slow."""
    is_ordered: bool = False
    """Whether a test has failed because the others were left out."""
    before_deletion: dict[Combination, BeforeDeletion] = dataclasses.field(default_factory=dict)
    old_names: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The old names of renamed tests, by their new names. Selections and results use the old ones."""
    sent: list[Request] = dataclasses.field(default_factory=list)

    @property
    def can_select(self) -> bool:
        return self.first is not None and self.first.can_select and not self.is_ordered

    def run(self, combination: Combination, pair: Pair, only: Selection = None, *, with_logs: bool = False) -> Trial:
        """Run the tests in `only`, or all tests if the runner cannot select them."""
        if not (self.can_select and only and set(only) < self._known().keys() - {WHOLE_COMMAND}):
            only = None
        router = Router(combination, pair, self.before_deletion.get(combination))
        started = clock.now()
        with serving(router.choose, self.backend.origin, self.headers, router.observe) as base_url:
            run = self.backend.run_tests(self._suite(only or self.subset), base_url)
        self.first = self.first or run
        self.effort.add(run)
        included = (served for served in router.served if not self.scope.excludes(served.request.target))
        served = sorted(included, key=lambda served: served.response.started)
        self.sent += (exchange.request for exchange in served)
        # The proxy's port differs in every run, and means nothing to the user.
        cases = [dataclasses.replace(case, message=case.message.replace(f"{base_url}/", "/")) for case in run.cases]
        if not router.requests and only is None:  # a build tool may have returned a cached result
            cases = [Case(WHOLE_COMMAND, Outcome.FAILED, f"it sent no request, and exited with {run.status}")]
        if with_logs:
            last = max((exchange.response.finished for exchange in served), default=0.0)
            time.sleep(max(0.0, last + log_delay(combination, self.backend.layout) - clock.now()))
        logs = self.backend.logs(started) if with_logs else ()
        trial = Trial({case.name: case for case in cases}, served, logs, only).renamed(self.old_names)
        failed = trial.having(Outcome.FAILED)
        for write, deletion in in_time(self.leftovers.of(served) if failed else ()):
            if trial.senders_of(write) & failed:
                pair.of(write.age).send(deletion)
        return trial

    def run_in_context(
        self,
        combination: Combination,
        pair: Pair,
        only: Selection,
        failures_in: Callable[[Trial], Set[object]],
        *,
        with_logs: bool = False,
    ) -> Trial:
        """Run the selected tests, and all tests if any fails. If the failure then vanishes, stop selecting tests."""
        trial = self.run(combination, pair, only, with_logs=with_logs)
        if trial.only is None or not (failed := failures_in(trial)):
            return trial
        whole = self.run(combination, pair, with_logs=with_logs)
        self.is_ordered = not failed <= failures_in(whole)
        return whole

    def mask(self) -> Mask:
        return mask_of(self.backend.confidential, reversed(self.sent))

    def _known(self) -> dict[str, Case]:
        """Return the tests of the first run, by the names that selections use."""
        return {self.old_names.get(case.name, case.name): case for case in self.first.cases} if self.first else {}

    def _suite(self, only: Selection) -> Suite:
        if self.first is None:
            return self.suite
        cases = None if only is None else [case for name, case in self._known().items() if name in only]
        timeout = min(MAX_SECONDS, _SPARE_SECONDS + _SLOWDOWN * self.first.seconds)
        return dataclasses.replace(self.suite, only=cases, timeout=timeout)
