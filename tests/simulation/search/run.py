"""Runs a plan on the simulated cluster, and judges it twice: by the truth, and by the plugin's checker."""

import contextlib
import traceback
from collections.abc import Callable, Iterator
from typing import NamedTuple
from unittest import mock

from orchestrator.model.network import Network
from orchestrator.model.service import Service
from orchestrator.state.actions import CreateNetwork, CreateService
from pytest_swarm.analysis.audits.policy import PolicyRule, ServicePolicy
from pytest_swarm.checks.policy.moments import BLIND_SECONDS, REACTION_SECONDS
from pytest_swarm.cluster.services.update_moments import is_at
from pytest_swarm.plans.plan import UpdatePlan, VersionKind
from pytest_swarm.runtime import clock
from tests.fakes.invariants import InvariantBroken
from tests.fakes.simulated_cluster import SimulatedCluster
from tests.simulation.policy_watch import POLL_SECONDS, PolicyWatch
from tests.simulation.search.bugs import planted
from tests.simulation.search.failures import broken_failure_handling
from tests.simulation.search.pace import broken_pace
from tests.simulation.search.rest import reason_to_wait, unrest, unstarted_in_dns
from tests.simulation.search.specs import BEHAVIOURS, NETWORK, SERVICE, first_spec
from tests.simulation.search.steps import Steps
from tests.simulation.search.truth import Truth, Violation

UPDATE_SECONDS = 300.0
"""Five slots take less than this, with the slowest version, the longest delay and a rollback."""
WAIT_SECONDS = 40.0
"""For this long, a reason to wait must stay true."""
REST_SECONDS = 90.0
MAX_COMMITS = 3000
BUG_SECONDS = 60.0
"""With a planted bug, an update may never end."""
_WITH_REACTION = ("failure_action", "completion")
"""The rules for which docs/reference/update-policy.md gives the orchestrator a second."""


class Outcome(NamedTuple):
    violations: list[Violation]
    """What the orchestrator has broken."""
    policy: ServicePolicy
    """What the checker has made of its polls."""
    false_accusations: list[Violation]
    misses: list[Violation]
    has_bug: bool

    @property
    def contradictions(self) -> list[Violation]:
        return [*self.false_accusations, *self.misses]

    @property
    def findings(self) -> list[Violation]:
        """What is wrong with the product. A planted bug is meant to break properties."""
        return self.contradictions if self.has_bug else [*self.violations, *self.contradictions]


def _false_accusations(violations: list[Violation], policy: ServicePolicy) -> list[Violation]:
    broken = {violation.name for violation in violations}
    false = (each for each in policy.violations if each.rule not in broken)
    return [Violation(f"checker: false {each.rule}", each.message) for each in false]


def _misses(violations: list[Violation], policy: ServicePolicy, poll_seconds: float) -> Iterator[Violation]:
    # The checker reports a replacement once, under the first rule that it breaks.
    for violation in () if policy.violations else violations:
        is_visible = violation.seconds > 2 * poll_seconds + (
            REACTION_SECONDS if violation.name in _WITH_REACTION else 0
        )
        if violation.name in list(PolicyRule) and is_visible and violation.name not in policy.untested:
            yield Violation(f"checker: missed {violation.name}", violation.message)


