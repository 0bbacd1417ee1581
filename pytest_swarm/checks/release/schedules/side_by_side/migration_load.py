"""Sends some recorded routes while a migration runs, to find the requests that wait for its locks."""

from __future__ import annotations

import contextlib
import itertools
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus

from pytest_swarm.analysis.audits.release.acceptance import AcceptanceAudit
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.causes import LossCause
from pytest_swarm.analysis.entry import Entry
from pytest_swarm.analysis.ledger import Ledger, balance
from pytest_swarm.analysis.load_settings.routes import RouteSettings
from pytest_swarm.analysis.operation_kinds import OperationKind
from pytest_swarm.analysis.phases import Operation, split_into_phases
from pytest_swarm.checks.release.probes.replay.markers import new_marker
from pytest_swarm.checks.release.probes.replay.replayer import Send
from pytest_swarm.runtime import clock
from pytest_swarm.stack.client.messages import Request
from pytest_swarm.stack.client.transport import TIMEOUT_SECONDS
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.record import ANSWERED, CLOSED_EARLY, HTTP_ERROR, TIMED_OUT, ClientRecord

_MAX_ROUTES = 6
"""The limit for reads, and separately for writes. More routes would overload small applications."""
_INTERVAL_SECONDS = 2.0


class MigrationLoad:
    def __init__(self, old: Send, routes: Sequence[RouteSettings]) -> None:
        reads = [route for route in dict.fromkeys(routes) if route.method in SAFE_METHODS]
        writes = [route for route in dict.fromkeys(routes) if route.method not in SAFE_METHODS]
        self._routes = writes[:_MAX_ROUTES] + reads[:_MAX_ROUTES]
        self._old = old
        self._records: list[ClientRecord] = []
        self._numbers = itertools.count(1)
        self._periods: list[Operation] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Send each route once, and then repeat the successful ones until the block ends."""
        self._records = [record for record in map(self._send, self._routes) if record.request_class == ANSWERED]
        usable = {(record.method, record.path) for record in self._records}
        routes = [route for route in self._routes if (route.method, route.name) in usable]
        has_ended = threading.Event()

        def repeat(position: int) -> None:
            pause = _INTERVAL_SECONDS * (position + 1) / len(routes)
            while not has_ended.wait(pause):
                self._records.append(self._send(routes[position]))
                pause = _INTERVAL_SECONDS

        started = clock.now()
        with ThreadPoolExecutor(len(routes) or 1, "migration-load") as threads:
            try:
                threads.map(repeat, range(len(routes)))
                yield
            finally:
                has_ended.set()
                self._periods = [Operation.of(OperationKind.MIGRATION, started, clock.now())]

    def ledger(self, operations: Sequence[Operation], acceptance: AcceptanceAudit | None = None) -> Ledger:
        """Return the requests that count if they are lost. Without a migration step, the combinations judge errors."""
        accepted = acceptance.after_migration() if acceptance else set()
        records = [
            record for record in self._records if (record.method, record.path, record.status or 0) not in accepted
        ]
        return _ledger(records if operations else (), operations)

    def latencies(self) -> Ledger:
        """Return all requests, including the ones sent while a new version migrates at startup."""
        return _ledger(self._records, self._periods)

    def _send(self, route: RouteSettings) -> ClientRecord:
        marker = new_marker()
        body = (route.body or b"").replace(b"{id}", marker.encode())
        request = Request(
            route.method, route.path.replace("{id}", marker), headers=tuple(route.headers.items()), body=body
        )
        response = self._old(request)
        # A rejection may only show that the recorded session has ended. The combinations judge rejections.
        request_class = ANSWERED if response.status < HTTPStatus.INTERNAL_SERVER_ERROR else HTTP_ERROR
        if not response.status:
            request_class = TIMED_OUT if response.finished - response.started >= TIMEOUT_SECONDS else CLOSED_EARLY
        return ClientRecord(
            f"migration-{next(self._numbers):06}",
            "the stack",
            response.started,
            response.started,
            method=route.method,
            path=route.name,
            request_class=request_class,
            stage="done" if response.status else "head",
            finished=response.finished,
            finished_monotonic=response.finished,
            status=response.status or None,
        )


def _ledger(records: Sequence[ClientRecord], operations: Sequence[Operation]) -> Ledger:
    now = clock.now()
    started = min((record.scheduled for record in records), default=now)
    phases = split_into_phases(started, now, operations if records else ())
    return balance(records, (), phases, len(records), strict_versions=False)


def causes_of(ledger: Ledger, known: dict[tuple[str, str, int | None], Cause]) -> tuple[LossCause, ...]:
    """Group the losses by cause. A loss inherits the cause of its route's failure in a combination, if any."""
    lost: dict[Cause, list[Entry]] = {}
    for entry in ledger.losses:
        record = entry.record
        cause = known.get((record.method, record.path, record.status), Cause.DURING_MIGRATION)
        lost.setdefault(cause, []).append(entry)
    # The replay's own problems have the proofs and the fixes.
    return tuple(LossCause(cause, 0, ()).with_losses(own) for cause, own in lost.items())
