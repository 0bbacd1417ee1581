"""Excuses the rows that the old version's own migration, stop or start deletes too, unless its users miss them.

It also excuses a few rows that the release does not delete without the load's users.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.experiments import PartKind
from pytest_swarm.analysis.audits.release.schema import VanishedRows
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.checks.release.errors import sweep_errors
from pytest_swarm.checks.release.probes.crawl.differences import changed_responses, refused_routes
from pytest_swarm.checks.release.probes.crawl.twins import Twin
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.checks.release.steps.step import LaterStep
from pytest_swarm.checks.schema.housekeeping import Rerelease, counts_in, is_kept, may_be_of_users
from pytest_swarm.checks.schema.row_counts import Counts
from pytest_swarm.checks.schema.watch import DatabaseWatch
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.stack.client.versions import CopyFailed
from pytest_swarm.stack.database.schemas import task_container
from swarm_loadgen.masking import Mask
from swarm_loadgen.sweep.messages import Offer, Order, Result

_AGEING_SECONDS = 15.0
"""How long the old version runs first, so that its workers register, and short-lived rows expire."""
_START_SECONDS = 10.0
"""How long the new version runs, because a worker may delete rows only once it has booted."""


class HousekeepingStep(LaterStep):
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
        unstarted: dict[str, Counts] = {}
        with self._swept.twins.running(State.OLD, on_stores=lambda data: unstarted.update(self._read(data))) as twin:
            data = twin.site.data
            assert data is not None
            started = self._read(data)
            # The tasks create the users' data, and their responses lead to it.
            plan = _same_urls(twin.crawl(Order(is_control=self._stack.load.workload.crawl, only_reads=True)))
            earlier = twin.crawl(Order(plan=plan, keeps_bodies=True))
            time.sleep(_AGEING_SECONDS * self._stack.cluster.limit_factor)
            before = twin.crawl(Order(plan=plan, keeps_bodies=True))
            if not any(read.has_worked for read in (*before.starts, *before.generated)):
                raise CopyFailed("no page of its twin works, so nothing would show a loss of the users' data")
            aged = self._read(data)
            data.migrate_again()
            migrated = self._read(data)
            target = self._swept.twins.restart(twin).address
            control = Rerelease(unstarted, started, aged, migrated, self._read(data))
            housekeeping = watch.housekeeping_in(control)
            after = twin.crawl(Order(plan=plan, target=target, keeps_bodies=True))
            missed = _changed(before, after, earlier) if housekeeping else set()
            if missed and (missed := missed & self._missed_again(twin, target, before, after)):
                self._note = f"the old version deletes such rows too, but {min(missed)} then lacks its users' data"
            else:
                watch.housekeeping += housekeeping
            if doubtful := [each for each in watch.deletions() if may_be_of_users(each, control)]:
                # If this fails, the losses stand.
                with contextlib.suppress(*sweep_errors()):
                    watch.of_users += self._kept_in_release(twin, doubtful, plan)

    def _kept_in_release(self, twin: Twin, losses: Sequence[VanishedRows], plan: list[Offer]) -> list[VanishedRows]:
        """Release the new version in the twin, and return the losses that do not recur."""
        twins = self._swept.twins
        stores = {part.name for part in twins.parts if part.kind is PartKind.STORE}
        # The twin would neither replace a store nor add a service.
        if self._release.added or not stores.isdisjoint(self._release.changes):
            return []
        data = twin.site.data
        assert data is not None
        # A migration may delete only the rows that a task has repeated.
        twin.crawl(Order(target=twins.restart(twin).address, signs_in=True))
        before = self._read(data)
        data.migrate()
        twin.crawl(Order(plan=plan, target=twins.restart(twin, State.NEW).address))
        time.sleep(_START_SECONDS * self._stack.cluster.limit_factor)
        after = self._read(data)
        return [each for each in losses if is_kept(each, before, after)]

    def _missed_again(self, twin: Twin, target: str, first_before: Result, first_after: Result) -> set[str]:
        """Repeat that with new users, at once. A record may just have expired, and a page may differ at each start."""
        plan = [each.offer._replace(is_lead=False) for each in first_before.generated]
        earlier = twin.crawl(Order(plan=plan, target=target, signs_in=True, keeps_bodies=True))
        before = twin.crawl(Order(plan=_same_urls(earlier), target=target, keeps_bodies=True))
        assert twin.site.data is not None
        twin.site.data.migrate_again()
        target = self._swept.twins.restart(twin).address
        after = twin.crawl(Order(plan=_same_urls(before), target=target, keeps_bodies=True))
        lasting = {*_changed(first_after, first_before, after), *refused_routes(first_before, first_after)}
        return lasting & _changed(before, after, earlier)

    def _read(self, data: PrivateStack) -> Mapping[str, Counts]:
        cluster = self._stack.cluster
        tasks = data.running_tasks()
        containers = [task_container(name, cluster.node_of(task), task, cluster.limit_factor) for name, task in tasks]
        return counts_in(containers, cluster.confidential)


def _same_urls(result: Result) -> list[Offer]:
    """Return a plan in which no other record stands in for one that is gone."""
    return [each.offer._replace(is_lead=True) for each in result.generated]


def _changed(old: Result, new: Result, again: Result) -> set[str]:
    changes = changed_responses(old, new, again, Mask())
    return {*refused_routes(old, new), *(route for each in changes for route in each.routes)}
