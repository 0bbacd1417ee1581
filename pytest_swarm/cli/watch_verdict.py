"""Renders the result of `watch` for the terminal. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_swarm.analysis import loss_groups
from pytest_swarm.analysis.findings import Code, Severity
from pytest_swarm.analysis.kinds import format_times
from pytest_swarm.analysis.ledger import Ledger, share_bound
from pytest_swarm.analysis.outage import Outage, outage_of
from pytest_swarm.analysis.resolution import resolution_line
from pytest_swarm.analysis.url_findings import is_still_old_version
from pytest_swarm.cli.client_lines import asset_lines, format_duration, held_lines, keep_alive_lines
from pytest_swarm.measure.result import SURVIVED, Result, Status, Undo
from pytest_swarm.runtime.messages import Dialect
from swarm_loadgen.record import MISSING_OLD_ASSET

NAME_THE_VERSION = "let --undo name the version to restore, such as kubectl rollout undo --to-revision=N"
_ADVICE = {
    Code.NO_CHANGE_SEEN: "if the deploy continued after the command, raise --after, such as to 60s",
    Code.ONLY_CACHED: "use a URL that is not cached, or reach the origin server with --connect-to",
    Code.VERSIONS_STILL_MIXED: "if the deploy was still in progress, raise --after, such as to 60s; if not, a server "
    "has kept the old version",
}
_PHASES = {"update": "during", "undo": "during the undo"}
_NOTICEABLE_SECONDS = 0.1
"""Users do not notice a shorter downtime, and a busy machine causes many."""
_LARGE_UPLOAD_BYTES = 100_000
_DEPLOYS = 10  # the example sample size in the note "one deploy is one sample"
_RECOVERED_AFTER = 5
"""The service counts as recovered if this many requests succeeded after the last loss."""


def verdict_lines(result: Result, dialect: Dialect) -> list[str]:
    """Return the headline, followed by the details."""
    outage = outage_of(result.ledger, result.operations[0].started)
    headline = "; ".join([_headline(result, dialect), *_undo_clauses(result), *_outage_clauses(outage, result)])
    return [headline, *result.audits.lines(dialect), *_details(result, outage)]


def noticeable_changes(result: Result) -> list[str]:
    """Return the changes that clients could notice although the run passed. Even --quiet prints these."""
    ledger = result.ledger
    return [*ledger.change_lines(), *held_lines(ledger, only_cut=True), *ledger.caveats, *_upload_lines(result)]


def _headline(result: Result, dialect: Dialect) -> str:
    change, url, command = result.change, result.address, f"`{result.change.command}`"
    seconds, so_far = f"{result.operations[0].seconds:.1f} s", f"{result.ledger.lost} of {result.ledger.sent} lost"
    if change.was_interrupted:
        when = f"{seconds} after {command} began, which may be half done" if change.is_half_done else ""
        return f"{url}: interrupted {when or f'after {command} had ended'}: {so_far} so far"
    if change.exit_status:
        failed = f"{url}: {command} failed with status {change.exit_status} after {seconds}: {so_far} so far"
        return f"{failed}; {change.cut_short}" if change.cut_short else failed
    if change.undo:
        what = "broke its budget, and its undo failed" if change.undo.failure else "was undone"
        return f"{url}: {command} {what}: {result.verdict(dialect)}"
    if result.status in (Status.INVALID, Status.UNPROVEN):
        return f"{url}, {command} in {seconds}: {result.verdict(dialect)}"
    if caveats := [each.message.render(dialect) for each in result.findings if each.severity is Severity.CAVEAT]:
        return "; ".join([f"{url}, {command} in {seconds}: {so_far}", *caveats, *result.audits.headlines()])
    return f"{url} was updated by {command} in {seconds}: {result.verdict(dialect)}"


def _undo_clauses(result: Result) -> Iterator[str]:
    change = result.change
    if change.undo and (change.exit_status or change.was_interrupted):
        yield f"its undo {change.undo.failure}" if change.undo.failure else "it was undone"
    if change.has_survived:
        yield SURVIVED


def _outage_clauses(outage: Outage, result: Result) -> Iterator[str]:
    if outage.is_open:
        last = max((entry.record for entry in result.ledger.entries), key=lambda record: record.scheduled)
        what = "down" if last.status is None else "failing"
        yield f"the service was still {what} when the run ended, after {format_duration(outage.seconds)}"
    elif outage.is_long:
        yield _downtime(outage, result)


def _downtime(outage: Outage, result: Result) -> str:
    offset = outage.started - result.operations[0].started
    when = f"{abs(offset):.1f} s {'after' if round(offset, 1) >= 0 else 'before'} the command began"
    return f"downtime: {format_duration(outage.seconds)}, from {when}"


def _details(result: Result, outage: Outage) -> Iterator[str]:
    ledger, change, began = result.ledger, result.change, result.operations[0].started
    for finding in result.findings if not (change.exit_status or change.was_interrupted) else ():
        if finding.kind is Code.NO_CHANGE_SEEN:
            named = f"all responses name version {', '.join(ledger.versions)}" if ledger.names_versions else ""
            yield f"{_ADVICE[finding.kind]}; {named or 'if not, let the service send an X-Version header'}"
            # The figures say nothing about a deploy, but higher latency or a new value may be its only effect.
            yield from ledger.change_lines()
            return
        if finding.kind in _ADVICE:
            yield _ADVICE[finding.kind]
        elif finding.kind is Code.NOT_JUDGED and result.status is Status.UNPROVEN:
            yield str(finding)  # The headline of an unproven run has no caveats.
    if change.cut_short and not change.was_interrupted:
        yield f"only a part of the run was measured, with {ledger.lost} of {ledger.sent} lost"
    paths = {each.name for each in result.settings.routes} or {result.settings.shown_path}
    pages = [entry for entry in ledger.entries if entry.record.path in paths]
    if change.undo:
        was_early = is_still_old_version([entry.record for entry in pages], began, change.undo.started)
        yield from undo_lines(change.undo, ledger, began, was_early=was_early)
    if ledger.lost:
        yield "lost requests, with times since the command began:"
        yield from (f"    {line}" for line in _loss_lines(ledger, began))
    yield from keep_alive_lines(pages, began)
    yield from ledger.change_lines()
    yield from (f"over budget: {limit}" for limit in result.broken if limit.key != "lost")
    # At a low rate, the interval between two requests is no downtime.
    noticeable = max(_NOTICEABLE_SECONDS, 2 / (result.settings.rate or 1))
    if outage.seconds >= noticeable and not (outage.is_open or outage.is_long):
        yield _downtime(outage, result)
    if result.settings.assets:
        yield from asset_lines([entry for entry in ledger.entries if entry.record.path != result.settings.shown_path])
        yield from ledger.broken_links
    yield from (*ledger.caveats, *_upload_lines(result), *held_lines(ledger, only_cut=False))
    yield _latency_line(ledger)
    has_losses = ledger.lost or result.audits.headlines()
    if not (has_losses or change.was_interrupted) and result.status in (Status.PASSED, Status.OVER_BUDGET):
        yield from filter(None, [resolution_line(ledger)])
        share = share_bound(_DEPLOYS)
        yield f"one deploy is one sample: after {_DEPLOYS} without a loss, fewer than {share} of deploys lose requests"


def undo_lines(undo: Undo, ledger: Ledger, began: float, *, was_early: bool = False) -> Iterator[str]:
    """Describe when the budget broke, how the undo ended, and how long users were affected."""
    ran = f"{undo.finished - undo.started:.1f} s"
    what = f"{undo.failure} after {ran}" if undo.failure else f"ran for {ran}"
    limits = "; ".join(map(str, undo.broken))
    yield f"the budget broke {undo.broke - began:.1f} s after the command began ({limits}); `{undo.command}` {what}"
    if was_early:
        yield (
            "warning: no response had shown a new version yet. A rollback by one release may have replaced the good "
            f"one: check what is running, and {NAME_THE_VERSION}"
        )
    lost = [entry.record for entry in ledger.losses if entry.record.finished >= began]
    if not lost:
        return
    last_lost = max(each.scheduled for each in lost)
    later = [entry.record.finished for entry in ledger.entries if entry.record.scheduled > last_lost]
    if len(later) < _RECOVERED_AFTER:
        after = [entry for entry in ledger.entries if entry.record.scheduled >= undo.finished]
        if still := sum(entry.is_lost for entry in after):
            yield f"the service has not recovered: {still} of {len(after)} requests were lost after the undo"
        return
    recovered = min(later)
    seconds = recovered - max(min(each.scheduled for each in lost), began)
    was_over = recovered < undo.broke and max(each.finished for each in lost) < undo.broke
    when = "before" if was_over else f"{max(recovered - undo.broke, 0.0):.1f} s after"
    impact = f"users were affected for {seconds:.1f} s, with {len(lost) / seconds:.0f} requests lost per second"
    yield f"the service recovered {when} the budget broke; {impact}"


def _upload_lines(result: Result) -> Iterator[str]:
    """Suggest --limit-rate: a deploy rarely interrupts an upload of milliseconds, but real uploads take seconds."""
    settings = result.settings
    if len(settings.body or b"") >= _LARGE_UPLOAD_BYTES and not settings.body_seconds and not result.ledger.lost:
        yield "uploads ran at full speed: to see whether slow ones are cut off, add --limit-rate, such as 100k"


def _loss_lines(ledger: Ledger, began: float) -> list[str]:
    """Format the losses by group. All missing assets of the old version share one line, because there may be many."""
    lines = loss_groups.format_losses((each for each in ledger.losses if each.record.error != MISSING_OLD_ASSET), began)
    old_assets = [each for each in ledger.losses if each.record.error == MISSING_OLD_ASSET]
    return [*lines, f"{format_times(len(old_assets))} {old_assets[0].how}"] if old_assets else lines


def _latency_line(ledger: Ledger) -> str:
    measured = {entry.phase.name for entry in ledger.entries}
    p99 = {phase.name: ledger.percentile(99, phase.name) for phase in ledger.phases if phase.name in measured}
    times = {name: "no response" if value is None else format_duration(value) for name, value in p99.items()}
    return f"p99 latency: {', '.join(f'{time} {_PHASES.get(name, name)}' for name, time in times.items())}"
