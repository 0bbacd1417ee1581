"""Formats a session's results for the terminal, within 100 columns. Paths and commands are never wrapped."""

from __future__ import annotations

import re
import statistics
import textwrap
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from pytest_swarm.analysis.baseline import Comparison, Row
from pytest_swarm.analysis.budget import unit_of
from pytest_swarm.analysis.ledger import format_sum, share_bound
from pytest_swarm.analysis.scenario_names import short_names
from pytest_swarm.cluster.engines import STAND_IN, docker_named, engine_named
from pytest_swarm.options import ENGINE_NAMES
from pytest_swarm.report.headline import result_word, shown_conclusion
from pytest_swarm.report.model import ClusterSummary, FailureSummary, RunSummary, Summary
from pytest_swarm.report.overview import Overview
from pytest_swarm.report.process_outcome import TerminalVerdict
from pytest_swarm.runtime.messages import counted
from pytest_swarm.verdict.model import Conclusion
from pytest_swarm.verdict.text import WIDTH, of_a_test
from swarm_loadgen.record import CLASSES, DUPLICATE, LOST_CLASSES

if TYPE_CHECKING:
    from pytest_swarm.cluster.local import Cluster

REGRESSION = "REGRESSION: "
_DOWNTIME = "downtime: the longest time without a successful response, which is above 0 even if nothing is lost"
# The repetition number that the plugin adds to the parameters in a test id.
_REPETITION = re.compile(r"(?<=[\[-])run\d+(-|(?=\]))")
_NODE_ID = re.compile(r"\S*\.py::\S*")
_NUMBER = re.compile(r"-|<?[\d.]+[s%]?|\d+ of \d+")


def summary_lines(summary: Summary, verdicts: Sequence[TerminalVerdict], *, is_verbose: bool = True) -> Iterator[str]:
    """Yield the boot times, the tables and the `verdicts` of the runs. A single run needs only its verdict."""
    is_alone = len(summary.runs) == 1 and not is_verbose
    if not is_alone:
        yield from _figures(summary)
    for run, verdict in zip(summary.runs, verdicts, strict=True):
        if not is_alone:
            yield "\n" + _wrap(f"{run.scenario} {run.load}" + (f" ({run.policy.order})" if run.policy else ""))
        yield from run_lines(run, verdict.brief, is_explained=verdict.is_explained)
    for check in summary.shutdowns or ():
        yield "\n" + _wrap(f"{check.test} check_shutdown")
        yield check.result.explain()


def _figures(summary: Summary) -> Iterator[str]:
    yield from map(boot_line, summary.clusters)
    if summary.runs:
        yield run_table(summary)
    yield from stand_in_footnote(summary.runs)
    if any(run.longest_gap_seconds and not run.lost for run in summary.runs):
        yield _DOWNTIME
    if repeated := repetition_table(summary.runs):
        yield f"\nrepeated tests (downtime and p99 of the worst run, median update time):\n{repeated}"


def stand_in_footnote(runs: Iterable[RunSummary]) -> list[str]:
    """Return a line for a table of these runs, if Docker's mesh had a stand-in in any of them."""
    has_stand_in = any(run.audits and run.audits.stand_in for run in runs)
    return [f"Docker's routing mesh ran with {STAND_IN}."] if has_stand_in else []


def overview_lines(overview: Overview) -> list[str]:
    tables = [line for rows in _overview_tables(overview) if rows for line in (*_align(rows, without=()), "")]
    return [_wrap(overview.title), "", *tables, *"\n".join(map(_wrap, overview.notes)).splitlines()]


def _overview_tables(overview: Overview) -> Iterator[list[dict[str, str]]]:
    """Split the table, and give each word of a heading and each item of a list a line, to fit the width."""
    rare = overview.rare_columns
    yield [
        {key.replace(" ", "\n"): cell.replace(", ", ",\n") for key, cell in row.items() if key not in rare}
        for row in overview.rows
    ]
    filled = [row for row in overview.rows if any(row[key] != "-" for key in rare)]
    yield [{key: row[key] for key in (*list(row)[:2], *rare)} for row in filled]


