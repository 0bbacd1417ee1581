"""Says what a load came to, by what the client, the service's log and the nodes tell of it."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Mapping, Sequence

from pytest_swarm.analysis.budget import Budget
from pytest_swarm.analysis.causes import find_causes
from pytest_swarm.analysis.connection_tracking import TaskPlace
from pytest_swarm.analysis.entry import ServerEvent
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.phases import Operation, images_in_service, split_into_phases, until_they_serve
from pytest_swarm.analysis.proxies import recognise, version_of
from pytest_swarm.analysis.reachability import Arrivals, Route, doubt_about, gaps
from pytest_swarm.analysis.result import RunResult, conclude
from pytest_swarm.analysis.service_facts import ServiceFacts
from pytest_swarm.analysis.task_lifetimes import lifetimes_of
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.first_responses import diagnose
from pytest_swarm.load.launcher import has_local_network
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.observers.server_log import first_served
from pytest_swarm.observers.service_inspection import with_container
from swarm_loadgen.record import ClientRecord

_BANNERS = 10
"""How many different ones are looked at: those of the service are among them."""


@dataclasses.dataclass(frozen=True)
class Evidence:
    """What is known of a load that has ended, beside the client's own account."""

    operations: Sequence[Operation]
    events: Sequence[ServerEvent]
    """The lines of the service's log."""
    log_problems: tuple[str, ...]
    led_to: Mapping[str, TaskPlace]
    """The tasks that the nodes led requests to, by their ids."""
    arrivals: Arrivals | None
    clings: bool | None = False
    """As in Way."""


class JudgedLoad(RunResult):
    """A load on a service, which `entrance` passes on if that is another one."""

    cluster: Swarm
    service: Service
    entrance: Service
    settings: LoadSettings
    budget: Budget
    _facts: ServiceFacts
    """As they were before the change."""

    def _judge(self, account: LoadOutput, evidence: Evidence) -> None:
        """Join both sides, and say what that proves."""
        operations = evidence.operations
        records = account.records
        started = min((record.scheduled for record in records), default=time.time())
        finished = max((record.finished for record in records), default=started)
        phases = split_into_phases(started, finished, until_they_serve(operations, first_served(evidence.events)))
        ledger = balance(records, evidence.events, phases, account.requested, evidence.led_to)
        way = self._way(evidence)
        doubt = doubt_about(ledger, way, self.entrance.name)
        self.gaps = [*gaps(ledger, operations, way), *_losses_of_no_change(ledger)]
        self.causes = find_causes(ledger, lifetimes_of(self.service.transitions), self._facts_with(ledger, way))
        self.doubt = doubt
        notes = filter(None, [self._silence(ledger), doubt, *ledger.broken_links])
        expected = Expectations(
            minimum_sent=self.settings.minimum_sent,
            minimum_rate=self.settings.minimum_rate,
            versions=len(images_in_service(operations)),
            account=account,
            log_problems=evidence.log_problems,
        )
        conclude(self, ledger, expected, self.budget, notes)

    def _silence(self, ledger: Ledger) -> str:
        """Why nothing at all was answered, if that is so."""
        if not ledger.lost == ledger.sent > 0:
            return ""
        is_own = self.settings.locustfile is not None
        return f"nothing was answered: {diagnose(_records_of(ledger), is_own=is_own)}"

    def _facts_with(self, ledger: Ledger, way: Route) -> ServiceFacts:
        """The facts, with those that only the answers and the containers tell."""
        facts = self._facts
        if self._facts.is_proxied:
            banners = dict.fromkeys(record.server for record in _records_of(ledger) if record.server)
            image = self.entrance.deployment.image
            proxy = recognise(image, list(banners)[:_BANNERS])
            facts = dataclasses.replace(facts, proxy=proxy, proxy_version=version_of(image), clings=bool(way.clings))
        headers = map(str.lower, self.settings.headers)
        shapes = filter(None, (record.shape for record in _records_of(ledger)))
        has_session = "authorization" in headers or any(shape.had_cookies for shape in shapes)
        facts = dataclasses.replace(facts, has_session=has_session)
        return with_container(facts, self.cluster, self.service, self.settings.path) if ledger.lost else facts

    def _way(self, evidence: Evidence) -> Route:
        engine, deployment = self.cluster.engine, self.service.deployment
        return Route(
            service=self._facts.name if has_local_network(self.cluster) else deployment.name,
            is_proxied=self._facts.is_proxied,
            arrivals=evidence.arrivals,
            clings=evidence.clings,
            has_lost_its_address=self._facts.is_proxied
            and has_local_network(self.cluster)
            and deployment.endpoint_mode == "dnsrr"
            and engine.publish_mode() == "host",
            is_own_file=self.settings.locustfile is not None,
        )


def _losses_of_no_change(ledger: Ledger) -> list[str]:
    """Say that whatever was lost, the change has not lost it."""
    if ledger.lost_before < ledger.lost or not ledger.lost:
        return []
    return ["requests were lost only before the change began: the service was not there yet, or loses some by itself"]


def _records_of(ledger: Ledger) -> list[ClientRecord]:
    return [entry.record for entry in ledger.entries]
