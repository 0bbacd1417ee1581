"""Writes the section of tests/benchmarks/mesh/README.md that compares the stand-in with real IPVS.

python -m tests.benchmarks.mesh.stand_in FOLDER
"""

from __future__ import annotations

import statistics
import sys
from pathlib import Path

from tests.benchmarks.markdown import replace_section, table_of
from tests.benchmarks.mesh.page import PAGE, measured_on
from tests.benchmarks.result_log import Row
from tests.benchmarks.results import docker_of, read_rows

TITLE = "The stand-in beside real IPVS"
MAX_DISAGREEMENTS = 1
EXPLAINED = """\
`make bench-stand-in` runs the planned changes on Docker's swarm mode, once with IPVS, and once on the same kernel with
IPVS switched off, which starts [the stand-in](../../../docs/reference/clusters.md#without-ipvs). Two runs agree if
both are valid, and either both lose nothing, or the largest share of their losses has the same cause."""


def main_cause(row: Row) -> str:
    """Return the cause of most of a run's losses, or "" if it lost nothing."""
    causes = row["causes"]
    return max(causes, key=causes.get, default="")


def agree(real: Row, stand_in: Row) -> bool:
    return real["valid"] and stand_in["valid"] and main_cause(real) == main_cause(stand_in)


def judgment(real: Row, stand_in: Row) -> str:
    if agree(real, stand_in):
        return "yes"
    return "**same result, but invalid**" if main_cause(real) == main_cause(stand_in) else "**no**"


def describe(row: Row) -> str:
    causes = ", ".join(f"{count} {cause}" for cause, count in row["causes"].items())
    text = f"{row['lost']} of {row['sent']}{'' if row['valid'] else ' (invalid)'}"
    return f"{text}: {causes}" if causes else text


def main(folder: Path) -> int:
    """Write the section, and return 1 if too many changes disagree."""
    real_rows = read_rows(folder / "ipvs")
    stand_in_rows = read_rows(folder / "nftables")
    assert not any("lag" in row for row in real_rows), "the kernel has no IPVS"
    by_scenario = {row["scenario"]: row for row in stand_in_rows}
    pairs = [(row, by_scenario[row["scenario"]]) for row in real_rows]
    lines = [
        {
            "scenario": real["scenario"],
            "lost with IPVS": describe(real),
            "lost with the stand-in": describe(stand_in),
            "agree": judgment(real, stand_in),
        }
        for real, stand_in in pairs
    ]
    agreeing = sum(agree(*pair) for pair in pairs)
    invalid = sum(not (real["valid"] and stand_in["valid"]) for real, stand_in in pairs)
    median = statistics.median(row["lag"]["median"] for row in stand_in_rows)
    longest = max(row["lag"]["max"] for row in stand_in_rows)
    result = (
        f"{agreeing} of {len(pairs)} agree, and {invalid} have an invalid run. On this slow kernel, the median of the "
        f"runs' median lags was {median:.3f} s, and the longest lag {longest:.3f} s."
    )
    content = f"{EXPLAINED} {measured_on(folder / 'ipvs', docker_of(real_rows))}\n\n{table_of(lines)}\n\n{result}\n"
    PAGE.write_text(replace_section(PAGE.read_text(encoding="utf-8"), TITLE, content), encoding="utf-8")
    return int(len(pairs) - agreeing > MAX_DISAGREEMENTS)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