def boot_line(cluster: ClusterSummary) -> str:
    times = cluster.boot_seconds
    steps = f"containers {times.containers:.2f}, API {times.answering:.2f}, join {times.joined:.2f}"
    engine = ENGINE_NAMES[cluster.engine]
    nodes = counted(cluster.nodes, "node")
    return f"{engine}: {nodes} Ready in {times.total:.2f} s ({steps}, Ready {times.ready:.2f})"


def run_table(summary: Summary) -> str:
    names = short_names(run.test for run in summary.runs)
    classes = [name for name in (*LOST_CLASSES, DUPLICATE) if any(run.classes[name] for run in summary.runs)]
    rows = [_run_row(run, names[run.test], classes) for run in summary.runs]
    if len({run.engine for run in summary.runs}) == 1:
        rows = [{key: cell for key, cell in row.items() if key != "engine"} for row in rows]
    return _table(rows, "test", optional=classes)


def repetition_table(runs: Iterable[RunSummary]) -> str:
    """Return a row for each test that ran more than once; an empty string if there is none."""
    groups: dict[tuple[str, str, str], list[RunSummary]] = defaultdict(list)
    for run in runs:
        groups[run.engine or "", without_repetition(run.test), run.load].append(run)
    names = short_names(test for _, test, _ in groups)
    repeated = [(names[test], group) for (_, test, _), group in groups.items() if len(group) > 1]
    has_duplicates = any(run.classes.duplicate for _, group in repeated for run in group)
    return _table(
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
        lines.append(_table(rows, name_column=next(iter(rows[0]))))
    lines += [_wrap(f"not in the baseline: {run}") for run in comparison.only_now]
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


def _run_row(run: RunSummary, name: str, classes: Iterable[str]) -> dict[str, object]:
    return {
        "engine": ENGINE_NAMES.get(run.engine or "", "-"),
        "test": name,
        "sent": run.sent,
        "lost": run.lost,
        **{request_class: run.classes[request_class] for request_class in classes},
        "downtime": _seconds(run.longest_gap_seconds),
        "p50": _seconds(run.p50_seconds),
        "p99": _seconds(run.p99_seconds),
        "update": _seconds(run.operations_seconds),
        "valid": _validity(run),
    }


def _validity(run: RunSummary) -> str:
    if run.is_unproven:
        return "unproven"
    return "yes" if run.valid else "NO"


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
        "downtime": _seconds(max(run.longest_gap_seconds for run in runs)),
        "p99": _seconds(max((run.p99_seconds for run in runs if run.p99_seconds is not None), default=None)),
        "update": _seconds(statistics.median(run.operations_seconds for run in runs)),
        "invalid": sum(not run.valid for run in runs),
    }


def _seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.3f}s"


def _table(rows: Sequence[Mapping[str, object]], name_column: str, optional: Collection[str] = ()) -> str:
    """Lay out a table. If it is too wide, put each name above its rows; if it still is, omit the optional columns."""
    if not rows:
        return ""
    lines = _align(rows, without=())
    if max(map(len, lines)) <= WIDTH:
        return "\n".join(lines)
    header, rule, *body = (f"  {line}" for line in _align(rows, without=[name_column]))
    if optional and len(rule) > WIDTH:
        return _table([{key: row[key] for key in row if key not in optional} for row in rows], name_column)
    lines = [header, rule]
    names = [str(row[name_column]) for row in rows]
    for previous, name, line in zip(["", *names], names, body, strict=False):
        lines += [line] if name == previous else [*textwrap.wrap(name, WIDTH, break_on_hyphens=False), line]
    return "\n".join(lines)


def _align(rows: Sequence[Mapping[str, object]], without: Collection[str]) -> list[str]:
    """Return the header, a rule and the rows. Columns of numbers are right-aligned."""
    from tabulate import tabulate

    columns = {key: [str(row[key]) for row in rows] for key in rows[0] if key not in without}
    alignment = ["right" if all(map(_NUMBER.fullmatch, cells)) else "left" for cells in columns.values()]
    return tabulate(columns, headers="keys", colalign=alignment, disable_numparse=True).splitlines()


def _wrap(text: str) -> str:
    """Wrap text between words. Only a test id that is longer than a line is split."""
    hanging = "  "
    text = _NODE_ID.sub(lambda found: textwrap.fill(found[0], WIDTH - len(hanging), break_on_hyphens=False), text)
    return textwrap.fill(text, WIDTH, subsequent_indent=hanging, break_long_words=False, break_on_hyphens=False)
