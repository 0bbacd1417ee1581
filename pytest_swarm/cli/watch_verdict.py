"""What a watched update came to, in a few lines, and as an exit status. Pure."""

from __future__ import annotations

import dataclasses
import re

from pytest_swarm.analysis import loss_groups, undo
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.kinds import format_times
from pytest_swarm.analysis.ledger import Ledger, share_bound
from pytest_swarm.analysis.resolution import milliseconds, resolution_line
from pytest_swarm.analysis.url_findings import CACHED, UNCHANGED, UNDER_WAY, Outage, WatchRun
from pytest_swarm.cli.client_lines import STREAMS, WEBSOCKETS, lines_of_clients, lines_of_held, lines_of_old_files
from pytest_swarm.cli.dialects import as_options
from swarm_loadgen.record import MISSING_FILE, MISSING_OLD_FILE

KEPT, LOST, UNPROVEN, INTERRUPTED = 0, 1, 6, 130
"""Exit statuses; all but the last are those of `check`."""
_WORDS = (
    (re.compile(r"^url (?=is|has)"), "the URL "),
    (re.compile(r"^path (?=is)"), "the URL's path "),
    (re.compile(r"path=, or url= if a proxy in front goes by the name"), "another URL"),
    (re.compile(r"scheme='(\w+)'"), r"\1:// in the URL"),
    (re.compile(r"\b(port|path|url)=(?![^\s,;)])"), "another URL"),
)
"""Keywords of `load(...)` for which the command has its URL."""
_ADVICE = {
    UNCHANGED: "if the deploy went on after the command, raise --after, such as to 60s",
    CACHED: "use a URL that is not cached, or reach the origin server with --connect-to",
    UNDER_WAY: "if the deploy still went on, raise --after, such as to 60s; if not, a server has kept the old version",
}
SURVIVED = "the deploy could not be ended before the undo, and may run as another user: check what is deployed"
_NO_ANSWER = "nothing was answered"
_NOTICED_SECONDS = 0.1
"""Nobody notices a shorter time without an answer, and a busy machine has many."""
_UPLOAD_BYTES = 100_000
_FAST_UPLOADS = "uploads ran at full speed: to see whether slow ones are cut off, add --limit-rate, such as 100k"
_UPDATES_FOR_TRUST = 10


@dataclasses.dataclass(frozen=True)
class CommandEnd:
    """How the command ended. An interrupted one has no status of its own that counts."""

    words: str
    status: int = 0
    was_interrupted: bool = False
    is_half_done: bool = False
    """Whether it was the command that was interrupted, and not the requests after it."""
    has_survived: bool = False
    """Whether a part of it still ran when the undo began."""


def in_its_words(text: str) -> str:
    """Say it with the options of `watch`, which has a URL for all that says where."""
    for words, instead in _WORDS:
        text = words.sub(instead, text)
    return as_options(text)


def status_of(run: WatchRun, end: CommandEnd, *, has_regressed: bool = False) -> int:
    """The command's own status if it failed; else what the run shows."""
    if end.was_interrupted:
        return INTERRUPTED
    if end.status:
        return end.status
    if run.undone:
        return LOST
    if run.violations or run.gaps:
        return UNPROVEN
    return LOST if run.broken or has_regressed else KEPT


def lines_of(run: WatchRun, end: CommandEnd) -> list[str]:
    """The verdict, when requests were lost and how, the longest gap, the times, and what a zero is worth."""
    ledger, began = run.ledger, run.update.started
    outage = run.outage
    lines = [_verdict(run, end) + _of_undo(run, end) + _of_outage(outage, run)]
    if not (end.status or end.was_interrupted):
        lines += [_ADVICE[gap] for gap in run.gaps if gap in _ADVICE]
        if UNCHANGED in run.gaps:
            named = f"all answers name version {', '.join(ledger.versions)}" if ledger.names_versions else ""
            lines[-1] += f"; {named or 'if not, name its version in a header X-Version'}"
            # No figure says anything of a deploy.
            return lines
    if run.cut_short and not end.was_interrupted:
        lines.append(f"only a part of the run was measured, with {ledger.lost} of {ledger.sent} lost")
    lines += undo.lines_of(run.undone, ledger, began) if run.undone else []
    if ledger.lost:
        lines.append("lost, with the time since the command began:")
        lines += [f"    {line}" for line in _losses(ledger, began)]
    lines += lines_of_clients(run.pages, began)
    lines += ledger.change_lines()
    lines += [f"over budget: {limit}" for limit in run.broken if limit.key != "lost"]
    is_expected = outage.is_open or outage.is_long or any(_NO_ANSWER in line for line in lines)
    if outage.seconds >= _NOTICED_SECONDS and not is_expected:
        since = _when(outage.started - began)
        lines.append(f"longest time without an answer: {_time(outage.seconds)}, from {since}")
    lines += [_of_files(run), *lines_of_old_files(run.files), *ledger.broken_links] if run.settings.assets else []
    lines += [*ledger.caveats, *_of_uploads(run)]
    for kind, held in ((WEBSOCKETS, ledger.websockets), (STREAMS, ledger.streams)):
        lines += [_of_held(kind, held), *lines_of_held(kind, held)] if held else []
    lines.append(_percentiles(ledger))
    if not (ledger.lost or run.undone or run.violations or run.gaps or end.status or end.was_interrupted):
        share = share_bound(_UPDATES_FOR_TRUST).replace("%", " %")
        lines += filter(None, [resolution_line(ledger)])
        lines.append(
            f"one update is one sample: after {_UPDATES_FOR_TRUST} without a loss, fewer than {share} lose any"
        )
    return lines


