"""Stops the copy of a worker as soon as it has a job, with the service's own signal and grace period."""

from __future__ import annotations

import contextlib
import json
import statistics
from typing import Any, NamedTuple

from msgspec.structs import replace

from pytest_swarm.analysis.audits.release.jobs import WorkerStop
from pytest_swarm.analysis.causes.service_facts import INITS
from pytest_swarm.analysis.log_errors import SEARCHED_LINES, shortened
from pytest_swarm.analysis.single_instances import STORE_PORTS
from pytest_swarm.analysis.stop_log import TIMEOUT_OPTION, error_at_stop
from pytest_swarm.analysis.task_lifetimes import DEFAULT_STOP_SIGNAL
from pytest_swarm.checks.release.observers.jobs.brokers.probe.job import Fate
from pytest_swarm.checks.release.observers.jobs.job_watch import JobWatch
from pytest_swarm.checks.release.observers.jobs.ledger import Delivery
from pytest_swarm.checks.release.observers.jobs.stop_outcome import PENDING_FETCH_SECONDS, judge_stop
from pytest_swarm.checks.release.stages.swarm.containers import WorkerContainer
from pytest_swarm.checks.shutdown.observation import SUSPENSION_SECONDS
from pytest_swarm.cluster.confidential import OutputFilter
from pytest_swarm.cluster.logs.log_lines import parse_lines
from pytest_swarm.cluster.node_program import NodeProgram
from pytest_swarm.cluster.services.conditions import service_addresses
from pytest_swarm.cluster.services.service_spec import stop_grace_seconds
from pytest_swarm.runtime import clock
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from pytest_swarm.stack.release import Release, new_spec_of

_MODULES = (
    *(f"pytest_swarm.checks.shutdown.probe.{name}" for name in ("sockets", "processes", "dependencies")),
    f"{__package__}.stop_probe",
)
_MAX_GRACE_SECONDS = 120.0
_RESPONSE_SECONDS = 20.0
_LIFE_SECONDS = 600
_QUERY_SECONDS = 3.0
"""How long a job may take to send its first query."""
_CATCHABLE_SECONDS = 0.4
"""The duration above which a job is still running at the signal, even if it sends no query."""


class Variation(NamedTuple):
    """How a stop differs from the service's own."""

    signal: str = ""
    is_ignored: bool = False
    """Whether an earlier copy has ignored the signal, so that this one is killed during its job."""


