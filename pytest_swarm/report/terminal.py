"""Formats a session's results for the terminal, within 100 columns. Paths and commands are never wrapped."""

from __future__ import annotations

import re
import statistics
import textwrap
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.analysis.baseline import Comparison, Row
from pytest_swarm.analysis.budget import unit_of
from pytest_swarm.analysis.ledger import format_sum, share_bound
from pytest_swarm.analysis.scenario_names import run_title, short_names
from pytest_swarm.cluster.engines import STAND_IN, docker_named, engine_named
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.report.headline import EXPECTED, result_word, shown_conclusion
from pytest_swarm.report.model import ClusterSummary, FailureSummary, RunSummary, Summary
from pytest_swarm.report.overview import Overview
from pytest_swarm.report.process_outcome import TerminalVerdict
from pytest_swarm.report.remarks import Remarks, SharedRemarks
from pytest_swarm.report.results_table import duration, names_of_runs, names_of_tests, run_table
from pytest_swarm.report.tables import aligned, table
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion, Word
from pytest_swarm.verdict.text import WIDTH, of_a_passed_test, of_a_test
from swarm_loadgen.record import CLASSES, DUPLICATE

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster

REGRESSION = "REGRESSION: "
_DOWNTIME = "downtime: the longest time without a successful response, which is above 0 even if nothing is lost"
# The repetition number that the plugin adds to the parameters in a test id.
_REPETITION = re.compile(r"(?<=[\[-])run\d+(-|(?=\]))")
_NODE_ID = re.compile(r"\S*\.py::\S*")


def summary_lines(summary: Summary, verdicts: Sequence[TerminalVerdict], *, is_verbose: bool = True) -> Iterator[str]:
    """Yield the boot times, the table and the `verdicts` of the runs. A single run needs only its verdict."""
    if is_verbose:
        yield from _figures(summary, is_verbose=True)
        yield from _every_verdict(summary, verdicts)
    elif len(summary.runs) == 1 and not summary.without_load:
        run = summary.runs[0]
        if result_word(run) == EXPECTED:
            yield _expected_failure(run, names_of_runs(summary)[0])
        else:
            yield from run_lines(run, verdicts[0].brief, is_explained=verdicts[0].is_explained)
    else:
        yield from _figures(summary, is_verbose=False)
        yield from _beyond_the_table(summary, verdicts)
    for check in summary.shutdowns or ():
        yield "\n" + _wrap(f"{check.test} check_shutdown")
        yield check.result.explain()


def _figures(summary: Summary, *, is_verbose: bool) -> Iterator[str]:
    yield from (boot_line(cluster, has_steps=is_verbose) for cluster in summary.clusters)
    if summary.runs or summary.without_load:
        figures = run_table(summary, is_verbose=is_verbose)
        yield figures
        if is_verbose and "downtime" in figures.partition("\n")[0] and any(not run.lost for run in summary.runs):
            yield _DOWNTIME
    yield from stand_in_footnote(summary.runs)
    if repeated := repetition_table(summary.runs):
        yield f"\nrepeated tests (downtime and p99 of the worst run, median update time):\n{repeated}"


def _every_verdict(summary: Summary, verdicts: Sequence[TerminalVerdict]) -> Iterator[str]:
    for run, verdict in zip(summary.runs, verdicts, strict=True):
        yield _title(run)
        yield from run_lines(run, verdict.brief, is_explained=verdict.is_explained)
    for observed in summary.without_load or ():
        yield "\n" + _wrap(f"{names_of_tests(summary)[observed.test]} without a load")
        yield from map(_wrap, observed.result.facts())


def _beyond_the_table(summary: Summary, verdicts: Sequence[TerminalVerdict]) -> Iterator[str]:
    """Yield the verdicts of the runs that need attention, and then each remaining warning and note once."""
    unexpected = []
    for name, run, verdict in zip(names_of_runs(summary), summary.runs, verdicts, strict=True):
        if result_word(run) == EXPECTED:
            yield _expected_failure(run, name)
        else:
            conclusion, untested = verdict.brief or (run.concluded, ())
            # A problem of a pass is one that its budget allows.
            has_verdict = result_word(run) != Word.PASSED or bool(run.problems)
            unexpected.append((run, verdict, Remarks(name, conclusion, untested, has_verdict)))
    shared = SharedRemarks([remarks for _, _, remarks in unexpected], are_all_runs=len(unexpected) == len(verdicts))
    yield from shared.lines()
    if omitted := shared.omitted():
        yield f"-v shows each verdict, with {counted(omitted, 'more note')}."
    for run, verdict, remarks in unexpected:
        if remarks.has_verdict:
            yield _title(run)
            yield from run_lines(run, shared.own(remarks), is_explained=verdict.is_explained)


