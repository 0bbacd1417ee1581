"""Rewrites the tables of docs/benchmarks/shutdown.md from the rows of `make bench-shutdown`."""

from __future__ import annotations

import collections
import json
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.benchmarks.markdown import table_of
from tests.benchmarks.shutdown.cases import CASES, VARIANTS
from tests.benchmarks.shutdown.programs import PROGRAMS

PAGE = Path(__file__).parents[3] / "docs/benchmarks/shutdown.md"
_FIXES = {"command": "wrapper", "stop_signal": "signal"}
Row = dict[str, Any]


def _matching(rows: Sequence[Row], **wanted: str) -> list[Row]:
    return [row for row in rows if wanted.items() <= row.items()]


def _verdicts(rows: Sequence[Row]) -> str:
    counts = collections.Counter(verdict for row in rows for verdict in row.get("verdicts", ()))
    return ", ".join(f"{verdict} {count}" for verdict, count in counts.most_common()) or "-"


def _fix(rows: Sequence[Row]) -> str:
    for row in rows:
        if "fix" in row:
            kind = " and ".join(_FIXES[keyword] for keyword in row["fix"] if keyword in _FIXES) or "none"
            return f"{kind}: {row['truth_after_fix']}, {row['verdict_after_fix']}"
    return ""


def _programs(rows: Sequence[Row]) -> Iterator[dict[str, str]]:
    for name, program in sorted(PROGRAMS.items()):
        own = _matching(rows, program=name)
        yield {
            "program": f"{program.title} {program.version}{' †' * program.seen}{' ‡' * program.held_out}",
            "language": program.language,
            "truth": "loses busy clients" if program.loses_busy_clients else program.truth,
            "verdicts": _verdicts(own),
            "after the fix": _fix(own),
        }


def _servers(rows: Sequence[Row]) -> Iterator[dict[str, str]]:
    for name, case in CASES.items():
        verdicts = {variant: _verdicts(_matching(rows, server=name, variant=variant)) for variant in VARIANTS}
        yield {"server": case.server, "language": case.language, **verdicts}


def _with_table(page: str, first_column: str, lines: Iterator[dict[str, str]]) -> str:
    table = table_of(list(lines)) + "\n"
    return re.sub(rf"^\| {first_column} +\|.*\n(\|.*\n)*", lambda _: table, page, count=1, flags=re.MULTILINE)


def main(folder: Path) -> None:
    rows = [json.loads(line) for line in (folder / "rows.jsonl").read_text().splitlines()]
    page = _with_table(PAGE.read_text("utf-8"), "program", _programs(rows))
    PAGE.write_text(_with_table(page, "server", _servers(rows)), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