class StopTrial:
    """The stop of one copy. The methods raise RuntimeError and the engine's errors. The caller closes it."""

    def __init__(
        self, release: Release, service: str, copy: WorkerContainer, watch: JobWatch, variation: Variation
    ) -> None:
        self.service = service
        self._variation = variation
        self._began = 0.0
        self._stop_began = 0.0
        self._release = release
        self._copy = copy
        self._watch = watch
        self._grace = stop_grace_seconds(new_spec_of(release, service))
        self._earlier = [each for each in watch.deliveries if each.service == service]
        finished = [each for each in self._earlier if each.fate is Fate.FINISHED and each.is_due]
        unpaused = [each for each in finished if watch.resumed < each.job.taken and each.ended < watch.first_pause]
        self._durations = [each.ended - each.job.taken for each in unpaused] or [0.0]
        # If a row does not show that its job is running, a suspended query may be a mere poll.
        claimed = {each.job.queue for each in finished if each.job.taken < each.ended}
        self._queries_its_queue = not claimed.isdisjoint(watch.brokers.tables.on_servers)
        self._details = copy.node.client.api.inspect_container(copy.id)
        self._probe = NodeProgram(copy.node, self._details["State"]["Pid"], _MODULES)
        self.is_stopping = False

    def suspend_queries(self) -> None:
        usual = statistics.median(self._durations)
        plan = {
            "pid": self._details["State"]["Pid"],
            "signal": self._variation.signal or self._details["Config"].get("StopSignal") or DEFAULT_STOP_SIGNAL,
            "is_ignored": self._variation.is_ignored,
            "grace": min(self._grace, _MAX_GRACE_SECONDS),
            # A short job is made to last this long after the signal, and a longer one only as long as it does.
            "suspension_seconds": max(min(SUSPENSION_SECONDS, self._grace / 2) - usual, 0.0),
            "query_seconds": _QUERY_SECONDS if usual < _CATCHABLE_SECONDS else min(usual / 3, _QUERY_SECONDS),
            "ports": sorted(STORE_PORTS),
            "brokers": [] if self._queries_its_queue else self._broker_addresses(),
            "queries_its_queue": self._queries_its_queue,
            "inits": INITS,
            "deadline": _LIFE_SECONDS,
        }
        self._probe.send(plan)
        self._response(_RESPONSE_SECONDS)
        self._began = clock.now()

    def stop_if_busy(self) -> None:
        """Begin the stop if the ledger's latest read shows a job on the copy. An earlier sweep may have left it."""
        jobs = [each for each in self._taken() if each.is_due and (each.is_open or each.job.taken >= self._began)]
        if not self.is_stopping and any(each.is_open or not self._queries_its_queue for each in jobs):
            self.stop()

    def stop(self) -> None:
        self._probe.send({})
        self.is_stopping = True
        self._stop_began = clock.now()

    @property
    def is_running(self) -> bool:
        return bool(self._copy.node.client.api.inspect_container(self._copy.id)["State"]["Running"])

    @property
    def is_overdue(self) -> bool:
        """Whether a correct worker has had the time to stop fetching, and to end its usual job."""
        seconds = SUSPENSION_SECONDS + PENDING_FETCH_SECONDS + min(statistics.median(self._durations), self._grace / 4)
        return clock.now() > self._stop_began + seconds

    @property
    def has_taken_later_job(self) -> bool:
        """The probe may have waited for a query before the signal."""
        since = self._stop_began + _QUERY_SECONDS + PENDING_FETCH_SECONDS
        return any(each.job.taken > since for each in self._taken())

    def result(self) -> WorkerStop:
        """Wait for the exit, and enter the fates of the copy's jobs into the ledger."""
        seen = self._response(min(self._grace, _MAX_GRACE_SECONDS) + _RESPONSE_SECONDS)
        signalled = seen.pop("signalled")
        stop = WorkerStop(
            service=self.service,
            grace_seconds=self._grace,
            longest_job_seconds=round(max(self._durations), 3),
            sets_timeout=bool(TIMEOUT_OPTION.search(" ".join(self._details["Args"]))),
            outcome="unknown",
            **seen,
        )
        # The engine has the whole log only once the container has ended.
        self._copy.node.client.api.wait(self._copy.id, timeout=_RESPONSE_SECONDS)
        taken = self._taken_after_exit()
        fails_anyway = any(each.fate.is_failure for each in self._earlier)
        stop, fates = judge_stop(stop, signalled, taken, fails_anyway=fails_anyway)
        is_cut_short = stop.exit_seconds >= _MAX_GRACE_SECONDS and self._grace > _MAX_GRACE_SECONDS
        if is_cut_short and not stop.later_jobs:
            raise RuntimeError(f"it was still running {_MAX_GRACE_SECONDS:g} s after {stop.signal}")
        if self._variation.signal:  # the release does not send that signal, so it loses none of these jobs
            fates = {number: Fate.UNKNOWN if fate is Fate.LOST else fate for number, fate in fates.items()}
        self._watch.at_stops |= fates
        return replace(stop, logged=self._error_since(signalled)) if stop.outcome == "lost" else stop

    def close(self) -> None:
        self._probe.close()

    def _error_since(self, signalled: float) -> str:
        log = self._copy.node.client.api.logs(self._copy.id, timestamps=True, tail=SEARCHED_LINES)
        redact = OutputFilter(new_spec_of(self._release, self.service), self._release.swarm.confidential)
        return shortened(error_at_stop(parse_lines(log.decode(errors="replace").splitlines()), signalled), redact)

    def _taken(self) -> list[Delivery]:
        return [each for each in self._watch.deliveries if each.worker and each.worker.id == self._copy.task]

    def _taken_after_exit(self) -> list[Delivery]:
        """Return the copy's jobs. A row that ends only after the exit was another task's, or has been recovered."""
        tables = self._watch.brokers.tables.names

        def have_ended() -> Done[None] | NotYet:
            self._watch.refresh()
            is_open = any(each.is_open and each.job.queue in tables for each in self._taken())
            return NotYet("a row is still claimed") if is_open else Done(None)

        self._watch.refresh()
        late = {each.job.number for each in self._taken() if each.is_open and each.job.queue in tables}
        with contextlib.suppress(DeadlineExceeded):
            if late:
                seconds = min(2 * max(self._durations), _MAX_GRACE_SECONDS) + _QUERY_SECONDS
                wait_until(have_ended, what="the claimed rows", timeout=seconds)
        return [each for each in self._taken() if each.is_open or each.job.number not in late]

    def _response(self, timeout: float) -> dict[str, Any]:
        response = dict(json.loads(self._probe.receive(timeout)))
        if "problem" in response:
            raise RuntimeError(response["problem"])
        return response

    def _broker_addresses(self) -> list[str]:
        addresses = set()
        for name in {each.broker for each in self._earlier}.intersection(self._release.services):
            broker = self._release.services[name]
            addresses |= service_addresses(broker.inspect(), broker.tasks())
        return sorted(address for address in addresses if ":" not in address)
