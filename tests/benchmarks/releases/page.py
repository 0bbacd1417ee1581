"""Renders docs/benchmarks/releases.md from the stored results. Pure."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from tabulate import tabulate

from tests.benchmarks.releases.machines import describe_machines
from tests.benchmarks.releases.pairs import PAIRS, Pair
from tests.benchmarks.releases.results import Break, Check, Measured
from tests.benchmarks.releases.scoring import Score, score
from tests.benchmarks.results import spread

ENGINES = {"compose": "`skew`", "orchestrator": "`check`", "docker": "`check --engine docker`"}
Mode = tuple[str, bool]
"""An engine, and whether the check had a recording."""
_GROUPS = {False: "Applications that the check was developed on", True: "Applications that it was not developed on"}
_VERDICT_LINES = 12
_BREAKS_SHOWN = 5
_EXCEPTION_CHARACTERS = 130


def page_of(results: Mapping[str, Measured]) -> str:
    """Render the pairs whose truth is known."""
    known = {PAIRS[name]: measured for name, measured in results.items() if measured.truth is not None}
    checks = [check for measured in known.values() for check in measured.checks]
    dates = sorted({check.date for check in checks})
    period = " to ".join(dict.fromkeys(dates[:1] + dates[-1:]))
    machines = describe_machines([check.machine for check in checks])
    applications = [
        {"application": f"[{each.title}](../../tests/benchmarks/releases/applications/{each.name}/compose.yml)", "stack": each.stack}
        for each in dict.fromkeys(pair.application for pair in known)
    ]
    return _PAGE.format(
        measured=f"Measured {period} on {machines}" if checks else "No check has been run yet.",
        results="".join(
            _section(title, own)
            for is_held_out, title in _GROUPS.items()
            if (own := {pair: each for pair, each in known.items() if pair.application.is_held_out is is_held_out})
        ),
        applications=_table(applications),
        details="\n\n".join("\n".join(_details(pair, measured)) for pair, measured in known.items()),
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
        "release": _title(pair),
        "truth": "breaks" if measured.truth else "safe",
        **{_name(mode): _cell(_scores(measured, *mode)) for mode in modes},
        "routes": spread([check.routes for check in measured.checks if check.routes], "{:.0f}"),
        "seconds": ", ".join(_median([check.seconds for check in _checks(measured, *mode)]) or "-" for mode in modes),
    }


def _cell(counts: Counter[Score]) -> str:
    if counts.total() == 1:
        return str(next(iter(counts)))
    return ", ".join(f"{each} ({count})" for each, count in counts.most_common()) or "not run"


def _details(pair: Pair, measured: Measured) -> Iterator[str]:
    truth = measured.truth or []
    result = "What breaks:" if truth else "The truth script saw no failure."
    yield f"### {_title(pair)}\n\nThe release {pair.change}. {result}"
    if truth:
        yield "\n" + _table([_break_row(each) for each in truth[:_BREAKS_SHOWN]])
    if len(truth) > _BREAKS_SHOWN:
        yield f"\n[{len(truth) - _BREAKS_SHOWN} more](../../tests/benchmarks/releases/measured/{pair.name}.json) are not shown."
    examples = {(check.engine, check.recorded, score(truth, check)): check for check in measured.checks}
    for (engine, recorded, result), check in sorted(examples.items()):
        if result is not Score.PASSED:
            shown = "\n".join((check.output or check.verdict).splitlines()[:_VERDICT_LINES]).rstrip()
            yield f"\n{_name((engine, recorded))}, {result}:\n\n```text\n{shown}\n```"


def _break_row(real: Break) -> dict[str, str]:
    exception = real.exception[:_EXCEPTION_CHARACTERS].replace("|", r"\|").replace("`", "'")
    return {
        "what": f"`{real.what}`",
        "version": real.where,
        "status": str(real.status or ""),
        "exception": exception and f"`{exception}`",
    }


def _checks(measured: Measured, engine: str, recorded: bool) -> list[Check]:
    return [check for check in measured.checks if (check.engine, check.recorded) == (engine, recorded)]


def _scores(measured: Measured, engine: str, recorded: bool) -> Counter[Score]:
    return Counter(score(measured.truth or (), check) for check in _checks(measured, engine, recorded))


def _title(pair: Pair) -> str:
    return f"{pair.application.title} {pair.old} to {pair.new}"


def _median(values: Sequence[float]) -> str:
    return f"{statistics.median(values):.0f}" if values else ""


def _table(rows: Sequence[Mapping[str, str]]) -> str:
    return tabulate(rows, headers="keys", tablefmt="github", disable_numparse=True)


_PAGE = """\
# Real releases

Whether `swarm-rollout skew` finds the releases of real applications that break the version beside them, without being
told where. These checks use our browser walk or our own tests. On work that it had not seen, the check
[did worse](../version-skew.md#misses-and-false-alarms).

{measured}
Command: `make bench-releases`; `python -m tests.benchmarks.releases --help` shows how to run a part.

Each pair is checked with `swarm-rollout skew compose.yml --image NEW`: a site with `--explore --login`, and an API with
`--run` and its end-to-end tests. `--engine orchestrator` repeats that with `check --rollback --nodes 2`.

{results}## How to read the results

| result | meaning |
|---|---|
| found | the check failed, and named a request or quoted an exception that the truth script also saw |
| schema warning only | the check passed, and warned of a schema change; this counts as a miss |
| missed | the check passed, though the release breaks |
| failed without naming the break | the check failed, for example on lost requests; this counts as a miss |
| passed | the check passed a safe release |
| lost requests | the check of a safe release failed on requests that the update lost, and did not blame a version |
| false alarm | the check blamed a safe release for a failed route, service, request or update |
| no result | the run was unproven or invalid, or the check itself failed |

Numbers in parentheses count runs. Seconds are medians, one for each command, and routes are min/median/max: a run with
few routes proves little. Each verdict below is cut after twelve lines.

## The applications

{applications}

Images are built from pinned packages of PyPI, conda-forge and Debian, whose mirrors drop superseded versions in time.
The compose files, settings and end-to-end tests were written for this benchmark, by the same author as the truth
scripts. The pairs were chosen by their migrations, so breaking releases are more frequent here than in practice. The
check was improved wherever it missed a break in the first group of applications, so the second group, with the result
of its first run, says more about your application. "Found" flatters it there. In django-helpdesk 2.6.0, the check found
only missing assets, and merely warned of the required column that breaks a form which the explorer did not reach.
Optuna Dashboard's script failed behind the recording proxy, a fault that is now fixed, so its API was not tested.

The false alarm of `check` in Wagtail 6.3.8 comes from two errors that the old version shows too, with some generated
data only: adding a collection violates a unique constraint, and the editor failed once under load. In I Hate Money
7.0.1, both commands miss that the old version cannot verify the new password hashes, so they call the rollout safe:
the explorer creates a project, but never logs in with that project's password.

On the overloaded machine, several safe releases got a warning that requests stalled during the migration.

## The ground truth

[A separate script](../../tests/benchmarks/releases/truth.py) uses plain Docker and HTTP requests, written with knowledge of each migration. It
starts the old version, migrates, and starts the new version beside it. It then uses each version alone, uses each on
what the other wrote or served, and starts the old version again. "Safe" means only that none of this failed: the
replay found the break of I Hate Money 7.2.1 first, and the script was then extended to confirm it.

{details}
"""
