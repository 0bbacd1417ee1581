"""Marks the changes and faults of a run in Locust's own HTML report, after Locust has written it.

The report has no annotations: its `markers` need a part of ECharts that it does not bundle. But it draws any series of
its history. So a script adds the marks to the history, and their series join the list of the first chart.
"""

from __future__ import annotations

import html
import json
import math
import time
from collections.abc import Sequence
from pathlib import Path

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.runtime.host.writable import write_atomically

REPORT_FILE = "locust.html"

_FAILURE_SERIES = '{name:"Failures/s",key:"currentFailPerSec"}'
# Locust's code is a module, so it runs after this script.
_SCRIPT = """<script>
window.swarmMarks = %s;
window.swarmSeries = [];
{
  const history = window.templateArgs.history;
  const times = history.map((entry) => Date.parse(entry.time));
  const clipped = (time) => Math.min(Math.max(time ?? Infinity, times[0]), times.at(-1));
  const peak = history.reduce((highest, entry) => Math.max(highest, entry.current_rps[1]), 1);
  for (const [index, mark] of times.length ? window.swarmMarks.entries() : []) {
    const { name, key, color } = mark.series;
    if (!window.swarmSeries.some((series) => series.key === key)) {
      const look = { color, lineStyle: { width: 1 }, areaStyle: { opacity: 0.15 }, tooltip: { show: false } };
      window.swarmSeries.push({ name, key, ...look });
    }
    // Each mark is a box above the rates. Different heights keep the labels of neighbours apart.
    const top = peak * (1.05 + 0.2 * (index %% 3));
    const [left, right] = [clipped(mark.started), clipped(mark.finished)];
    const label = { show: true, formatter: mark.label, position: [2, -12], color };
    const corners = [[left, 0], { value: [left, top], label }, [right, top], [right, 0], [right, null]];
    history.push(...corners.map((corner) => ({ [key]: corner })));
  }
}
</script>
"""
_CHANGES = {"name": "Changes", "key": "swarmChanges", "color": "#5b6474"}
_FAULTS = {"name": "Faults", "key": "swarmFaults", "color": "#c9252b"}
_LIST = '<p style="max-width: 1200px; margin: 1rem auto 0; padding: 0 24px"><b>Changes and faults:</b> %s</p>\n'


def mark_report(results: Path, operations: Sequence[Operation]) -> None:
    """Rewrite the report in a load's folder. A load that was cut short has none."""
    path = results / REPORT_FILE
    if operations and path.exists():
        write_atomically(path, with_marks(path.read_text(encoding="utf-8", errors="replace"), operations))


def with_marks(page: str, operations: Sequence[Operation]) -> str:
    """Return the page with a list of the operations, and a labelled box for each in the chart of the rates."""
    ordered = sorted(operations, key=lambda operation: operation.started)
    listed = _LIST % html.escape("; ".join(map(_described, ordered)))
    # Locust's data cannot contain these tags, because its JSON escapes angle brackets.
    head, body_tag, body = page.rpartition("<body>")
    if not body_tag:  # Locust was stopped while it wrote the page
        return page
    if _FAILURE_SERIES not in head:  # another version of Locust
        return head + body_tag + listed + body
    head = head.replace(_FAILURE_SERIES, f"{_FAILURE_SERIES},...window.swarmSeries")
    marks = json.dumps([_mark(operation) for operation in ordered]).replace("<", "\\u003c")
    return head + body_tag + listed + body.replace("</body>", f"{_SCRIPT % marks}</body>")


def _mark(operation: Operation) -> dict[str, object]:
    return {
        "label": operation.name,
        "series": _FAULTS if operation.is_fault else _CHANGES,
        "started": round(operation.started * 1000),
        "finished": round(operation.finished * 1000) if math.isfinite(operation.finished) else None,
    }


def _described(operation: Operation) -> str:
    began = time.strftime("%H:%M:%S UTC", time.gmtime(operation.started))
    lasted = f"for {operation.seconds:.1f} s" if math.isfinite(operation.seconds) else "until after the load"
    return f"{operation.name} from {began} {lasted}"
