"""Turns the check's observations into its audits: the matrix of routes, the tests, and the problems."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence

from msgspec import UNSET, structs

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Combination, Outcome, worst
from pytest_swarm.analysis.audits.release.observations import CANNOT_START, Aspect, Cell, Judgment
from pytest_swarm.analysis.audits.release.proof import Exercised
from pytest_swarm.analysis.audits.release.replay import (
    ExcludedRoute,
    Notice,
    ReplayAudit,
    ReplayCode,
    RouteResult,
)
from pytest_swarm.analysis.audits.release.skew import Method, SkewAudit, TestResult
from pytest_swarm.checks.release.judging.skew_views import with_failures
from pytest_swarm.checks.release.judging.symptoms import SkewSymptom
from pytest_swarm.checks.release.plan import Layout
from pytest_swarm.checks.release.probes.replay.matrix import notice
from pytest_swarm.checks.release.probes.suite.clients import OtherClients
from pytest_swarm.checks.release.probes.suite.trials import Effort
from pytest_swarm.checks.release.schedules.side_by_side.control import SkewControl
from pytest_swarm.stack.client.versions import CopyFailed

_FIELDS_SHOWN = 5


@dataclasses.dataclass
class Coverage:
    """Which combinations a check has run, and what kept it from the others."""

    why_no_copy: str | None = None
    """Why the versions cannot run side by side, if they cannot."""
    ran: list[Combination] = dataclasses.field(default_factory=list)
    reached: dict[Combination, bool] = dataclasses.field(default_factory=dict)
    untested: dict[Combination, str] = dataclasses.field(default_factory=dict)
    inapplicable: set[Combination] = dataclasses.field(default_factory=set)
    """Those of the untested combinations that the release does not pass through."""
    cannot_restart: bool = False
    restart_untested: str = ""
    clients: OtherClients | None = None
    fixed_tests: int = 0
    """How many replayed tests fail on the old version, and pass on the new one."""
    seconds: float = 0.0

    def note_failed_copy(self, combination: Combination, error: CopyFailed, layout: Layout) -> None:
        if combination is Combination.OLD_RESTARTED:
            self.cannot_restart = error.has_exited
            self.restart_untested = "" if error.has_exited else str(error)
        elif combination is Combination.NEW or combination.is_split:
            self.why_no_copy = f"{layout.new} did not start beside the old version: {error}"
            self.untested[combination] = "the versions did not run side by side"
        else:
            self.untested[combination] = f"its copy did not start: {error}"


def audits_of(control: SkewControl, coverage: Coverage, layout: Layout) -> Audits:
    cells = control.rows.table.cells()
    failing = {cell.state for cell in cells if cell.judgment is Judgment.FAILED and cell.symptom != CANNOT_START}
    combinations = [each for each in Combination if each in coverage.ran or each.state in failing]
    rows, excluded = _rows(control, coverage.ran)
    replay = ReplayAudit(
        old=layout.old,
        new=layout.new,
        combinations=combinations,
        routes=_with_judgments(rows, cells),
        failures=[],
        excluded=excluded,
        is_logged_in=control.is_logged_in,
        is_replayed=control.replays is not None,
        notices=list(_notices(control, coverage, layout)),
        recording_seconds=control.visit.seconds,
        seconds=control.seconds + coverage.seconds,
    )
    skew, replay = with_failures(_skew_audit(control, coverage, layout, combinations), replay, cells)
    return Audits(replay=replay, skew=skew)


def _skew_audit(
    control: SkewControl, coverage: Coverage, layout: Layout, combinations: Sequence[Combination]
) -> SkewAudit:
    reruns = control.reruns
    clients = coverage.clients
    effort = reruns.trials.effort if reruns else Effort()
    results = tuple(reruns.tests(coverage.ran)) if reruns else ()
    return SkewAudit(
        old=layout.old,
        new=layout.new,
        methods=tuple(name for name, used in zip(Method, (reruns, control.replays), strict=True) if used),
        replay_reason=control.replay_reason,
        combinations=tuple(combinations),
        untested={combination: control.mask(reason) for combination, reason in coverage.untested.items()},
        inapplicable=tuple(each for each in coverage.untested if each in coverage.inapplicable) or UNSET,
        tests=results,
        exercised=_exercised(control, coverage, results),
        old_reads=control.stored.audit() if control.stored else None,
        rejected_by_old=tuple(map(" ".join, clients.rejected.items())) if clients else (),
        unconfirmed=control.mask(control.reference.unavailable) if control.reference else "",
        is_subset=bool(reruns and reruns.trials.subset),
        test_runs=effort.runs,
        tests_executed=effort.tests,
        test_seconds=round(effort.seconds, 3),
        seconds=round(control.visit.seconds + control.seconds + coverage.seconds, 3),
    )


def _exercised(control: SkewControl, coverage: Coverage, results: Sequence[TestResult]) -> Exercised:
    """Count the judged tests. A replay judges only tests that passed: the others may not have sent their requests."""
    subset = control.reruns.trials.subset if control.reruns else None
    cases = control.visit.tests.cases if control.visit.tests else []
    left_out = sum(case.outcome is Outcome.PASSED and case.name not in subset for case in cases) if subset else 0
    # A test that stops repeating after `old` has not run against the new version.
    later = [combination for combination in coverage.ran if combination is not Combination.OLD] or coverage.ran
    rerun = sum(
        result.has_failed or any(result.cells[combination] is not Outcome.SKIPPED for combination in later)
        for result in results
    )
    replayed = sum(case.outcome is Outcome.PASSED for case in cases) + coverage.fixed_tests if control.replays else 0
    # The tests outside a subset count as judged in the same proportion as the subset.
    rerun += left_out * rerun // max(1, len(results))
    return Exercised(reached=coverage.reached, tests=len(cases), tests_judged=min(max(rerun, replayed), len(cases)))


def _rows(control: SkewControl, ran: list[Combination]) -> tuple[list[RouteResult], list[ExcludedRoute]]:
    """Return the routes of the replay or, without one, the routes that the tests requested."""
    if control.replays:
        return control.replays.matrix.routes(), control.replays.matrix.excluded()
    assert control.reruns is not None
    rows = []
    excluded = []
    for name in control.reruns.baseline.results:
        symptom = SkewSymptom.route(name)
        (method, _, route) = name.partition(" ")
        cells = control.reruns.cells(symptom, ran)
        reason = control.reruns.why_not_judged(symptom)
        if reason and ran and worst(*cells.values()) is Outcome.SKIPPED:
            excluded.append(ExcludedRoute(method=method, route=route, reason=reason))
        else:
            is_query = name in control.reruns.baseline.queries
            lost = control.reruns.baseline.lost_fields(name)
            noun = "fields" if len(lost) > 1 else "field"
            change = f"no longer returns the {noun} {', '.join(lost[:_FIELDS_SHOWN])}" if lost else ""
            rows.append(
                RouteResult(method=method, route=route, cells=cells, change=change, skipped=reason, is_query=is_query)
            )
    return rows, excluded


def _with_judgments(rows: list[RouteResult], cells: Sequence[Cell]) -> list[RouteResult]:
    """Mark the failures in the rows. A route may have failed only under the tests, or be missing from the control."""
    by_name = {f"{row.method} {row.route}": row for row in rows}
    for cell in (cell for cell in cells if cell.subject.aspect is Aspect.STATUS):
        name = cell.subject.name
        if cell.judgment is Judgment.FAILED:
            method, _, route = name.partition(" ")
            row = by_name.get(name) or RouteResult(method=method, route=route, cells={})
            by_name[name] = structs.replace(row, cells=row.cells | {Combination.of(cell.state): Outcome.FAILED})
        elif cell.judgment is Judgment.SUSPECT and name in by_name:
            skipped = f"{cell.example.text} in {Combination.of(cell.state)}, but not in every run"
            by_name[name] = structs.replace(by_name[name], skipped=skipped)
    return list(by_name.values())


def _notices(control: SkewControl, coverage: Coverage, layout: Layout) -> Iterator[Notice]:
    if control.replays:
        # With reruns, the tests prove the release, however little was replayed.
        yield from () if control.reruns and coverage.ran else control.replays.matrix.notices()
        yield from control.replays.notices
    elif not coverage.ran:
        yield notice(ReplayCode.NOT_REPLAYED)
    if coverage.why_no_copy and layout.is_disposable:
        yield notice(ReplayCode.NOT_SIDE_BY_SIDE, reason=control.mask(coverage.why_no_copy))
    if control.intent:
        failed = control.intent.on_new.having(Outcome.FAILED)
        uncounted = control.rows.excused | control.rows.unconfirmed()
        if count := sum(SkewSymptom.test(name) not in uncounted for name in failed):
            yield notice(ReplayCode.NEW_TESTS_FAILED, count=count)
    if coverage.clients and (names := coverage.clients.unjudged):
        yield notice(ReplayCode.CHANGES_NOT_JUDGED, count=len(names), example=control.mask(min(names)))
    if coverage.restart_untested:
        yield notice(ReplayCode.RESTART_UNTESTED, reason=control.mask(coverage.restart_untested))
    yield from control.notices
