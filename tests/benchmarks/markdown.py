"""The tables, cells and sections that the benchmarks' pages share."""

from __future__ import annotations

import itertools
import statistics
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence

from tabulate import tabulate

from pytest_swarm.options import ENGINE_NAMES


def table_of(lines: Sequence[Mapping[str, str]]) -> str:
    """Format the lines as a Markdown table."""
    if lines and "engine" in lines[0]:
        lines = _paired(lines)
    return tabulate(lines, headers={"engine": "orchestrator"}, tablefmt="github", disable_numparse=True)


def _paired(lines: Sequence[Mapping[str, str]]) -> list[dict[str, str]]:
    """Put the lines of each case together, and name it once. The columns before `engine` are its name."""
    heads = list(itertools.takewhile(lambda head: head != "engine", lines[0]))
    cases: dict[tuple[str, ...], list[dict[str, str]]] = defaultdict(list)
    for line in lines:
        case = cases[tuple(line[head] for head in heads)]
        repeated = dict.fromkeys(heads, "") if case else {}
        case.append({**line, **repeated, "engine": ENGINE_NAMES[line["engine"]]})
    return [line for case in cases.values() for line in case]


def narrow_table_of(lines: Sequence[Mapping[str, str]]) -> str:
    """Format the lines as a table. A column with the same value in every line is stated once, below it."""
    if len(lines) < 2:
        return table_of(lines)
    constant = {head: cell for head, cell in lines[0].items() if all(line[head] == cell for line in lines)}
    constant.pop("engine", None)
    table = table_of([{head: cell for head, cell in line.items() if head not in constant} for line in lines])
    if not constant:
        return table
    return (
        f"{table}\n\nConstant columns are omitted: "
        + ", ".join(f"`{head}` {cell}" for head, cell in constant.items())
        + "."
    )


def spread(values: Sequence[float], form: str) -> str:
    """Format a single value, or several as "min/median/max"."""
    if not values:
        return "-"
    if len(set(values)) == 1:
        return form.format(values[0])
    return "/".join(form.format(value) for value in (min(values), statistics.median(values), max(values)))


def with_failures(lost: str, failures: Counter[str]) -> str:
    """Append how the requests failed to a cell that counts them."""
    counts = (+failures).most_common()
    if not counts:
        return lost
    if len(counts) == 1:
        return f"{lost}: {counts[0][0]}"
    return f"{lost}: " + ", ".join(f"{count} {name}" for name, count in counts)


def replace_section(page: str, title: str, content: str) -> str:
    """Replace the content under this heading. A new heading is appended."""
    before, heading, rest = page.partition(f"\n## {title}\n")
    _, next_heading, others = rest.partition("\n## ")
    return f"{before if heading else before.rstrip() + chr(10)}\n## {title}\n\n{content}{next_heading}{others}"
