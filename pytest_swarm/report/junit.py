"""The metrics of a run as JUnit properties. pytest-xdist's workers send them in this form, too."""

from __future__ import annotations

import contextlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from pytest_swarm.analysis.audits.release.combinations import Outcome
from pytest_swarm.analysis.baseline import Figures
from pytest_swarm.analysis.findings import Severity
from pytest_swarm.analysis.metrics import figures_of, is_figure
from pytest_swarm.runtime.host.writable import add_path_to_disk_full
from pytest_swarm.verdict.problems import metrics_of
from swarm_loadgen.masking import printable

if TYPE_CHECKING:
    from pytest_swarm.analysis.audits.release.replay import ReplayAudit
    from pytest_swarm.analysis.audits.release.skew import SkewAudit
    from pytest_swarm.analysis.audits.release.statements import StatementsAudit
    from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
    from pytest_swarm.measure.result import Result

_PREFIX = "swarm"
_VALID = "valid"
_ACCEPTED = "fails, which the settings accept"


def properties_of(results: Iterable[Result]) -> Iterator[tuple[str, object]]:
    """Yield the name and value of each property, such as `swarm.load1.lost`. Times are seconds."""
    for run in results:
        prefix = f"{_PREFIX}.{run.config.name}"
        yield f"{prefix}.sent", run.ledger.sent
        if run.outside_downtime is not None:
            yield f"{prefix}.accepted_lost", run.ledger.lost - run.judged.lost
        figures = {**figures_of(run.judged), **metrics_of(run).figures}
        yield from ((f"{prefix}.{key}", value) for key, value in figures.items() if value is not None)
        yield f"{prefix}.{_VALID}", "no" if run.messages(Severity.INVALID) else "yes"
        yield f"{prefix}.proves", "no" if run.messages(Severity.INVALID, Severity.UNPROVEN) else "yes"
        yield f"{prefix}.budget", _budget_state(run)
        yield f"{prefix}.verdict", run.verdict()
        if run.audits.shutdown is not None:
            yield f"{prefix}.shutdown", run.audits.shutdown.headline


def _budget_state(run: Result) -> str:
    if run.broken:
        return "broken"
    return "kept" if run.verdicts else "none"


def shutdown_properties(audits: Iterable[ShutdownAudit]) -> Iterator[tuple[str, object]]:
    """Yield the properties of the calls of `Service.check_shutdown`, such as `shutdown1.abandoned`."""
    for number, audit in enumerate(audits, 1):
        yield f"shutdown{number}.abandoned", audit.abandoned
        yield f"shutdown{number}.verdict", audit.headline


def write_junit(path: Path, command: str, name: str, run: Result, failure: str) -> None:
    """Write a file in pytest's layout, with a test for the run, each route and each test. An empty `failure` passes."""
    duration = f"{run.operations[0].seconds if run.operations else 0:.3f}"
    suite = ElementTree.Element("testsuite", {"name": "swarm-rollout", "time": duration})
    test = ElementTree.SubElement(suite, "testcase", {"classname": command, "name": name, "time": duration})
    properties = ElementTree.SubElement(test, "properties")
    for key, value in properties_of([run]):
        ElementTree.SubElement(properties, "property", {"name": key, "value": str(value)})
    if failure:
        ElementTree.SubElement(test, "failure", {"message": failure.partition("\n")[0]}).text = failure
    if run.audits.replay is not None:
        _add_routes(suite, f"{command}.routes", run.audits.replay, {verdict.key for verdict in run.broken})
    if run.audits.skew is not None:
        _add_tests(suite, f"{command}.tests", run.audits.skew, has_failed=bool(run.broken))
    if run.audits.statements is not None:
        _add_statements(suite, f"{command}.statements", run.audits.statements, has_failed=bool(run.broken))
    for accepted in run.audits.acceptance.accepted if run.audits.acceptance else ():
        case = ElementTree.SubElement(
            suite, "testcase", {"classname": f"{command}.accepted", "name": str(accepted.entry)}
        )
        ElementTree.SubElement(case, "skipped", {"message": accepted.entry.reason}).text = "\n".join(accepted.covers)
    _write(path, suite)


def write_junit_error(path: Path, command: str, message: str) -> None:
    """Write the file of a command that has no result. A failure to do so must not hide the command's own error."""
    suite = ElementTree.Element("testsuite", {"name": "swarm-rollout"})
    test = ElementTree.SubElement(suite, "testcase", {"classname": command, "name": command})
    ElementTree.SubElement(test, "error", {"message": message.partition("\n")[0]}).text = message
    with contextlib.suppress(OSError):
        _write(path, suite)


