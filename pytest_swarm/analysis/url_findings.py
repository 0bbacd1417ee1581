"""What a watched update came to: the same books as those of a load in a test, without a service or a cluster. Pure."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Sequence

from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.held_connections import WebSockets
from pytest_swarm.analysis.ledger import Ledger
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.analysis.result import RunResult
from pytest_swarm.analysis.undo import Undone
from pytest_swarm.analysis.version_evidence import ResponseHistory, have_all_reconnected
from pytest_swarm.load.settings import LoadSettings
from swarm_loadgen.record import ANSWERED, ClientRecord

UPDATE = "update"
UNCHANGED = "nothing was seen to change"
CACHED = "a cache served all responses since the command began"
UNDER_WAY = "answers still came from before and after the change when the run ended"
"""Gaps of a run that nobody could know before it."""
_HUNG_SECONDS = 1.0
_LONGER = 3.0
"""A service that answers seldom is silent before the command, too."""
_LAST_LOST = 3
"""So many lost requests in the end say that the service did not come back."""


@dataclasses.dataclass(kw_only=True, eq=False, repr=False)
class WatchRun(RunResult):
    """What an update behind an address came to. The reports read it as they read a `LoadRun`."""

    address: str
    """The URL, without its query."""
    settings: LoadSettings
    update: Operation
    undone: Undone | None = None
    cut_short: str = ""
    """Why the load ended before the run did, if it did."""
    name: str = "load1"
    location: tuple[str, int] = ("", 0)

    def doubt_without_change(self, records: Sequence[ClientRecord]) -> None:
        """Say so if the run has lost nothing only because nothing changed, or not yet.

        `records` are as the client wrote them.
        """
        began, finished = self.update.started, self.update.finished
        pages = [each for each in records if each.path == self.settings.shown_path]
        cuts = any(held is not None and held.cuts for held in (self.ledger.websockets, self.ledger.streams))
        if self.broken or self.gaps or self.violations:
            return
        answers = ResponseHistory(pages, began)
        if answers.are_mixed(finished):
            self.gaps = [UNDER_WAY]
            return
        if self.ledger.lost or cuts or self.outage.is_long:
            return
        has_changed = any(not each.is_of_data for each in self.ledger.changes) or answers.have_changed()
        version = answers.constant_version()
        if answers.were_cached() and not (has_changed or answers.say_something_else()):
            self.gaps = [CACHED]
        elif has_changed or self.update.replacements:
            self.doubt = f"all responses still name version {version}" if version else ""
        elif answers.say_something_else():
            self.doubt = "only the text of its answers was seen to change"
        elif not version and have_all_reconnected(pages, began):
            # A proxy that is reloaded does this, too, in front of the old code.
            self.doubt = "only its connections were seen to be replaced"
        else:
            self.gaps = [UNCHANGED]

    def note_early_undo(self) -> None:
        """Note it if the undo began while only the old version had responded, and still did."""
        if self.undone is None:
            return
        pages = [entry.record for entry in self.pages if entry.record.finished < self.undone.started]
        last = max(pages, key=lambda each: each.scheduled, default=None)
        answers = ResponseHistory(pages, self.update.started)
        if last and last.request_class == ANSWERED and not (answers.have_changed() or answers.say_something_else()):
            self.undone = dataclasses.replace(self.undone, was_early=True)

    @property
    def outage(self) -> Outage:
        """The longest time without a good answer since the command began."""
        return outage_of(self.ledger, self.update.started)

    @property
    def pages(self) -> Sequence[Entry]:
        """The requests for the URL itself."""
        return [entry for entry in self.ledger.entries if entry.record.path == self.settings.shown_path]

    @property
    def files(self) -> Sequence[Entry]:
        """Those for the files that it names."""
        return [entry for entry in self.ledger.entries if entry.record.path != self.settings.shown_path]

    @property
    def scenario(self) -> str:
        """Its name in reports and baselines, in the form of a test's."""
        return scenario_of(self.address)

    @property
    def operations(self) -> list[Operation]:
        return [self.update, *([self.undone.operation] if self.undone else [])]


