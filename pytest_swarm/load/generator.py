"""Starts, monitors and stops the load generator."""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import shutil
import signal
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from pytest_swarm.analysis.guards import Control, LoadOutput
from pytest_swarm.analysis.load_settings.read_back import trial_failure
from pytest_swarm.analysis.load_settings.settings import AFTER_SECONDS as AFTER_SECONDS
from pytest_swarm.analysis.load_settings.settings import LoadSettings
from pytest_swarm.load.first_responses import diagnose, has_success, warm_up_timeout
from pytest_swarm.load.generator_config import END_FILE, STOP_FILE, build_config, builtin_workload
from pytest_swarm.load.launcher import CONFIG_FILE, Launcher, output_mask
from pytest_swarm.load.locust_output import exit_reason
from pytest_swarm.load.node_targets import NodeTargets, stale_targets_reason
from pytest_swarm.load.overload import DECISION_SECONDS, LoadCapacity, Overload, assess
from pytest_swarm.load.record_reader import RecordReader
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.errors import InvalidRun as InvalidRun
from pytest_swarm.runtime.messages import Message, counted
from pytest_swarm.runtime.waiting import DeadlineExceeded, Done, NotYet, wait_until
from swarm_loadgen.config import CONTROL_FILE, REQUESTS_FILE, SUMMARY_FILE, Config, UrlClients
from swarm_loadgen.masking import Mask
from swarm_loadgen.record import ClientRecord, Instant
from swarm_loadgen.write_record import TRIAL_FILE, WRITES_FILE, Trial, final_read_seconds

START_SECONDS = 60.0
_MAX_COOLDOWN_SECONDS = 20.0
_END_MARGIN_SECONDS = 30.0
_SILENCE_SECONDS = 15.0
"""The generator is stuck if it records nothing, even for the control target, for the read timeout plus this long."""
_REPORT_SECONDS = 15.0
"""How long Locust may take to write its reports."""
_MIN_FREE_BYTES = 64 * 1024
_KILLED_EXIT_CODES = (-signal.SIGKILL, 128 + signal.SIGKILL)
"""How a process and a container, respectively, report SIGKILL."""
_RECENT_REQUESTS = 100


class Overloaded(InvalidRun):
    """The load overloads the application before the change, which therefore did not begin."""


class LoadFailed(ExpectedError):
    """The load generator failed; the message ends with Locust's error."""


class TargetSource(Protocol):
    """Maintains the targets file, which the generator checks before each request."""

    @property
    def current(self) -> list[str]:
        """The targets in the file, each as HOST:PORT."""

    def start(self, directory: Path) -> None:
        """Write the file, and replace it atomically whenever the targets change."""

    def stop(self) -> None:
        """Stop updating the file. Safe to call without `start`."""


def cooldown_for(records: Sequence[ClientRecord], after: float) -> float:
    """Return how long to keep sending after the change: `after`, or more if pauses between requests are longer."""
    starts = sorted(record.scheduled for record in records)[-_RECENT_REQUESTS:]
    pauses = [later - earlier for earlier, later in itertools.pairwise(starts)]
    return max(after, min(1.2 * max(pauses, default=0.0), _MAX_COOLDOWN_SECONDS))


