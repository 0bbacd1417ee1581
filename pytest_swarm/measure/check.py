"""The interface between a measurement and its optional checks. `checks/registry.py` lists the checks."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import Row
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.causes.blame import Replayed
from pytest_swarm.analysis.causes.causes import LossCause, ObservedService
from pytest_swarm.analysis.guards import LoadOutput
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.measure.result import MeasureConfig, Observation
from pytest_swarm.verdict.explainer import Explainer

if TYPE_CHECKING:
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.service_load import ServiceLoad
    from pytest_swarm.measure.service_observers import ServiceObservers


@dataclasses.dataclass(frozen=True, kw_only=True)
class EndedLoad:
    """The evidence of a load on a service, as it passes through the checks and the diagnosis of its losses."""

    output: LoadOutput
    ledger: Ledger
    ledger_of: Callable[[LoadOutput], Ledger]
    """Builds the ledger of another output, for a check that removes requests."""
    operations: Sequence[Operation]
    audits: Audits
    """The audits of the change, and those that the checks have added."""

    # The input of the diagnosis, which the run's recording saves.
    replayed: Replayed = dataclasses.field(default_factory=dict)
    """The causes that a replay has found, by route."""
    rows: Sequence[Row] = ()
    has_new_schema: bool = False

    # The result of the diagnosis.
    causes: tuple[LossCause, ...] = ()
    diagnosed: Sequence[ObservedService] = ()
    """The services on the requests' paths. They are inspected only after losses."""
    outside_downtime: Ledger | None = None
    """The ledger without the accepted downtime, if there was any."""
    expected_losses: frozenset[str] = frozenset()
    """The ids of the requests whose loss a fault excuses."""
    losses_of_policies: Mapping[str, Sequence[str]] = dataclasses.field(default_factory=dict)
    """The ids of the requests that were lost in the outages of a broken update policy, by service."""

    def with_audits(self, audits: Audits) -> EndedLoad:
        return dataclasses.replace(self, audits=self.audits.merged(audits))


class Check:
    """An optional check of one measurement. A subclass overrides the methods that it needs.

    The methods are in the order of their calls, and each is called on all checks in the order of their list. Only
    `before_verdict` is called for every target; the others need a service in a swarm.
    """

    explainers: Sequence[Explainer] = ()
    """What the check contributes to the verdict's text."""

    def validate(self, config: MeasureConfig, swarm: Swarm, measured: Sequence[Service]) -> None:
        """Raise BadLoad if the configuration does not fit the swarm. Nothing has started yet."""

    def during_load(self, load: ServiceLoad, observers: ServiceObservers) -> contextlib.AbstractContextManager[None]:
        """Return a context that is entered before the first request, and left when the load has ended or failed."""
        return contextlib.nullcontext()

    def during_state(self, state: State) -> contextlib.AbstractContextManager[None]:
        """Return a context that lasts while a release migrates (MIGRATION), or serves the migrated data (MIGRATED).

        Without a migration, it lasts during the UPDATE, because the new version may migrate as it starts.
        """
        return contextlib.nullcontext()

    def on_state(self, release: Any, state: State) -> bool:
        """Test the state that a `Release` has reached, which waits meanwhile.

        Return True if the check has shown that the state works, so that the release need not pause in it.
        """
        return False

    def after_users(self) -> None:
        """Run the tests that would disturb a Locust file's users, which are now ending."""

    def before_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        """Return the load with corrected requests, or with further input for the diagnosis of its losses."""
        return ended

    def after_diagnosis(self, ended: EndedLoad) -> EndedLoad:
        """Return the load with revised causes, or with an audit that depends on them."""
        return ended

    def before_verdict(self, observed: Observation, config: MeasureConfig) -> Observation:
        """Return the observation with the check's findings and audit. The budget is applied next."""
        return observed