def scenario_of(address: str) -> str:
    """Name the watch of an address as a test is named."""
    return f"watch::{address}"


def update_between(started: float, finished: float, records: Sequence[ClientRecord]) -> Operation:
    """The update. One that was over at once lasts until the next request was due: what it did shows only then."""
    following = min((each.scheduled for each in records if each.scheduled >= started), default=finished)
    return Operation(UPDATE, started, max(finished, following + 1e-6))


def as_sent(record: ClientRecord) -> ClientRecord:
    """Count a request's time from when it was sent, not from when it was due: only a busy machine lies between them.

    The machine of whoever deploys may build an image meanwhile. A visitor comes when the request goes out.
    """
    late = record.lateness
    return dataclasses.replace(
        record, scheduled=record.scheduled + late, started_monotonic=record.started_monotonic + late, lateness=0.0
    )


def without_versions(records: Sequence[ClientRecord]) -> Sequence[ClientRecord]:
    """Forget the versions if only some answers name one: an address may have begun to name them with this update."""
    if all(each.version is not None for each in records if each.request_class == ANSWERED):
        return records
    return [each if each.version is None else dataclasses.replace(each, version=None) for each in records]


def lost_before(ledger: Ledger, update: Operation) -> list[str]:
    """Say that an address loses requests without any update: then nobody can tell which the update lost."""
    before = [entry for entry in ledger.entries if entry.record.scheduled < update.started]
    lost = sum(entry.is_lost and entry.record.finished < update.started for entry in before)
    return [f"{lost} of {len(before)} requests were lost already before the command began"] if lost else []


def cut_before(kind: str, held: WebSockets | None, update: Operation) -> list[str]:
    """The same of WebSockets and streams: a server may cut them now and then by itself."""
    cut = len(held.cuts) - len(held.since(update.started).cuts) if held else 0
    return [f"{kind} were cut {cut} times already before the command began"] if cut else []


@dataclasses.dataclass(frozen=True)
class Outage:
    """The longest time without a good answer since the command began. Moments are seconds since the epoch."""

    started: float
    seconds: float
    is_long: bool
    """Whether it is long for this service, and somebody asked meanwhile."""
    is_open: bool
    """Whether it lasted until the run ended."""


def outage_of(ledger: Ledger, began: float) -> Outage:
    """Return the longest one. `began`: when the command did."""
    seconds, started = dataclasses.replace(ledger, untouched_until=began).longest_silence
    last = sorted(ledger.entries, key=lambda entry: entry.record.scheduled)[-_LAST_LOST:]
    if last and all(entry.is_lost for entry in last):
        answered = [entry.record.finished for entry in ledger.entries if entry.request_class == ANSWERED]
        since = max(answered, default=began)
        lasted = max(entry.record.finished for entry in ledger.entries) - since
        # Where requests are lost now and then, the last ones may be by chance, but not for longer than ever before.
        if since <= started or lasted >= _HUNG_SECONDS:
            return Outage(since, lasted, True, is_open=True)
    finished = started + seconds
    is_long = seconds >= max(_HUNG_SECONDS, _LONGER * _longest_before(ledger.entries, began)) and any(
        _common(each, started, finished) >= (0 if each.is_lost else seconds / 2) for each in ledger.entries
    )
    return Outage(started, seconds, is_long, is_open=False)


def _common(entry: Entry, started: float, finished: float) -> float:
    """How many seconds of this time the request waited."""
    return min(entry.record.finished, finished) - max(entry.record.scheduled, started)


def _longest_before(entries: Sequence[Entry], began: float) -> float:
    answered = sorted(each.record.finished for each in entries if each.request_class == ANSWERED)
    return max((later - earlier for earlier, later in itertools.pairwise(answered) if later < began), default=0.0)