class LoadGenerator:
    """Sends requests to the targets between `start` and `stop`. It creates and removes `files`, its input folder."""

    def __init__(
        self,
        targets: TargetSource,
        launcher: Launcher,
        files: Path,
        settings: LoadSettings,
        run_id: str,
        results: Path,
        *,
        is_prepared: bool = False,
        url_clients: UrlClients | None = None,
    ) -> None:
        self.reader = RecordReader(results / REQUESTS_FILE)
        self._control = RecordReader(results / CONTROL_FILE)
        self._last_record = (Instant(0.0), time.monotonic())
        """The end of the latest record, and when this process first saw it."""
        self._targets = targets
        self._launcher = launcher
        self._files = files
        self._settings = settings
        self._warm_up = settings.warm_up
        self._run_id = run_id
        self._results = results
        self._is_prepared = is_prepared
        self._url_clients = url_clients
        self._follows_tasks = isinstance(targets, NodeTargets) and targets.follows_tasks
        self._has_user_file = settings.locustfile is not None
        self._failing_since: float | None = None
        self._is_finished = False

    def prepare(self) -> None:
        """Begin the slow steps that send no requests."""
        if not self._is_prepared:
            self._is_prepared = True
            self._launcher.prepare(self._settings.env)

    def start(self) -> None:
        """Start sending, and wait for the first responses. Raises LoadFailed, or InvalidRun if none succeeds."""
        __tracebackhide__ = True
        self.begin()
        self.require_success()

    def begin(self) -> None:
        """The first half of `start`: wait until the first requests have ended, with any outcome."""
        __tracebackhide__ = True
        self.prepare()
        control = self._launcher.start_control()
        self._targets.start(self._files)
        self._launcher.start(self._config(control))
        timeout = START_SECONDS + self._warm_up / (self._settings.rate or math.inf)
        if failure := wait_until(self._warmed_up, what="the first responses under load", timeout=timeout):
            raise failure
        self._failing_since = time.monotonic()

    def require_success(self, explain: Callable[[], Message | None] = lambda: None) -> None:
        """The second half. `explain` may know better than the responses why none succeeded."""
        __tracebackhide__ = True
        if not wait_until(self._has_succeeded, what="a successful response", timeout=START_SECONDS):
            cause = explain() or diagnose(self.reader.records(), has_locustfile=self._has_user_file)
            raise InvalidRun(Message("no request succeeded before the update: {cause}", cause=cause))
        if self._settings.read_back is not None and has_success(self.reader.records()):
            self._require_read_back(self._settings.read_back)

    def overload(self) -> Overload | None:
        """After `start`, return the signs of an overload. This waits only while there is doubt. Raises LoadFailed."""
        deadline = time.monotonic() + DECISION_SECONDS

        def decided() -> Done[Overload | None] | NotYet:
            is_over = time.monotonic() >= deadline or self.has_output
            found = assess(self.reader.records(), self._settings, self._launcher.now(), must_decide=is_over)
            if found is not LoadCapacity.UNKNOWN:
                return Done(found if isinstance(found, Overload) else None)
            if failure := self._early_exit():
                raise failure
            return NotYet("the latency has not settled")

        return wait_until(decided, what="a steady latency", timeout=DECISION_SECONDS + _END_MARGIN_SECONDS)

    def drain(self) -> None:
        """Stop sending, and wait for the in-flight requests, so that the service has no backlog left."""
        self.stop_sending()
        wait_until(self._ended, what="the end of the load", timeout=self._drain_seconds)

    def end_early(self) -> LoadOutput:
        """Drain the load, whatever is left of its requests or its duration, and return its output."""
        self.drain()
        return self.output()

    def has_ended(self) -> bool:
        return self.has_output or not self._launcher.is_running()

    def failure(self) -> str:
        """Return why a load that should be running has stopped measuring; empty while it works."""
        if self.has_output:
            return self._lost_workers() or f"the load generator reached its time limit of {self._settings.deadline:g} s"
        if failure := self._early_exit():
            return str(failure)
        latest = self.measured_until()
        now = time.monotonic()
        if latest != self._last_record[0]:
            self._last_record = (latest, now)
        silent = now - self._last_record[1]
        is_stuck = silent > self._settings.read_timeout + _SILENCE_SECONDS
        return (self._full_disk() or f"the load generator recorded nothing for {silent:.0f} s") if is_stuck else ""

    def interruption(self) -> InvalidRun | None:
        """Return the error if the link to the engine broke, its clock jumped, or a stall may have caused losses."""
        reason = self._launcher.interruption(is_final=True)
        if not reason and self._follows_tasks:
            reason = stale_targets_reason(self.reader.records(), self._launcher.stalls())
        return InvalidRun(f"the run is invalid: {reason}; run it again") if reason else None

    def measured_until(self) -> Instant:
        """Return when the last recorded request (to the service or to the control target) ended."""
        return max(self.reader.latest(), self._control.latest())

    def finish(self, after: float = AFTER_SECONDS) -> LoadOutput:
        """Wait until every request has ended. An open-ended load first runs `after` more seconds. Raises LoadFailed."""
        timeout = self._drain_seconds
        if self._settings.is_open_ended:
            time.sleep(cooldown_for(self.reader.records(), after))
            self.stop_sending()
        else:
            timeout += self._settings.deadline
        self._while_ending()
        wait_until(self._ended, what="the end of the load", timeout=timeout)
        self.read_writes()
        return self.output()

    def read_writes(self, is_cancelled: Callable[[], bool] = lambda: False) -> None:
        """After the load, wait for the last reads of its writes, if any. If they fail, their file is missing."""
        if self._settings.read_back is None:
            return

        def ended() -> Done[None] | NotYet:
            is_over = (self._results / WRITES_FILE).exists() or is_cancelled() or not self._launcher.is_running()
            return Done(None) if is_over else NotYet("still reading")

        (self._files / END_FILE).touch()
        seconds = final_read_seconds(self._settings.read_back_timeout, self.reader.counts().total())
        with contextlib.suppress(DeadlineExceeded):
            wait_until(ended, what="the reads of the writes", timeout=seconds + self._trial_seconds)

    def stop_sending(self) -> None:
        """Make the load finish its in-flight requests and write its summary."""
        (self._files / STOP_FILE).touch()

    @property
    def has_output(self) -> bool:
        """Whether every request has ended and is recorded."""
        return (self._results / SUMMARY_FILE).exists()

    def output(self) -> LoadOutput:
        """Return the output of a load that has ended."""
        self._is_finished = True
        summary = json.loads((self._results / SUMMARY_FILE).read_text())
        return LoadOutput(
            records=self.reader.records(),
            requested=summary["requested"],
            in_flight=summary["in_flight"],
            control=Control.of(self._control.records()),
            clients=tuple(summary.get("clients", ())),
            lost_workers=tuple(summary.get("lost_workers", ())),
        )

    def partial_output(self) -> LoadOutput:
        """Return the output so far, without the in-flight requests."""
        records = self.reader.records()
        return LoadOutput(records, len(records), 0, Control.of(self._control.records()))

    def stop(self) -> None:
        """Stop the generator. Only a finished load gets time to write Locust's reports. Safe without `start`."""
        self._targets.stop()
        is_reading = self._settings.read_back is not None and not (self._results / WRITES_FILE).exists()
        try:
            self._launcher.stop(_REPORT_SECONDS if self._is_finished and not is_reading else 0.0)
        finally:
            shutil.rmtree(self._files, ignore_errors=True)

    def _while_ending(self) -> None:
        """Do what must precede the generator's exit."""

    @property
    def _drain_seconds(self) -> float:
        return self._settings.request_timeout + _END_MARGIN_SECONDS

    def _config(self, control: str) -> Config:
        workload = builtin_workload(self._settings, self._url_clients)
        launcher = self._launcher
        return build_config(self._settings, workload, self._run_id, control, launcher.files, launcher.results)

    def _warmed_up(self) -> Done[Exception | None] | NotYet:
        """Return Done(None) after the first responses, or Done(error) if there will be none."""
        records = self.reader.records()
        if records:
            # The generator has read the file. It may hold credentials, and would remain if this process were killed.
            (self._files / CONFIG_FILE).unlink(missing_ok=True)
        if len(records) < self._warm_up:
            failure = self._start_failure()
            return Done(failure) if failure else NotYet(f"{counted(len(records), 'request')} ended")
        return Done(None)

    def _start_failure(self) -> LoadFailed | InvalidRun | None:
        if lost := self._lost_workers():
            return InvalidRun(f"{lost} before the first responses")
        return self._early_exit()

    def _has_succeeded(self) -> Done[bool] | NotYet:
        records = self.reader.records()
        # A load that has already ended is evaluated like any other.
        if has_success(records) or not self._launcher.is_running():
            return Done(True)
        if self._has_failed_for(warm_up_timeout(records, has_locustfile=self._has_user_file)):
            return Done(False)
        return NotYet(f"none of {len(records)} requests has succeeded")

    @property
    def _trial_seconds(self) -> float:
        """A bound for the timeout of a write, and for the reads that are in flight when it passes."""
        return self._settings.read_back_timeout + 3 * self._settings.request_timeout + _END_MARGIN_SECONDS

    def _require_read_back(self, template: str) -> None:
        """Wait until a write has been read back. Raises InvalidRun if reads cannot show a lost write."""
        __tracebackhide__ = True
        file = self._results / TRIAL_FILE

        def tried() -> Done[Trial] | NotYet:
            if failure := self._early_exit():
                raise failure
            return Done(Trial(**json.loads(file.read_text()))) if file.exists() else NotYet("no write was read back")

        trial = wait_until(tried, what="an acknowledged write", timeout=self._trial_seconds)
        if trial.problem:
            raise InvalidRun(trial_failure(trial, template, self._settings.read_back_timeout))

    def _ended(self) -> Done[None] | NotYet:
        # A built-in load is complete with its summary. A user's file may still set Locust's exit code.
        if (self._has_user_file or not self.has_output) and self._launcher.is_running():
            return NotYet(f"{counted(self.reader.counts().total(), 'request')} ended")
        if failure := self._early_exit():
            raise failure
        return Done(None)

    def _early_exit(self) -> LoadFailed | InvalidRun | None:
        """Return the error if Locust has exited without a summary, or can no longer be observed."""
        if self._launcher.is_running():
            return None
        if interruption := self.interruption():
            return interruption
        if self.has_output:
            return None
        reason = self._full_disk()
        if not reason and self._launcher.exit_code() in _KILLED_EXIT_CODES:
            reason = "it was killed (SIGKILL), which the kernel does when memory runs out"
        launcher = self._launcher
        reason = reason or launcher.with_remedy(exit_reason(launcher.output(), launcher.user, self._mask))
        return LoadFailed(f"Locust ended early: {reason}")

    @property
    def _mask(self) -> Mask:
        return output_mask(self._launcher, self._settings.env)

    def _lost_workers(self) -> str:
        """Return what happened to the workers that died, once the load has ended."""
        summary = json.loads((self._results / SUMMARY_FILE).read_text()) if self.has_output else {}
        return "; ".join(summary.get("lost_workers", ()))

    def _full_disk(self) -> str:
        """Return a message if a disk is full, in which case Locust may have been unable to log its own error."""
        for folder in (self._results, self._files):
            with contextlib.suppress(OSError):
                if shutil.disk_usage(folder).free < _MIN_FREE_BYTES:
                    return f"no space left on the disk of {folder}"
        return ""

    def _has_failed_for(self, seconds: float) -> bool:
        self._failing_since = self._failing_since or time.monotonic()
        return time.monotonic() - self._failing_since >= seconds
