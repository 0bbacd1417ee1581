"""Excuses the rows that the old version's own migration, stop or start deletes too, unless its users miss them.

It also excuses a few rows that the release does not delete without the load's users.
"""

from __future__ import annotations

import time

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import PartKind
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.probes.crawl.differences import changed_responses, refused_routes
from pytest_swarm.checks.release.steps.housekeeping.deployed_twin import DeployedTwin, read_counts
from pytest_swarm.checks.release.steps.housekeeping.unloaded_release import kept_in_release
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.schema.housekeeping import Rerelease, may_be_of_users
from pytest_swarm.checks.schema.row_counts import Counts
from pytest_swarm.checks.schema.watch import DatabaseWatch
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Offer, Order, Result

_AGEING_SECONDS = 15.0
"""How long the old version runs first, so that its workers register, and short-lived rows expire."""


class HousekeepingStep(LaterStep):
    uses_only_twins = True
    _note = ""

    def run(self) -> None:
        watch = self._stack.schema.watch
        if not (watch and watch.deletions()):
            return
        progress = self._stack.cluster.progress
        progress("rows are gone: releasing the old version over itself, in a twin")
        try:
            with progress.durations.of("the control for lost rows"):
                self._swept.end_load()
                if obstacle := self._obstacle_to_copies():
                    raise CopyFailed(obstacle)
                self._control(watch)
        except sweep_errors() as error:
            self._note = f"whether the old version deletes the lost rows too is unknown: {one_line(error)}"

    def amend(self, audit: SweepAudit) -> SweepAudit:
        watch = self._stack.schema.watch
        notes = [
            f"{each} during the {each.step}, but a twin without the load's users lost none"
            for each in (watch.of_users if watch else ())
        ]
        return replace(audit, limits=(*audit.limits, *notes, *filter(None, [self._note])))

    def _control(self, watch: DatabaseWatch) -> None:
        cluster, twins = self._stack.cluster, self._swept.twins
        unstarted: dict[str, Counts] = {}
        with twins.running(State.OLD, on_stores=lambda data: unstarted.update(read_counts(cluster, data))) as running:
            twin = DeployedTwin(cluster, twins, running)
            started = twin.counts()
            # The tasks create the users' data, and their responses lead to it.
            plan = _same_urls(twin.crawl(Order(is_control=self._stack.load.workload.crawl, only_reads=True)))
            earlier = twin.crawl(Order(plan=plan, keeps_bodies=True))
            time.sleep(_AGEING_SECONDS * cluster.limit_factor)
            before = twin.crawl(Order(plan=plan, keeps_bodies=True))
            if not any(read.has_worked for read in (*before.starts, *before.generated)):
                raise CopyFailed("no page of its twin works, so nothing would show a loss of the users' data")
            aged = twin.counts()
            twin.data.migrate_again()
            migrated = twin.counts()
            twin.restart()
            control = Rerelease(unstarted, started, aged, migrated, twin.counts())
            housekeeping = watch.housekeeping_in(control)
            after = twin.crawl(Order(plan=plan, keeps_bodies=True))
            missed = _changed(before, after, earlier) if housekeeping else set()
            if missed and (missed := missed & _missed_again(twin, before, after)):
                self._note = f"the old version deletes such rows too, but {min(missed)} then lacks its users' data"
            else:
                watch.housekeeping += housekeeping
            doubtful = [each for each in watch.deletions() if may_be_of_users(each, control)]
            if doubtful and self._can_release_in_twin():
                try:
                    watch.of_users += kept_in_release(twin, doubtful, plan, cluster.limit_factor)
                except sweep_errors() as error:
                    self._note = self._note or f"whether users deleted the lost rows is unknown: {one_line(error)}"

    def _can_release_in_twin(self) -> bool:
        """A twin would neither replace a store nor add a service."""
        stores = {part.name for part in self._swept.twins.parts if part.kind is PartKind.STORE}
        return not self._release.added and stores.isdisjoint(self._release.changes)


def _missed_again(twin: DeployedTwin, first_before: Result, first_after: Result) -> set[str]:
    """Restart again at once, with new users. A record may just have expired, and a page may differ at each start."""
    plan = [each.offer._replace(is_lead=False) for each in first_before.generated]
    earlier = twin.crawl(Order(plan=plan, signs_in=True, keeps_bodies=True))
    before = twin.crawl(Order(plan=_same_urls(earlier), keeps_bodies=True))
    twin.data.migrate_again()
    twin.restart()
    after = twin.crawl(Order(plan=_same_urls(before), keeps_bodies=True))
    lasting = {*_changed(first_after, first_before, after), *refused_routes(first_before, first_after)}
    return lasting & _changed(before, after, earlier)


def _same_urls(result: Result) -> list[Offer]:
    """Return a plan in which no other record stands in for one that is gone."""
    return [each.offer._replace(is_lead=True) for each in result.generated]


def _changed(old: Result, new: Result, again: Result) -> set[str]:
    changes = changed_responses(old, new, again, Mask())
    return {*refused_routes(old, new), *(route for each in changes for route in each.routes)}
