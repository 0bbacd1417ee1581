"""The load of `watch`: finds its rate, and judges its requests during and after the deploy."""

from __future__ import annotations

import contextlib
import dataclasses
import math
import secrets
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_swarm.analysis.budget import Budget, Verdict
from pytest_swarm.analysis.guards import Expectations, LoadOutput
from pytest_swarm.analysis.ledger import balance
from pytest_swarm.analysis.phases import Operation, Replacement, split_into_phases
from pytest_swarm.analysis.result import conclude
from pytest_swarm.analysis.undo import Undone, broken_in_the_end, broken_now
from pytest_swarm.analysis.url_findings import (
    WatchRun,
    as_sent,
    cut_before,
    lost_before,
    update_between,
    without_versions,
)
from pytest_swarm.cli.client_lines import KEPT_EVERY, STREAMS, WEBSOCKETS, HeldConnections
from pytest_swarm.cli.console import Console
from pytest_swarm.host.writable import write_atomically
from pytest_swarm.load import rate_selection
from pytest_swarm.load.generator import InvalidRun, LoadFailed, LoadGenerator
from pytest_swarm.load.host_target import HostTarget
from pytest_swarm.load.launcher import ProcessLauncher
from pytest_swarm.load.preconditions import describe_instability, loses_many, redirect_target, stable_since
from pytest_swarm.load.settings import LoadSettings
from pytest_swarm.load.url import read_url
from pytest_swarm.observers.container_events import ContainerEvents
from swarm_loadgen.config import HELD_CLIENTS, STREAMS_FILE, WEBSOCKETS_FILE, UrlClients
from swarm_loadgen.record import ClientRecord

_MEASURE_SECONDS = 2.0
_CALM_SECONDS = 1.0
_CALM_TRIES = 6


class Redirected(Exception):
    """The URL only leads to another `address`."""

    def __init__(self, address: str) -> None:
        super().__init__(address)
        self.address = address


@dataclasses.dataclass(frozen=True)
class Watched:
    """What is watched. Without a `rate` the address's own speed decides."""

    settings: LoadSettings
    """They have a URL."""
    command: Sequence[str]
    rate: float | None = None
    after: float = 5.0
    budget: Budget = dataclasses.field(default_factory=Budget)
    websocket: str = ""
    """The path that WebSockets are held to; empty for none."""
    websocket_message: str = ""
    """What each sends first."""
    websocket_heartbeat: str = ""
    """What each sends now and then."""
    undo: str = ""
    """What a shell runs if the budget breaks; empty for nothing."""

    @property
    def address(self) -> str:
        """The URL without its query, which may have a secret."""
        url = read_url(self.settings.url)
        return f"{url.scheme}://{url.host_header}{url.path.partition('?')[0]}"


