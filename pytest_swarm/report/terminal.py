"""Says the results of a session in lines of text, mainly a table with one row for each load."""

from __future__ import annotations

import re
import statistics
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pytest_swarm.analysis.baseline import Comparison
from pytest_swarm.analysis.budget import format_figure
from pytest_swarm.analysis.kinds import format_kinds
from pytest_swarm.analysis.ledger import share_bound
from pytest_swarm.analysis.scenario_names import by_itself, short_names
from pytest_swarm.cluster.engines import engine_named
from pytest_swarm.report.model import ClusterSummary, FailureSummary, RunSummary, Summary
from swarm_loadgen.record import LOST_CLASSES

if TYPE_CHECKING:
    from pytest_swarm.providers.local import Cluster

# The number of the repetition, which the plugin adds to the parameters in a test's id.
_REPETITION = re.compile(r"(?<=[\[-])run\d+(-|(?=\]))")
REGRESSION = "REGRESSION: "
"""What a line begins with that says what is worse than the baseline by more than it may be."""


def figure_lines(summary: Summary) -> Iterator[str]:
    """Say how the clusters booted, and what became of the requests of each load."""
    yield from map(boot_line, summary.clusters)
    if summary.runs:
        yield run_table(summary)
    if repeated := repetition_table(summary.runs):
        yield f"\nrepeated:\n{repeated}\n"
    for run in summary.runs:
        yield from run_lines(run)


def boot_line(cluster: ClusterSummary) -> str:
    """Say how long a cluster took to boot, step by step; times are seconds."""
    times = cluster.boot_seconds
    return (
        f"{cluster.engine}: {cluster.nodes} nodes Ready {times.total:.2f} s after the first container start: "
        f"containers {times.containers:.2f}, API {times.answering:.2f}, "
        f"join {times.joined:.2f}, Ready {times.ready:.2f}"
    )


def run_table(summary: Summary) -> str:
    """Write the table of the runs. Counts are integers, times seconds."""
    from tabulate import tabulate

    names = short_names(run.test for run in summary.runs)
    rows = [_row(run, names[run.test]) for run in summary.runs]
    return tabulate(rows, headers="keys", floatfmt=".3f", missingval="-")


def run_lines(run: RunSummary) -> list[str]:
    """Write below the table what has no column: all counts, how requests got lost, and what broke the budget."""
    where = f"on {engine_named(run.engine).title}, " if run.engine else ""
    lines = [f"{where}{run.balance}; {run.verdict}"]
    if run.kinds:
        lines.append(f"lost: {format_kinds(run.kinds)}")
    lines += [f"{each.count} lost because {each.cause}" for each in run.causes]
    lines += [f"changed for clients: {text}" for text in run.changes or ()]
    if run.held:
        requests = "1 request" if run.held.requests == 1 else f"{run.held.requests} requests"
        lines.append(f"{requests} waited for a task, the longest {format_figure(run.held.longest_seconds, 'seconds')}")
    lines += run.notes
    lines += [f"over budget: {text}" for text in run.broken]
    return [f"{run.scenario}: {line}" for line in lines]


def failure_lines(failures: Sequence[FailureSummary], missing: Sequence[str]) -> list[str]:
    """Say where the archive of each failure is, or why there is none."""
    lines = [f"failure archived: {failure.archive}" for failure in failures]
    return lines + [f"failure not archived: {sentence}" for sentence in missing]


def comparison_lines(comparison: Comparison, name: str) -> list[str]:
    """Write the comparison with the baseline of this name."""
    from tabulate import tabulate

    lines = [f"compared with baseline {name}:"]
    if comparison.rows:
        cells = [row.cells() for row in comparison.rows]
        lines.append(tabulate(cells, headers="keys", disable_numparse=True, stralign="left"))
    lines += [f"not in the baseline: {run}" for run in comparison.only_now]
    if comparison.only_then:
        lines.append(f"runs of the baseline that are not in this session: {len(comparison.only_then)}")
    return lines


def entry_hints(cluster: Cluster) -> list[str]:
    """Say how to enter each node of a kept cluster, how to drive it from the host, and how to remove it."""
    lines = ["the cluster was kept; enter a node with"]
    lines += [f"  docker exec -it {node.container_name} bash" for node in cluster.nodes]
    socket = cluster.directory / cluster.nodes[0].name / "docker.sock"
    lines.append(f"or drive it from here: DOCKER_HOST=unix://{socket} docker node ls")
    return [*lines, f"and remove it with: pytest-swarm-cleanup {cluster.owner.run}"]


def _row(run: RunSummary, name: str) -> dict[str, Any]:
    return {
        "engine": run.engine or None,
        "scenario": name,
        "policy": run.policy.order if run.policy else None,
        "sent": run.sent,
        "answered": run.classes.answered,
        "lost": run.lost,
        **{name: run.classes[name] for name in LOST_CLASSES},
        "duplicate": run.classes.duplicate,
        "gap s": run.longest_gap_seconds,
        "p50 s": run.p50_seconds,
        "p99 s": run.p99_seconds,
        "update s": run.operations_seconds,
        "valid": "unproven" if run.is_unproven else "yes" if run.valid else "NO",
    }


def repetition_table(runs: Iterable[RunSummary]) -> str:
    """Write the table, or nothing if no test ran more than once. Times are seconds."""
    from tabulate import tabulate

    groups: dict[tuple[str, str, str], list[RunSummary]] = defaultdict(list)
    for run in runs:
        groups[run.engine or "", _without_repetition(run.test), run.load].append(run)
    names = short_names(test for _, test, _ in groups)
    rows = [_repeated_row(names[test], group) for (_, test, _), group in groups.items() if len(group) > 1]
    return tabulate(rows, headers="keys", floatfmt=".3f", missingval="-") if rows else ""


def scenario_of(test: str) -> str:
    """Return the name of the test without its file and without the number of the repetition."""
    return by_itself(_without_repetition(test))


def _without_repetition(test: str) -> str:
    return _REPETITION.sub("", test).replace("[]", "").replace("-]", "]")


def _repeated_row(scenario: str, runs: Sequence[RunSummary]) -> dict[str, Any]:
    sent, lost = sum(run.sent for run in runs), sum(run.lost for run in runs)
    telling = sum(run.valid and not run.is_unproven for run in runs)
    return {
        "engine": runs[0].engine or None,
        "scenario": scenario,
        "runs": len(runs),
        "sent": sent,
        "lost": lost,
        "most in a run": max(run.lost for run in runs),
        "losing runs below": share_bound(telling) if telling and not lost else None,
        "duplicate": sum(run.classes.duplicate for run in runs),
        "longest gap s": max(run.longest_gap_seconds for run in runs),
        "p99 s, worst": max((run.p99_seconds for run in runs if run.p99_seconds is not None), default=None),
        "update s, median": statistics.median(run.operations_seconds for run in runs),
        "invalid": sum(not run.valid for run in runs),
    }
