"""Renders a benchmark run as Markdown, an HTML heat map and results.json.

python -m tests.benchmarks.results bench-report [--write tests/benchmarks/orchestrators.md]
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import statistics
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_swarm.cluster.engines import docker_named
from pytest_swarm.options import ENGINE_NAMES
from tests.benchmarks.heat_map import heat_map
from tests.benchmarks.markdown import narrow_table_of, replace_section, spread, with_failures
from tests.benchmarks.result_log import ENGINES, FILE_NAME, Row

SCHEMA_FILE = Path(__file__).with_name("results.schema.json")
PAGE = Path(__file__).with_name("orchestrators.md")


def read_rows(directory: Path) -> list[dict[str, Any]]:
    """Read the rows that benchmarks wrote to this directory. Raises OSError, ValueError."""
    return [json.loads(line) for line in (directory / FILE_NAME).read_text(encoding="utf-8").splitlines()]


def system_named() -> str:
    """Name this machine's kernel without its vendor suffix: only the version is comparable."""
    return f"{platform.system()} {platform.release().partition('-')[0]}"


def collected(rows: Sequence[Row], command: str, now: float) -> dict[str, Any]:
    """Build `results.json`: the rows, the machine, the command and the time (seconds since the epoch)."""
    machine = {"system": system_named(), "processors": os.cpu_count() or 0, "python": platform.python_version()}
    return {"schema_version": 1, "created": now, "command": command, "machine": machine, "rows": list(rows)}


def docker_of(rows: Sequence[Row]) -> str:
    """Name the Docker versions that the rows measured. Older rows do not record one."""
    versions = sorted({row["docker_version"] for row in rows if row.get("docker_version")})
    return docker_named(", ".join(versions)) if versions else ""


