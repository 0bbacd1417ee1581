"""What a process does in a load. The master and the workers in `distributed/` divide this role between them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import gevent
from locust.runners import Runner

from swarm_loadgen import patches
from swarm_loadgen.http_client import Moment
from swarm_loadgen.record_files import RecordFile, RecordSink, RequestBudget, write_summary
from swarm_loadgen.share import WHOLE
from swarm_loadgen.targets import Pace

CSV_SECONDS = 0.25


class Role:
    """The only process of a load: it sends all requests, and writes the results."""

    sends_requests = True
    writes_results = True
    """Such a process also probes the control target, and holds the WebSockets and streams."""

    def __init__(self) -> None:
        self.share = WHOLE
        self.on_stream: Callable[[], None] | None = None
        """Called once, when a response turns out to be an endless stream."""

    def attach(self, runner: Runner) -> None:
        """Prepare this process before Locust starts the test."""

    def budget(self, requests: int | None) -> RequestBudget:
        """Return this process's part of the load's requests."""
        return RequestBudget(requests if self.sends_requests else 0, self.share)

    def open_records(self, path: Path) -> RecordSink:
        return RecordFile(path)

    def first_due(self, pace: Pace) -> Moment:
        """Return when this process starts its part of an open load."""
        return Moment.now()

    def next_due(self, due: Moment, interval: float) -> Moment:
        return due.after(interval)

    def report_stream(self) -> None:
        on_stream = self.on_stream
        self.on_stream = None
        if on_stream is not None:
            on_stream()

    def wait_for_workers(self) -> None:
        """Wait until the requests of all other processes have ended."""

    def report(self, results: Path, summary: dict[str, object]) -> None:
        """Report that every request of this process is recorded."""
        write_summary(results, summary)

    def quit(self, runner: Runner) -> None:
        # Locust's CSV needs time for the last figures.
        gevent.sleep(2 * CSV_SECONDS)
        runner.quit()


def write_csv_often() -> None:
    """By default, Locust writes its CSV once a second, and not at the end. This is its documented setting."""
    patches.CSV_INTERVAL.replace(lambda _: CSV_SECONDS)
