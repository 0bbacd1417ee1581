"""What the report shows of the tests and the replay in the combinations of two versions. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.audits.release.replay import ReplayAudit, RouteFailure
from pytest_swarm.analysis.audits.release.skew import TestResult
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.sections import Grid, GridRow, ListItem, Position, ReportSection, list_section


def skew_sections(audits: Audits) -> Iterator[ReportSection]:
    if replay := audits.replay:
        if replay.combinations:
            yield _grid(replay, audits.skew.tests if audits.skew else ())
        yield from list_section("Failed requests", map(_failure, replay.failures))
        yield from list_section("Assets that new lacks", replay.missing_assets)
        excluded = (f"{each.method} {each.route} {each.reason}" for each in replay.excluded)
        yield from list_section("Routes that were excluded, because they are slow or do not repeat on old", excluded)
    errors = (ListItem(code=str(error)) for error in (audits.skew.other_errors if audits.skew else ()))
    yield from list_section(
        "Logged errors that do not count, because they did not recur or need no old version", errors
    )


def _grid(replay: ReplayAudit, tests: Sequence[TestResult]) -> ReportSection:
    rows = [GridRow(test.name, test.cells, "is flaky" if test.is_flaky else test.not_judged) for test in tests]
    for route in replay.by_severity():
        rows.append(GridRow(f"{route.method} {route.route}", route.cells, route.change or route.skipped))
    rows.sort(key=lambda row: Outcome.FAILED not in row.outcomes.values())
    columns = {str(each): each.describe("old", "new") for each in replay.combinations}
    of_tests = f"{counted(len(tests), 'test')} and " if tests else ""
    title = f"{of_tests}{counted(len(replay.routes), 'route')} in {counted(len(columns), 'combination')}"
    return ReportSection(title, Grid(columns, rows), position=Position.RESULTS, is_open=True)


def _failure(failure: RouteFailure) -> ListItem:
    text = f"{failure.method} {failure.route} {failure.detail} {failure.combination.describe('old', 'new')}"
    return ListItem(f"{text}, after {failure.after}" if failure.after else text, failure.exception)