def matrix_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per scenario, with each engine's losses and timings."""
    by_scenario: dict[str, dict[str, list[Row]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if row["table"] == "matrix":
            by_scenario[row["scenario"]][row["engine"]].append(row)
    lines = []
    for scenario, by_engine in by_scenario.items():
        line = {"scenario": scenario}
        for engine in ENGINES:
            line |= _cells(engine, by_engine.get(engine, []))
        lines.append(line)
    return lines


def _cells(engine: str, runs: Sequence[Row]) -> dict[str, str]:
    measured = [run for run in runs if "sent" in run]
    keys = [f"{ENGINE_NAMES[engine]}: {name}" for name in ("lost", "downtime s", "change s")]
    if not measured:
        return dict(zip(keys, ["impossible" if runs else "not run", "", ""], strict=True))
    classes: Counter[str] = Counter()
    for run in measured:
        classes.update(run["classes"])
    invalid = "" if all(run["valid"] for run in measured) else " (invalid)"
    lost = spread([run["lost"] for run in measured], "{:g}") + f" of {measured[0]['sent']}{invalid}"
    figures = [spread([run[key] for run in measured if run[key] is not None], "{:.2f}") for key in ("gap", "change")]
    return dict(zip(keys, [with_failures(lost, classes), *figures], strict=True))


def latency_differences(rows: Sequence[Row]) -> list[str]:
    """List the scenarios in which the engines' p99 latencies differ by more than a tenth."""
    by_scenario: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if row["table"] == "matrix" and row.get("p99") is not None:
            by_scenario[row["scenario"]][row["engine"]].append(row["p99"])
    lines = []
    for scenario, by_engine in by_scenario.items():
        medians = {engine: statistics.median(values) for engine, values in by_engine.items()}
        if max(medians.values()) > 1.1 * min(medians.values()):
            figures = " and ".join(f"{median:.2f} s on {ENGINE_NAMES[engine]}" for engine, median in medians.items())
            lines.append(f"{scenario}: p99 is {figures}")
    return lines


def fault_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per fault and engine: seconds since the fault, and lost requests."""
    by_fault: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in rows:
        if row["table"] == "faults":
            by_fault[row["fault"], row["engine"]].append(row)
    lines = []
    for (fault, engine), runs in by_fault.items():
        moments = {head: [run[key] for run in runs if run[key] is not None] for head, key in _MOMENTS.items()}
        lost = [run["lost"] for run in runs]
        lines.append(
            {
                "fault": fault,
                "engine": engine,
                "runs": str(len(runs)),
                **{head: spread(seconds, "{:.2f}") for head, seconds in moments.items()},
                "lost": f"{spread(lost, '{:g}')} of {runs[0]['sent']}",
                "total lost": f"{sum(lost)} of {sum(run['sent'] for run in runs)}",
                "invalid": str(sum(not run["valid"] for run in runs)),
            }
        )
    return lines


_MOMENTS = {"detected s": "noticed", "excluded s": "left_out", "recovered s": "made_good", "downtime s": "gap"}


def names_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per change and engine: the DNS responses that the watchers on all nodes received."""
    by_change: dict[tuple[str, str], list[Row]] = defaultdict(list)
    for row in rows:
        if row["table"] == "names":
            by_change[row["change"], row["engine"]].append(row)
    return [
        {
            "change": change,
            "engine": engine,
            "runs": str(len(runs)),
            **{
                head: spread([run[key] for run in runs if run[key] is not None], form)
                for head, (key, form) in _NAMES.items()
            },
            "unsettled": str(sum(run["settled"] is None for run in runs)),
        }
        for (change, engine), runs in by_change.items()
    ]


_NAMES = {
    "responses": ("samples", "{:g}"),
    "TTL s": ("ttl", "{:g}"),
    "stale": ("stale_answers", "{:g}"),
    "stale s": ("stale_seconds", "{:.2f}"),
    "wrong": ("wrong_answers", "{:g}"),
    "incomplete": ("incomplete_answers", "{:g}"),
    "longest gap s": ("longest_gap", "{:.2f}"),
    "warning s": ("shortest_warning", "{:.2f}"),
    "settled s": ("settled", "{:.2f}"),
}


def reasons(rows: Sequence[Row]) -> list[str]:
    """List why an engine could not run a scenario, and why runs were invalid."""
    lines = []
    for row in rows:
        if row["table"] == "matrix" and (row.get("unable") or row.get("note")):
            # The remaining lines are the details of each lost request.
            reason = (row.get("unable") or row["note"]).splitlines()[0]
            name = ENGINE_NAMES[row["engine"]]
            lines.append(f"{name}, {row['scenario']}: {reason.removeprefix(row['engine'] + ': ')}")
    return list(dict.fromkeys(lines))


def cost_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per measure: each engine's min/median/max, and the orchestrator's median divided by Docker's."""
    by_measure: dict[tuple[str, str], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if row["table"] == "costs":
            by_measure[row["measure"], row["unit"]][row["engine"]].extend(row["values"])
    lines = []
    for (measure, unit), by_engine in by_measure.items():
        ours, theirs = by_engine.get("orchestrator", []), by_engine.get("docker", [])
        ratio = "-"
        if ours and theirs and statistics.median(theirs):
            ratio = f"{statistics.median(ours) / statistics.median(theirs):.2f}"
        cells = {name: spread(by_engine.get(engine, []), "{:.2f}") for engine, name in ENGINE_NAMES.items()}
        lines.append({"measure": measure, "unit": unit, **cells, "ratio": ratio})
    return lines


def ports_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per route to a published port."""
    return [
        {
            "route": row["way"] + (", Docker's swarm mode" if row["engine"] == "docker" else ""),
            **{head: spread(row[key], form) for head, (key, form) in _PORTS.items()},
        }
        for row in rows
        if row["table"] == "ports"
    ]


_PORTS = {
    "requests per s": ("rate", "{:.0f}"),
    "p99 latency, ms": ("tail_ms", "{:.1f}"),
    "CPU per request, us": ("cpu_us", "{:.0f}"),
}


def shared_table(rows: Sequence[Row]) -> list[dict[str, str]]:
    """One line per server: its responses and losses with each connection-reuse setting."""
    by_server: dict[str, dict[str, list[Row]]] = defaultdict(lambda: defaultdict(list))
    for row in rows:
        if row["table"] == "shared":
            by_server[row["server"]][row["way"]].append(row)
    return [
        {"server": server, **{way: _answered(runs) for way, runs in by_way.items()}}
        for server, by_way in by_server.items()
    ]


def _answered(runs: Sequence[Row]) -> str:
    answered, lost = (spread([run[key] for run in runs], "{:.0f}") for key in ("answered", "lost"))
    return f"{answered}, {lost} lost"


def markdown(results: Mapping[str, Any]) -> str:
    """Render the sections of orchestrators.md that these results cover."""
    rows, machine = results["rows"], results["machine"]
    day = time.strftime("%Y-%m-%d", time.gmtime(results["created"]))
    setup = [machine["system"], docker_of(rows), f"{machine['processors']} CPUs", f"Python {machine['python']}"]
    text = [
        "# What an update loses, and what it costs",
        "",
        f"Measured on {day} with {', '.join(filter(None, setup))}.",
        f"Command: `{results['command']}`. Both orchestrators ran on the same nodes, in turn.",
        "",
        "- A cell with several runs shows min/median/max. No row with losses is omitted.",
        "- Without IPVS, Docker's mesh runs on [the stand-in](../../docs/reference/clusters.md#without-ipvs).",
        "- The load avoids a killed node, unlike in [the fault tests](README.md#faults).",
        "",
        *_section("The correctness matrix", _MATRIX_EXPLAINED, matrix_table(rows)),
        *(f"- {line}" for line in (*latency_differences(rows), *reasons(rows))),
        "",
        *_section("Faults", _FAULTS_EXPLAINED, fault_table(rows)),
        *_section("DNS during changes", _NAMES_EXPLAINED, names_table(rows)),
        *_section("Time and resource usage", _COST_EXPLAINED, cost_table(rows)),
        *_section("The HTTP ingress beside the mesh", _PORTS_EXPLAINED, ports_table(rows)),
        *_section("Shared connections", _SHARED_EXPLAINED, shared_table(rows)),
    ]
    return "\n".join(text).rstrip() + "\n"


def _merged_into(page: str, text: str) -> str:
    """Replace the page's sections that `text` has, and keep the others. The title of `text` heads a section too."""
    for section in text.removeprefix("# ").split("\n## "):
        title, _, content = section.partition("\n")
        page = replace_section(page, title, content.strip() + "\n")
    return page


def _section(title: str, explained: str, lines: Sequence[Mapping[str, str]]) -> list[str]:
    """Render a heading, its explanation and its table, or nothing if there are no measurements."""
    if not lines:
        return []
    return [f"## {title}", "", explained, "", narrow_table_of(lines), ""]


_MATRIX_EXPLAINED = """\
Downtime is the longest time between two successful responses, so slow responses raise it without a loss. The p99
latencies are within a tenth of each other, unless noted below."""

_FAULTS_EXPLAINED = """\
`detected`: the managers mark the node as down, or elect a new leader. `excluded`: no other node routes requests to it.
`recovered`: all replicas run on the remaining nodes."""

_NAMES_EXPLAINED = """\
A task on every node queries DNS 20 times per second for a service with `--endpoint-mode dnsrr`, whose tasks exit at
once when they are stopped.

- `stale`: responses that pointed to a stopped container within their TTL. `stale s` is how long a client that honours
  the TTL could use them, summed over all nodes.
- `warning`: the shortest time from a container's last listing until it stopped, which is negative after a crash. Only
  this matters to a client that resolves the name for each connection.
- `settled`: the time until every node resolves exactly the running tasks. `unsettled` counts runs that never did."""

_COST_EXPLAINED = """\
`ratio` is the median of `swarmd` divided by Docker's. `swarmd` runs beside `dockerd`, and its managers exchange four
heartbeats per second. Unlike Docker's, its leader confirms its leadership before each list, so no read is stale."""

_PORTS_EXPLAINED = """\
One client sends requests over 16 keep-alive connections for 4 s to one task that responds immediately. Each route runs
three times, interleaved. CPU is the total of the client and all four nodes."""

_SHARED_EXPLAINED = """\
Some servers handle the idle connections of `swarm.ingress.reuse=safe` badly. Ten clients sent them requests of 5 ms for
5 s. Cells count the responses."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Read a run's rows and write its results to the same directory. Return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.results", description="Render a benchmark run.")
    parser.add_argument("directory", type=Path, help="report directory of the run")
    parser.add_argument("--write", type=Path, metavar="FILE", help="also merge the Markdown into this file")
    parser.add_argument("--command", default="make bench-publish", help="command to credit for the run")
    options = parser.parse_args(arguments)
    try:
        rows = read_rows(options.directory)
    except (OSError, ValueError) as error:
        print(f"no results of a run in {options.directory}: {error}", file=sys.stderr)  # noqa: T201
        return 1
    results = collected(rows, options.command, time.time())
    text = markdown(results)
    (options.directory / "results.json").write_text(json.dumps(results, indent=1) + "\n", encoding="utf-8")
    (options.directory / "results.html").write_text(heat_map(rows), encoding="utf-8")
    (options.directory / "RESULTS.md").write_text(text, encoding="utf-8")
    if options.write is not None:
        page = options.write.read_text(encoding="utf-8") if options.write.exists() else ""
        options.write.write_text(_merged_into(page, text), encoding="utf-8")
    print(text)  # noqa: T201
    return 0


if __name__ == "__main__":
    sys.exit(main())
