"""Renders the losses of a benchmark run as an HTML heat map."""

from __future__ import annotations

import html
from collections.abc import Sequence

from pytest_swarm.options import ENGINE_NAMES
from tests.benchmarks.result_log import ENGINES, Row


def heat_map(rows: Sequence[Row]) -> str:
    """Render a self-contained page of scenarios by engines, coloured by the share of lost requests."""
    cells = [row for row in rows if row["table"] == "matrix" and "sent" in row]
    worst: dict[tuple[str, str], Row] = {}
    for row in cells:
        key = (row["scenario"], row["engine"])
        if key not in worst or row["lost"] > worst[key]["lost"]:
            worst[key] = row
    engines = [engine for engine in ENGINES if any(row["engine"] == engine for row in cells)]
    head = "".join(f"<th>{ENGINE_NAMES[engine]}</th>" for engine in engines)
    lines = []
    for scenario in dict.fromkeys(row["scenario"] for row in cells):
        line = "".join(_cell(worst.get((scenario, engine))) for engine in engines)
        lines.append(f"<tr><th>{html.escape(scenario)}</th>{line}</tr>")
    return f"""\
<!doctype html>
<meta charset="utf-8">
<title>Requests lost</title>
<style>td, th {{ padding: 0.2em 0.8em; text-align: left }} td {{ color: #000 }} body {{ font: 15px sans-serif }}</style>
<h1>Requests lost, the worst run of each cell</h1>
<table><tr><th></th>{head}</tr>
{chr(10).join(lines)}
</table>
"""


def _cell(row: Row | None) -> str:
    """Colour a cell green for no loss, and yellow to red for losses of up to 10 % or more."""
    if row is None:
        return "<td></td>"
    share = row["lost"] / max(row["sent"], 1)
    hue = 120 if not row["lost"] else 60 - 60 * min(10 * share, 1)
    return f'<td style="background: hsl({hue:.0f} 70% 65%)">{row["lost"]} of {row["sent"]}, {share:.2%}</td>'