def write_junit_pass(path: Path, command: str, message: str) -> None:
    """Write the file of a command that has passed without a run."""
    suite = ElementTree.Element("testsuite", {"name": "swarm-rollout"})
    test = ElementTree.SubElement(suite, "testcase", {"classname": command, "name": command})
    ElementTree.SubElement(test, "system-out").text = message
    _write(path, suite)


def _write(path: Path, suite: ElementTree.Element) -> None:
    for attribute, tag in (("tests", "testcase"), ("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        suite.set(attribute, str(len(suite.findall(f".//{tag}"))))
    path.parent.mkdir(parents=True, exist_ok=True)
    # ElementTree writes control characters unescaped, and XML forbids them.
    text = printable(ElementTree.tostring(suite, encoding="unicode"))
    with add_path_to_disk_full(path):
        path.write_text(f"<?xml version='1.0' encoding='utf-8'?>\n<testsuites>{text}</testsuites>", encoding="utf-8")


def _add_routes(suite: ElementTree.Element, classname: str, replay: ReplayAudit, broken: set[str]) -> None:
    """`broken` has the keys of the broken limits. A failure that the budget allows is a skipped test."""
    route_tag, asset_tag = ("failure" if key in broken else "skipped" for key in ("routes_failed", "assets_missing"))

    def case(method: str, route: str) -> ElementTree.Element:
        return ElementTree.SubElement(suite, "testcase", {"classname": classname, "name": f"{method} {route}"})

    for row in replay.routes:
        test = case(row.method, row.route)
        failures = [
            failure for failure in replay.failures if (failure.method, failure.route) == (row.method, row.route)
        ]
        if lines := [f"fails {replay.where(failure)}: {failure}" for failure in failures]:
            ElementTree.SubElement(test, route_tag, {"message": lines[0]}).text = "\n".join(lines)
        elif Outcome.ACCEPTED in row.cells.values():
            ElementTree.SubElement(test, "skipped", {"message": _ACCEPTED})
        elif row.skipped or not row.cells:
            ElementTree.SubElement(test, "skipped", {"message": row.skipped or "was not replayed"})
    for asset in replay.missing_assets:
        ElementTree.SubElement(case("GET", asset.path), asset_tag, {"message": f"is missing on {replay.new}: {asset}"})
    for excluded in replay.excluded:
        message = f"excluded: on the old version, it {excluded.reason}"
        ElementTree.SubElement(case(excluded.method, excluded.route), "skipped", {"message": message})


def _add_tests(suite: ElementTree.Element, classname: str, skew: SkewAudit, *, has_failed: bool) -> None:
    for row in skew.tests:
        test = ElementTree.SubElement(suite, "testcase", {"classname": classname, "name": row.name})
        failures = [failure for failure in skew.test_failures if failure.name == row.name]
        if lines := [
            "\n    ".join([f"fails {skew.where(failure.combination)}: {failure.message}", *failure.requests])
            for failure in failures
        ]:
            tag = "failure" if has_failed else "skipped"
            message = lines[0].partition("\n")[0]
            ElementTree.SubElement(test, tag, {"message": message}).text = "\n".join(lines)
        elif Outcome.ACCEPTED in row.cells.values():
            ElementTree.SubElement(test, "skipped", {"message": _ACCEPTED})
        elif row.not_judged:
            ElementTree.SubElement(test, "skipped", {"message": row.not_judged})


def _add_statements(suite: ElementTree.Element, classname: str, audit: StatementsAudit, *, has_failed: bool) -> None:
    """The run's own test stands for the statements that work, which may be thousands."""
    for finding in (*audit.failures, *audit.inconclusive, *audit.rejections):
        test = ElementTree.SubElement(suite, "testcase", {"classname": classname, "name": finding.statement})
        tag = "failure" if has_failed and not finding.doubt else "skipped"
        message = finding.doubt or "fails on the new schema"
        ElementTree.SubElement(test, tag, {"message": f"{message}: {finding.error}"}).text = finding.statement


def is_own_property(name: object) -> bool:
    return bool(re.match(rf"({_PREFIX}|shutdown\d+)\.", str(name)))


def figures_in(properties: Iterable[tuple[str, object]]) -> Mapping[str, Figures]:
    """Return the metrics of each valid run among these properties, by the name of the run."""
    figures: dict[str, dict[str, float | None]] = defaultdict(dict)
    valid = []
    for name, value in properties:
        prefix, _, rest = name.partition(".")
        run, _, key = rest.partition(".")
        if prefix == _PREFIX and key == _VALID and value == "yes":
            valid.append(run)
        elif prefix == _PREFIX and is_figure(key) and isinstance(value, int | float):
            figures[run][key] = value
    return {run: figures[run] for run in valid}