def lines_of_changes(run: WatchRun) -> list[str]:
    """What clients have noticed of a run that passed: even a quiet command prints this."""
    held = ((WEBSOCKETS, run.ledger.websockets), (STREAMS, run.ledger.streams))
    cuts = [_of_held(kind, each) for kind, each in held if each and each.cuts]
    return [*run.ledger.change_lines(), *cuts, *run.ledger.caveats, *_of_uploads(run)]


def _of_uploads(run: WatchRun) -> list[str]:
    """A deploy rarely meets an upload that takes milliseconds, and those of users take seconds."""
    is_fast = len(run.settings.body or b"") >= _UPLOAD_BYTES and not run.settings.body_seconds
    return [_FAST_UPLOADS] if is_fast and not run.ledger.lost else []


def _verdict(run: WatchRun, end: CommandEnd) -> str:
    seconds, so_far = f"{run.update.seconds:.1f} s", f"{run.ledger.lost} of {run.ledger.sent} lost so far"
    if end.was_interrupted:
        when = f"{seconds} after `{end.words}` began, which may be half done" if end.is_half_done else ""
        return f"{run.address}: interrupted {when or f'when `{end.words}` had ended'}: {so_far}"
    if end.status:
        failed = f"{run.address}: `{end.words}` failed with status {end.status} after {seconds}: {so_far}"
        return f"{failed}; {run.cut_short}" if run.cut_short else failed
    if run.undone:
        what = "broke its budget, and its undo failed" if run.undone.failure else "was undone"
        return f"{run.address}: `{end.words}` {what}: {in_its_words(run.verdict)}"
    if run.gaps or run.violations:
        return f"{run.address}, `{end.words}` in {seconds}: {in_its_words(run.verdict)}"
    if run.doubt:
        return f"{run.address}, `{end.words}` in {seconds}: {run.ledger.lost} of {run.ledger.sent} lost; {run.doubt}"
    return f"{run.address} was updated by `{end.words}` in {seconds}: {in_its_words(run.verdict)}"


def _of_undo(run: WatchRun, end: CommandEnd) -> str:
    """What the headline has not said of it yet."""
    parts = [SURVIVED] if end.has_survived else []
    if run.undone and (end.status or end.was_interrupted):
        parts.insert(0, f"its undo {run.undone.failure}" if run.undone.failure else "it was undone")
    return "".join(f"; {part}" for part in parts)


def _of_outage(outage: Outage, run: WatchRun) -> str:
    """What the headline has to say of it."""
    if outage.is_open:
        last = max((entry.record for entry in run.ledger.entries), key=lambda record: record.scheduled)
        what = "it was still not answering" if last.status is None else "it still gave no good answer"
        return f"; {what} when the run ended, after {_time(outage.seconds)}"
    if outage.is_long:
        return f"; {_NO_ANSWER} for {_time(outage.seconds)}, from {_when(outage.started - run.update.started)}"
    return ""


def _losses(ledger: Ledger, began: float) -> list[str]:
    """How requests were lost. Files that are gone for good are named in a line of their own, and may be many."""
    lines = loss_groups.lines_of((each for each in ledger.losses if each.record.error != MISSING_OLD_FILE), began)
    old_files = [each for each in ledger.losses if each.record.error == MISSING_OLD_FILE]
    return [*lines, f"{format_times(len(old_files))} {old_files[0].how}"] if old_files else lines


def _percentiles(ledger: Ledger) -> str:
    words = {"before": "before", "update": "during", "undo": "during the undo", "after": "after"}
    measured = {entry.phase.name for entry in ledger.entries}
    names = dict.fromkeys(phase.name for phase in ledger.phases if phase.name in measured)
    parts = [f"{_p99(ledger, name)} {words.get(name, name)}" for name in names]
    return f"p99: {', '.join(parts)}"


def _p99(ledger: Ledger, phase: str) -> str:
    value = ledger.percentile(99, phase)
    return "no answer" if value is None else _time(value)


def _of_files(run: WatchRun) -> str:
    """How many files the page named, and how many of the requests for them found none."""
    if not run.files:
        return "the page names no script, style or image of its own host"
    missing = sum(entry.record.error == MISSING_FILE for entry in run.files)
    files = len({entry.record.path for entry in run.files})
    return f"files that the page named: {files}, asked for {len(run.files)} times, missing {missing} times"


def _of_held(kind: str, held: WebSockets) -> str:
    """How many were kept, how the others were cut, and how long their clients were without one."""
    if not held.cuts:
        return f"all {held.clients} {kind} were kept"
    often = f" {len(held.cuts)} times" if len(held.cuts) > held.clients_cut else ""
    how = ", ".join(f"{count} {kind}" for kind, count in held.kinds.items())
    back = f"the longest time without one: {_time(held.longest_gap)}"
    away = f"; {held.away} had not come back in the end" if held.away else ""
    return f"{held.clients_cut} of {held.clients} {kind} were cut{often}: {how}; {back}{away}"


def _when(seconds: float) -> str:
    return f"{abs(seconds):.1f} s {'after' if round(seconds, 1) >= 0 else 'before'} the command began"


def _time(seconds: float) -> str:
    return milliseconds(seconds) if seconds < 1 else f"{seconds:.1f} s"
