"""Rewrites the tables of tests/benchmarks/shutdown/README.md from the rows of `make bench-shutdown`."""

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
from tests.benchmarks.shutdown.programs import APPLICATIONS, PROGRAMS

PAGE = Path(__file__).with_name("README.md")
Row = dict[str, Any]


def _matching(rows: Sequence[Row], **wanted: str) -> list[Row]:
    return [row for row in rows if wanted.items() <= row.items()]


def _verdicts(rows: Sequence[Row]) -> str:
    counts = collections.Counter(verdict for row in rows for verdict in row.get("verdicts", ()))
    return ", ".join(f"{verdict} {count}" for verdict, count in counts.most_common()) or "-"


def _fixes(rows: Sequence[Row]) -> Iterator[dict[str, str]]:
    for row in sorted((row for row in rows if "fix" in row), key=lambda row: row["program"]):
        yield {
            "faulty program": PROGRAMS[row["program"]].title,
            "verdict": row["verdict"],
            "fix": row["fix"],
            "before": f"{row['before']:.1f} s",
            "after": f"{row['after']:.1f} s" if "after" in row else "",
            "verdict after": row.get("verdict_after_fix", ""),
        }


def _applications(rows: Sequence[Row]) -> Iterator[dict[str, str]]:
    for name, program in APPLICATIONS.items():
        own = _matching(rows, application=name)
        yield {
            "application": f"{program.title} {program.version}",
            "language": program.language,
            "database": program.database,
            "route": f"`{program.path}`",
            "truth": program.truth,
            "verdicts": _verdicts(own),
            "waited at a database": str(sum(row["held"] for row in own)),
        }


def _programs(rows: Sequence[Row]) -> Iterator[dict[str, str]]:
    for name, program in sorted(PROGRAMS.items()):
        own = _matching(rows, program=name)
        yield {
            "program": f"{program.title} {program.version}{' †' * program.seen}{' ‡' * program.held_out}",
            "language": program.language,
            "truth": "loses busy clients" if program.loses_busy_clients else program.truth,
            "verdicts": _verdicts(own),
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
    page = _with_table(page, "application", _applications(rows))
    page = _with_table(page, "faulty program", _fixes(rows))
    PAGE.write_text(_with_table(page, "server", _servers(rows)), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
