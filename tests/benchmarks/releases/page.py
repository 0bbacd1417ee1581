"""Renders tests/benchmarks/releases/README.md from the stored results. Pure."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Mapping, Sequence

from tabulate import tabulate

from tests.benchmarks.markdown import spread
from tests.benchmarks.releases.machines import describe_machines
from tests.benchmarks.releases.pairs import PAIRS, Pair
from tests.benchmarks.releases.results import Check, Measured
from tests.benchmarks.releases.scoring import Score, score

ENGINES = {"compose": "`skew`", "orchestrator": "`check`", "docker": "`check --engine docker`"}
Mode = tuple[str, bool]
"""An engine, and whether the check had a recording."""
_GROUPS = {False: "Applications that the check was developed on", True: "Applications that it was not developed on"}
_MEANINGS = {
    Score.FOUND: "the check failed, and named a request or an exception that the truth script also saw",
    Score.WARNED: "the check passed with a warning; this counts as a miss",
    Score.MISSED: "the check passed, though the release breaks",
    Score.OTHER_FAILURE: "the check failed, for example on lost requests; this counts as a miss",
    Score.LOST_REQUESTS: "the check of a safe release failed on requests that the update lost, and blamed no version",
    Score.FALSE_ALARM: "the check blamed a safe release for a failed route, service, request or update",
    Score.NO_RESULT: "the run was unproven or invalid, or the check itself failed",
}


def page_of(results: Mapping[str, Measured]) -> str:
    """Render the pairs whose truth is known."""
    known = {PAIRS[name]: measured for name, measured in results.items() if measured.truth is not None}
    checks = [check for measured in known.values() for check in measured.checks]
    dates = sorted({check.date for check in checks})
    period = " to ".join(dict.fromkeys(dates[:1] + dates[-1:]))
    machines = describe_machines([check.machine for check in checks])
    scores = {score(measured.truth or (), check) for measured in known.values() for check in measured.checks}
    return _PAGE.format(
        measured=f"Measured {period} on {machines}" if checks else "No check has been run yet.",
        results="".join(
            _section(title, own)
            for is_held_out, title in _GROUPS.items()
            if (own := {pair: each for pair, each in known.items() if pair.application.is_held_out is is_held_out})
        ),
        meanings="\n".join(f"- *{result}*: {meaning}." for result, meaning in _MEANINGS.items() if result in scores),
    )


def _section(title: str, known: Mapping[Pair, Measured]) -> str:
    modes = [(engine, recorded) for recorded in (True, False) for engine in ENGINES]
    modes = [mode for mode in modes if any(_checks(each, *mode) for each in known.values())]
    totals = "\n".join(f"- {_name(mode)}: {_totals(known, *mode)}" for mode in modes)
    return f"## {title}\n\n{totals}\n\n{_table([_row(pair, each, modes) for pair, each in known.items()])}\n\n"


def _name(mode: Mode) -> str:
    engine, recorded = mode
    return ENGINES[engine] + ("" if recorded else " on `/` alone")


def _totals(known: Mapping[Pair, Measured], engine: str, recorded: bool) -> str:
    scores = [(bool(each.truth), _scores(each, engine, recorded)) for each in known.values()]
    breaking = [counts for breaks, counts in scores if breaks and counts]
    safe = sum((counts for breaks, counts in scores if not breaks), Counter[Score]())
    found = sum(set(counts) == {Score.FOUND} for counts in breaking)
    return (
        f"found {found} of {len(breaking)} breaking releases; "
        f"false alarms in {safe[Score.FALSE_ALARM]} of {safe.total()} runs of safe releases."
    )


def _row(pair: Pair, measured: Measured, modes: Sequence[Mode]) -> dict[str, str]:
    return {
        "release": f"[{pair.application.title} {pair.old} to {pair.new}](measured/{pair.name}.json)",
        "change": pair.change,
        "truth": "breaks" if measured.truth else "safe",
        **{_name(mode): _cell(_scores(measured, *mode)) for mode in modes},
        "routes": spread([check.routes for check in measured.checks if check.routes], "{:.0f}"),
        "seconds": ", ".join(_median([check.seconds for check in _checks(measured, *mode)]) or "-" for mode in modes),
    }


def _cell(counts: Counter[Score]) -> str:
    if counts.total() == 1:
        return str(next(iter(counts)))
    return ", ".join(f"{each} ({count})" for each, count in counts.most_common()) or "not run"


def _checks(measured: Measured, engine: str, recorded: bool) -> list[Check]:
    return [check for check in measured.checks if (check.engine, check.recorded) == (engine, recorded)]


def _scores(measured: Measured, engine: str, recorded: bool) -> Counter[Score]:
    return Counter(score(measured.truth or (), check) for check in _checks(measured, engine, recorded))


def _median(values: Sequence[float]) -> str:
    return f"{statistics.median(values):.0f}" if values else ""


def _table(rows: Sequence[Mapping[str, str]]) -> str:
    return tabulate(rows, headers="keys", tablefmt="github", disable_numparse=True)


_PAGE = """\
# Real releases

{measured}
Command: `make bench-releases`; `python -m tests.benchmarks.releases --help` shows how to run a part.

Each pair is checked with `skew compose.yml --image NEW`, and with `check --rollback --nodes 2`: a site with
`--explore --login`, and an API with `--run` and our end-to-end tests.
Seconds are medians, one for each command, and routes are min/median/max: a run with few routes proves little.

{meanings}

{results}## Caveats

- Only the second group estimates the accuracy on an unseen application.
- "Found" flatters it. In django-helpdesk 2.6.0, it merely warned of the required column, and blamed stored data for an
  old form that the new version rejects. In I Hate Money 7.0.1, **both commands call the rollout safe**, although the
  old version cannot verify the new password hashes: the explorer never logs in with a password that it created.
- The false alarm in Wagtail 6.3.8 comes from two errors that the old version shows too, with some generated data only.
  On an overloaded machine, a safe release can get a warning that requests stalled during the migration.
- The pairs were chosen by their migrations, so breaking releases are more frequent here than in practice.
- One model, which knew each migration, wrote the Compose files, the tests and
  [the truth script](truth.py). "Safe" means only that each version worked alone and on
  what the other wrote or served, and that the old one restarted. The script can miss a break.
- [The applications](applications) are built from pinned packages of PyPI, conda-forge
  and Debian, whose mirrors drop superseded versions in time.
"""