def _title(run: RunSummary) -> str:
    return "\n" + _wrap(f"{run.scenario} {run.load}" + (f" ({run.policy.order})" if run.policy else ""))


def _expected_failure(run: RunSummary, name: str) -> str:
    """Return one line with the first reason of a failure that the test has caught, or is marked for."""
    reasons = [*(limit.text for limit in run.budget if not limit.kept), *(problem.title for problem in run.problems)]
    line = f"{EXPECTED.upper()}  {name}: {next(iter(reasons), run.verdict)}"
    return line if len(line) <= WIDTH else f"{line[: WIDTH - 3]}..."


def stand_in_footnote(runs: Iterable[RunSummary]) -> list[str]:
    """Return a line for a table of these runs, if Docker's mesh had a stand-in in any of them."""
    has_stand_in = any(run.audits and run.audits.stand_in for run in runs)
    return [f"Docker's routing mesh ran with {STAND_IN}."] if has_stand_in else []


def overview_lines(overview: Overview) -> list[str]:
    tables = [line for rows in _overview_tables(overview) if rows for line in (*aligned(rows), "")]
    findings = [
        f"FOUND on {group.engine} in {', '.join(group.scenarios.values())}: {group.title} ({group.label})"
        for group in overview.findings()
    ]
    return [_wrap(overview.title), "", *tables, *"\n".join(map(_wrap, [*overview.notes, *findings])).splitlines()]


def _overview_tables(overview: Overview) -> Iterator[list[dict[str, str]]]:
    """Split the table, and give each word of a heading and each item of a list a line, to fit the width."""
    rare = overview.rare_columns
    yield [
        {key.replace(" ", "\n"): cell.replace(", ", ",\n") for key, cell in row.items() if key not in rare}
        for row in overview.rows
    ]
    filled = [row for row in overview.rows if any(row[key] != "-" for key in rare)]
    yield [{key: row[key] for key in (*list(row)[:2], *rare)} for row in filled]


def boot_line(cluster: ClusterSummary, *, has_steps: bool = True) -> str:
    times = cluster.boot_seconds
    nodes = f"{ENGINE_NAMES[cluster.engine]}: {counted(cluster.nodes, 'node')}"
    if not times.total:
        return f"{nodes}, reused"
    steps = [
        f"{times.containers:.1f} s to start",
        f"{times.answering:.1f} s to respond",
        f"{times.joined + times.ready:.1f} s to join the swarm",
    ]
    return f"{nodes} booted in {times.total:.1f} s" + (f" ({', '.join(steps)})" if has_steps else "")


def repetition_table(runs: Iterable[RunSummary]) -> str:
    """Return a row for each test that ran more than once; an empty string if there is none."""
    groups: dict[tuple[str, str, str], list[RunSummary]] = defaultdict(list)
    for run in runs:
        groups[run.engine or "", without_repetition(run.test), run.load].append(run)
    names = short_names(test for _, test, _ in groups)
    repeated = [(names[test], group) for (_, test, _), group in groups.items() if len(group) > 1]
    has_duplicates = any(run.classes.duplicate for _, group in repeated for run in group)
    return table(
        [_repetition_row(name, group, has_duplicates) for name, group in repeated], "test", ["max lost", "update"]
    )