class Watch:
    """One load on an address. `results` is the folder for its records."""

    def __init__(self, watched: Watched, results: Path, files: Path, console: Console) -> None:
        self._watched = watched
        self._console = console
        self._rate = watched.rate or rate_selection.FIRST_RATE
        self._rate_file = files / "rate"
        self._since = 0.0
        self.counted_until = math.inf
        """The verdict has the requests that are due between `_since` and this moment."""
        self._sent: list[ClientRecord] = []
        self._set_rate(self._rate)
        load_files = files / "load"
        place = watched.settings.destination
        assert place is not None
        self._settings = dataclasses.replace(watched.settings, rate=self._rate)
        target = HostTarget(place.host, place.port)
        self._containers = ContainerEvents(files / "containers.jsonl", target.address, place.port)
        self.traffic = LoadGenerator(
            target,
            ProcessLauncher(load_files, results, None),
            load_files,
            self._settings,
            f"watch-{secrets.token_hex(6)}",
            results,
            url_clients=UrlClients(
                str(self._rate_file),
                KEPT_EVERY,
                watched.websocket,
                watched.websocket_message,
                watched.websocket_heartbeat,
            ),
        )
        self._websockets = HeldConnections(WEBSOCKETS, results / WEBSOCKETS_FILE)
        self._streams = HeldConnections(STREAMS, results / STREAMS_FILE)

    def prepare(self) -> None:
        """Start the load, and measure the service before the deploy.

        Raises what `LoadGenerator` raises, Redirected, or InvalidRun if a run would prove nothing.
        """
        watched = self._watched
        self._console.progress("waiting for the first answers")
        self.traffic.start()
        if address := redirect_target(self._pages(), self._settings):
            raise Redirected(address)
        if watched.websocket:
            self._websockets.wait(watched.websocket)
        if self._streams.are_there:
            self._hold_streams()
        elif watched.rate is None:
            self._find_rate()
        else:
            time.sleep(_MEASURE_SECONDS)
        self._require_calm()
        self._containers.start()
        if failure := self.traffic.failure():
            raise LoadFailed(failure)
        self._console.progress.clear()

    def broken_now(self, update: Operation) -> list[Verdict]:
        """The limits that no later response can repair. Requests due after `counted_until` count, too."""
        records = self.traffic.reader.records()
        self._sent += map(as_sent, records[len(self._sent) :])
        counted = without_versions([each for each in self._sent if each.scheduled >= self._since])
        to_come = self._rate * max(update.finished + self._watched.after - time.time(), 0.0)
        return broken_now(self._watched.budget, counted, update, self.traffic.measured_until(), int(to_come))

    def broken_in_the_end(self, update: Operation) -> list[Verdict]:
        """The limits that the verdict would report as broken."""
        run = self._judge(self.traffic.account_so_far(), update.started, update.finished)
        return broken_in_the_end(self._watched.budget, run.ledger, update.started)

    def conclude(self, account: LoadOutput, update: Operation, undone: Undone | None, cut_short: str) -> WatchRun:
        """Judge the run; `cut_short` is the reason if the load ended too early."""
        run = self._judge(account, update.started, update.finished, self._containers.stop(), undone)
        if cut_short:
            # What the guards find, such as a phase without requests, only follows from it.
            run.cut_short, run.violations, run.gaps = cut_short, [cut_short], []
        return run

    def stop(self) -> None:
        """End the load, however far it has got."""
        self._containers.stop()
        self.traffic.stop()

    def _pages(self) -> list[ClientRecord]:
        """The requests so far for the URL itself."""
        return [each for each in self.traffic.reader.records() if each.path == self._settings.shown_path]

    def _hold_streams(self) -> None:
        """Wait until clients hold what has no end, and begin it no more often than it takes to see that one can."""
        path = self._settings.shown_path
        # The first answer was waited for alone.
        self._since = time.time()
        self._streams.wait(path)
        self._set_rate(self._watched.rate or rate_selection.STREAM_RATE)
        often = f"{self._rate:g} requests a second only begin it"
        self._console.note(f"note: {path} has no end: {HELD_CLIENTS} clients hold it, and {often}")
        time.sleep(_MEASURE_SECONDS)

    def _find_rate(self) -> None:
        """Try the rate that the first answers allow, and go back if the address does not take it well."""
        slowly = self._pages()
        rate = rate_selection.rate_for(slowly)
        tried_since = time.time()
        self._set_rate(rate)
        time.sleep(_MEASURE_SECONDS)
        if rate <= rate_selection.FIRST_RATE:
            return
        quickly = [each for each in self._pages() if each.scheduled >= tried_since]
        rate, reason = rate_selection.settle_rate(rate, slowly, quickly)
        if not reason:
            return
        self._console.note(f"note: {reason}: it gets {rate:.0f}, and short gaps are seen less often")
        self._set_rate(rate)
        time.sleep(_CALM_SECONDS)
        # What came of the attempt says nothing about the update.
        self._since = time.time()
        time.sleep(_MEASURE_SECONDS)

    def _require_calm(self) -> None:
        """Raise InvalidRun if the address loses requests without the command, which cannot be repeated at will."""
        for _ in range(_CALM_TRIES):
            calm = stable_since(self._pages())
            if calm is not None:
                self._since = max(self._since, calm)
                return
            # It may pass, as a start does.
            began = time.time()
            time.sleep(_MEASURE_SECONDS)
            if loses_many([each for each in self._pages() if each.scheduled >= began]):
                break
        raise InvalidRun(describe_instability(self._pages(), self._since))

    def slow_down_in_time(self) -> None:
        """Lower the rate of a run that has become long."""
        is_long = self.traffic.reader.counts().total() > rate_selection.MOST_REQUESTS
        if self._watched.rate is None and is_long and self._rate > rate_selection.FIRST_RATE:
            self._set_rate(rate_selection.FIRST_RATE)

    def _set_rate(self, rate: float) -> None:
        self._rate = rate
        write_atomically(self._rate_file, str(rate))

    def _counts(self, record: ClientRecord) -> bool:
        return self._since <= record.scheduled < self.counted_until

    def _judge(
        self,
        account: LoadOutput,
        began: float,
        finished: float,
        replaced: Sequence[Replacement] = (),
        undone: Undone | None = None,
    ) -> WatchRun:
        sent = [as_sent(each) for each in account.records if self._counts(each)]
        records = without_versions(sent)
        requested = account.requested - (len(account.records) - len(records))
        update = dataclasses.replace(update_between(began, finished, records), replacements=tuple(replaced))
        undone = undone and undone.until_asked(records)
        operations = [update, *([undone.operation] if undone else [])]
        ledger = balance(records, [], split_into_phases(*_span(records, update), operations), requested)
        before = lost_before(ledger, update)
        ended = _span(records, update)[1]
        websockets, streams = (
            each.read(ended).without_usual(began).since(self._since) if each.are_there else None
            for each in (self._websockets, self._streams)
        )
        before += [*cut_before(WEBSOCKETS, websockets, update), *cut_before(STREAMS, streams, update)]
        ledger = dataclasses.replace(
            ledger,
            websockets=websockets and websockets.since(update.started),
            streams=streams and streams.since(update.started),
            # Of an address, nobody knows another change than the command.
            untouched_until=began,
        )
        expected = Expectations(minimum_sent=1, versions=0, account=account)
        settings = dataclasses.replace(self._settings, rate=self._rate)
        run = WatchRun(address=self._watched.address, settings=settings, update=update, undone=undone, gaps=before)
        conclude(run, ledger, expected, self._watched.budget, ledger.broken_links)
        run.doubt_without_change(sent)
        run.note_early_undo()
        return run


@contextlib.contextmanager
def watching(watched: Watched, results: Path, console: Console) -> Iterator[Watch]:
    """A watch whose processes and files are gone in the end. Raises NoSuchHost."""
    with tempfile.TemporaryDirectory(prefix="swarm-watch-") as files:
        watch = Watch(watched, results, Path(files), console)
        try:
            yield watch
        finally:
            watch.stop()


def _span(records: Sequence[ClientRecord], update: Operation) -> tuple[float, float]:
    started = min((record.scheduled for record in records), default=update.started)
    return started, max((record.finished for record in records), default=update.finished)
