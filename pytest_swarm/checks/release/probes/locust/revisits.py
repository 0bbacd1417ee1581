"""The probe that requests the URLs and the assets from before the release again."""

from __future__ import annotations

import time
from collections.abc import Iterator
from http import HTTPStatus

from msgspec.structs import replace

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.observations import (
    LOST,
    Aspect,
    Cell,
    Example,
    Judgment,
    Row,
    Subject,
    Weight,
    failure,
    gap,
)
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.audits.release.sweeps import SweepAudit
from pytest_swarm.analysis.responses.changes import format_paths
from pytest_swarm.checks.release.observers.files.observer import FilesObserver
from pytest_swarm.checks.release.observers.logs.stack_logs import StackLogs
from pytest_swarm.checks.release.observers.observer import ObservedStack
from pytest_swarm.checks.release.probes.locust.files import LocustFiles
from pytest_swarm.checks.release.probes.probe import PAUSE_SECONDS, ProbeResult, SweepProbe
from pytest_swarm.checks.release.stages.swarm.site import Scene
from swarm_loadgen.masking import Mask

_GONE = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


class RevisitProbe(SweepProbe):
    may_hang = True

    def __init__(self, stack: ObservedStack, files: LocustFiles) -> None:
        self._stack = stack
        self._files = files
        self._refused_once: dict[int, Row] = {}
        self.refusals: dict[int, Row] = {}
        """The URLs that have got a client error twice, by their numbers. A task may have deleted what they name."""

    def run(self, scene: Scene, count: int) -> ProbeResult:
        if count > 1:
            time.sleep(PAUSE_SECONDS)
        found = self._files.revisit(scene.state)
        has_crashes = any(row.failures and row.subject.aspect is Aspect.URL for row in found.rows)
        rows = found.rows
        if count == 1:
            self._refused_once = found.refusals
        else:
            refused = self._refused_once
            self.refusals = {number: refused[number] for number in refused if number in found.refusals} | self.refusals
            rows += [row for number, row in (refused | found.refusals).items() if number not in self.refusals]
        return ProbeResult(rows, has_crashes, expects_errors=not has_crashes, is_observed=found.has_errors)

    def decides(self, cell: Cell) -> bool:
        return cell.subject.aspect in (Aspect.URL, Aspect.ASSET)

    def needs_more(self, state: State, runs: int) -> bool:
        """One refusal may be transient."""
        return runs == 1 and bool(self._refused_once)

    def exercise(self, target: str) -> None:
        self._files.revisit(State.NEW, target)

    def forget(self, state: State) -> None:
        self.refusals = {number: row for number, row in self.refusals.items() if row.state is not state}

    def last_rows(self, others: Audits) -> Iterator[Row]:
        if routes := format_paths(list(dict.fromkeys(row.subject.name for row in self.refusals.values()))):
            reason = f"URLs of {routes} from before the release are gone, but the load may have deleted them"
            if folders := self._redact(format_paths(self._stack.observer(FilesObserver).old.folders)):
                reason += f"; the update has also deleted files outside any volume, in {folders}"
            yield gap(State.NEW, Subject(Aspect.SET_UP), reason)

    def amend(self, audit: SweepAudit) -> SweepAudit:
        return replace(audit, fails_on_assets=self._stack.load.workload.assets)

    def try_on_old(self, scene: Scene) -> list[Row]:
        """Request the URLs that the new version has refused. If the old one serves any, its data is still there."""
        served = self._files.revisit(scene.state, scene.site.address).served if self.refusals else ()
        numbers = [number for number, row in self.refusals.items() if row.state is State.NEW and number in served]
        return list(map(self._confirm, numbers))

    def lost_files(self, since: float) -> Iterator[Row]:
        """Confirm the URLs that have failed on the new version since then, if their files were in an old container."""
        stack = self._stack
        crashing = {cell.subject.url for cell in stack.table.cells(State.NEW) if cell.judgment is Judgment.FAILED}
        refused = {number for number, row in self.refusals.items() if row.example.status in _GONE}
        for number, (route, path) in self._files.urls.items():
            if number not in crashing | refused:
                continue
            logged = stack.observer(StackLogs).unmasked_since(since)
            if not (found := stack.observer(FilesObserver).old.folder_of(path, logged)):
                continue
            service, folder = found
            text = self._redact(f"old {service} stored the files of {route} in {folder}, which is in no volume")
            yield failure(State.NEW, Subject(Aspect.FILE, route), LOST, Example(text), Weight.PROOF)
            if number in refused:
                yield self._confirm(number)

    def _confirm(self, number: int) -> Row:
        """Both requests for the URL were refused, so both count."""
        return replace(self.refusals.pop(number), weight=Weight.PROOF, failures=2)

    def _redact(self, text: str) -> str:
        return Mask.of(self._stack.cluster.confidential).redact(text)