class PlannedHistory:
    """One run of a plan. The seed determines the timing."""

    def __init__(self, plan: UpdatePlan, seed: int = 0, bug: Callable | None = None) -> None:
        self.cluster = SimulatedCluster(seed)
        if bug:
            self.cluster.invariants = mock.MagicMock()  # they would end the run at the bug
        self._bug = bug
        self.truth = Truth(self.cluster)
        self.watch = PolicyWatch(self.cluster)
        self._plan = plan
        self._steps = Steps(self.cluster, self.watch)
        self._violations: list[Violation] = []
        self.cluster.after_commit.append(self.truth.record)
        self.cluster.after_commit.append(self._limit_commits)
        self._commits = 0

    def run(self) -> Outcome:
        with (
            mock.patch.object(clock, "now", self.cluster.clock.time),
            planted(self._bug) if self._bug else contextlib.nullcontext(),
        ):
            try:
                self._deploy()
                self._update()
                self._await_end()
                if self._bug is None:
                    self._await_rest()
            except InvariantBroken as error:
                self._violations.append(Violation("invariant", str(error)))
            except Exception:  # noqa: BLE001 - a crash of the orchestrator is a finding, and the search goes on
                self._violations.append(Violation("exception", traceback.format_exc(limit=-3)))
            (policy,) = self.watch.policies()
        if self._commits > MAX_COMMITS:  # too many tasks to judge
            return Outcome(self._violations, policy, [], [], has_bug=self._bug is not None)
        steps = self._steps
        violations = [
            *self._violations,
            *broken_pace(self.truth),
            *broken_failure_handling(self.truth, steps.restarts, steps.elections),
            *(Violation("node down", f"{node} was declared down") for node in sorted(self.truth.down - steps.harmed)),
        ]
        violations = list(dict.fromkeys(violations))
        poll_seconds = BLIND_SECONDS if steps.elections else POLL_SECONDS
        misses = list(_misses(violations, policy, poll_seconds))
        return Outcome(
            violations, policy, _false_accusations(violations, policy), misses, has_bug=self._bug is not None
        )

    @property
    def _is_updating(self) -> bool:
        return self.truth.updates[-1].changes[-1].is_active

    def _limit_commits(self, _: object) -> None:
        self._commits += 1
        if self._commits > MAX_COMMITS:
            raise InvariantBroken("the controllers never come to rest")

    def _deploy(self) -> None:
        spec = first_spec(self._plan)
        self.cluster.conditions.behaviours[spec.task.container.image] = BEHAVIOURS[VersionKind.HEALTHY]
        self._advance(2.5)
        network = Network(NETWORK, NETWORK, "10.1.0.0/24", 5000)
        self.cluster.propose((CreateNetwork(network), CreateService(Service(SERVICE, spec, 0))))
        self._advance(5.0)

    def _update(self) -> None:
        self._steps.update(self._plan.version)
        self._advance(0.05)
        self._await(self._is_moment, 60.0, POLL_SECONDS)
        self._steps.begin(self._plan.steps)
        if not self._await(lambda: self._steps.have_ended, UPDATE_SECONDS):
            raise InvariantBroken("the managers accept no request")

    def _is_moment(self) -> bool:
        if self._plan.moment == "submitted" or not self._is_updating:
            return True
        polled = self.watch.services[SERVICE]
        image = self.cluster.state.service(SERVICE).spec.task.container.image
        return is_at(self._plan.moment, polled.inspect(), polled.tasks(), image)

    def _await_end(self) -> None:
        waiting_since = self.cluster.clock.now

        def has_ended_or_waits() -> bool:
            nonlocal waiting_since
            now = self.cluster.clock.now
            # A crash within the longest monitor period may still come after a premature end.
            if self._is_updating and reason_to_wait(self.truth) is None:
                waiting_since = now
            return now - waiting_since > (WAIT_SECONDS if self._is_updating else 15.0)

        if not self._await(has_ended_or_waits, BUG_SECONDS if self._bug else UPDATE_SECONDS):
            self._violations.append(Violation("end", "the update neither ends nor has a reason to wait"))

    def _await_rest(self) -> None:
        if not self._await(lambda: not any(unrest(self.cluster)), REST_SECONDS, 0.3):
            self._violations.append(next(unrest(self.cluster)))

    def _await(self, condition: Callable[[], bool], timeout: float, interval: float = 1.0) -> bool:
        deadline = self.cluster.clock.now + timeout
        while not condition():
            if self.cluster.clock.now > deadline:
                return False
            self._advance(interval)
        return True

    def _advance(self, seconds: float) -> None:
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)
        self._violations += unstarted_in_dns(self.truth)


def run_plan(plan: UpdatePlan, seed: int = 0, bug: Callable | None = None) -> Outcome:
    return PlannedHistory(plan, seed, bug).run()