def run_lines(
    run: RunSummary, brief: tuple[Conclusion, Sequence[str]] | None = None, *, is_explained: bool = False
) -> list[str]:
    """Return a run's verdict: all of it, or the `brief` form from `without_routine`.

    If the run `is_explained`, its test's failure shows the exceeded limits and the problems.
    """
    conclusion, untested = brief or (run.concluded, ())
    limits, problems = ([], []) if is_explained else (run.broken, run.problems)
    if brief and result_word(run) == Word.PASSED:
        return of_a_passed_test(shown_conclusion(run, conclusion), problems, untested)
    lines = of_a_test(result_word(run), shown_conclusion(run, conclusion), limits, problems, untested)
    if brief:
        return lines
    engine = f"on {engine_named(run.engine).title_on(run.docker_version or '')}, " if run.engine else ""
    counts = {name: run.classes[name] for name in CLASSES}
    return [_wrap(engine + format_sum(run.sent, run.requested, counts)), *lines]


def failure_lines(failures: Sequence[FailureSummary], missing: Sequence[str]) -> list[str]:
    lines = [f"failure archived: {failure.archive}" for failure in failures]
    return lines + [_wrap(f"failure not archived: {reason}") for reason in missing]


def comparison_lines(comparison: Comparison) -> list[str]:
    lines = [f"compared with baseline {comparison.baseline}:"]
    if rows := [row.cells() for row in comparison.rows if not _is_zero_class(row)]:
        lines.append(table(rows, name_column=next(iter(rows[0]))))
    lines += [_wrap(f"not in the baseline: {run_title(run)}") for run in comparison.only_now]
    if comparison.only_then:
        lines.append(f"runs of the baseline that are not in this session: {len(comparison.only_then)}")
    return lines


def docker_versions(runs: Iterable[RunSummary]) -> str:
    """Return the Docker versions that the runs measured, separated by commas."""
    return ", ".join(sorted({run.docker_version for run in runs if run.docker_version}))


def version_change(then: str, now: str) -> str:
    """Return a note if the baseline and the session are known to have measured different Docker versions."""
    if not (then and now) or docker_named(then) == docker_named(now):
        return ""
    return f"the baseline was measured on {docker_named(then)}, and this session on {docker_named(now)}"


def regression_lines(comparison: Comparison) -> list[str]:
    return [_wrap(f"{REGRESSION}{message}") for message in comparison.regressions]


def entry_hints(cluster: Cluster) -> list[str]:
    """Return the commands that enter, control and remove a kept cluster."""
    return [
        "the cluster was kept; enter a node with",
        *(f"  docker exec -it {node.container_name} bash" for node in cluster.nodes),
        f'or drive it from here: eval "$(swarm-rollout cluster env {cluster.owner.run})" && docker node ls',
        f"and remove it with: swarm-rollout clean {cluster.owner.run}",
    ]


def without_repetition(test: str) -> str:
    return _REPETITION.sub("", test).replace("[]", "").replace("-]", "]")


def _is_zero_class(row: Row) -> bool:
    return row.key != "lost" and unit_of(row.key) == "count" and row.baseline == row.now == 0


def _repetition_row(name: str, runs: Sequence[RunSummary], has_duplicates: bool) -> dict[str, object]:
    lost = sum(run.lost for run in runs)
    conclusive = sum(run.valid and not run.is_unproven for run in runs)
    return {
        "engine": ENGINE_NAMES.get(runs[0].engine or "", "-"),
        "test": name,
        "runs": len(runs),
        "sent": sum(run.sent for run in runs),
        "lost": lost,
        "max lost": max(run.lost for run in runs),
        # The upper bound of the share of runs that lose requests.
        "risk": f"<{share_bound(conclusive)}" if conclusive and not lost else "-",
        **({DUPLICATE: sum(run.classes.duplicate for run in runs)} if has_duplicates else {}),
        "downtime": duration(max(run.longest_gap_seconds for run in runs)),
        "p99": duration(max((run.p99_seconds for run in runs if run.p99_seconds is not None), default=None)),
        "update": duration(statistics.median(run.operations_seconds for run in runs)),
        "invalid": sum(not run.valid for run in runs),
    }


def _wrap(text: str) -> str:
    """Wrap text between words. Only a test id that is longer than a line is split."""
    hanging = "  "
    text = _NODE_ID.sub(lambda found: textwrap.fill(found[0], WIDTH - len(hanging), break_on_hyphens=False), text)
    return textwrap.fill(text, WIDTH, subsequent_indent=hanging, break_long_words=False, break_on_hyphens=False)
